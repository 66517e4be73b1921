//! What the topics of groups are to a mirror, at one version of the metadata.

use std::sync::Arc;

use strom_kafka_client::offsets::Offsets;
use strom_metadata::{Image, MirrorPartitionState, MirrorTopicImage};
use strom_mirror::{GroupTopics, TopicRole};

use super::local_groups::LocalGroup;
use super::source_group::SourceGroup;
use crate::state::MirrorState;

pub(super) struct TopicRoles<'a> {
    mirror: &'a MirrorState,
    image: Arc<Image>,
    /// The largest role among all topics of the mirror.
    of_mirror: TopicRole,
}

impl<'a> TopicRoles<'a> {
    pub(super) fn new(mirror: &'a MirrorState, image: Arc<Image>) -> Self {
        let topics = image.mirrors().topics_of(&mirror.settings.name);
        let of_mirror = topics.filter_map(|topic| role(&image, topic)).max();
        TopicRoles {
            mirror,
            image,
            of_mirror: of_mirror.unwrap_or(TopicRole::Following),
        }
    }

    pub(super) fn of_group(&self, local: &LocalGroup, source: Option<&SourceGroup>) -> GroupTopics {
        let here = local.here.offsets.keys().map(|key| self.of_topic(&key.topic));
        GroupTopics {
            here: here.max(),
            source: source.and_then(|source| source.topics().map(|topic| self.of_topic(topic)).max()),
            mirror: self.of_mirror,
        }
    }

    fn of_topic(&self, name: &str) -> TopicRole {
        match self.mirrored(name).and_then(|topic| role(&self.image, topic)) {
            Some(role) => role,
            None if self.mirror.lacks_topic(&self.image, name) => TopicRole::Missing,
            None => TopicRole::Outside,
        }
    }

    /// The topic with this name, if the mirror copies or has copied it.
    fn mirrored(&self, name: &str) -> Option<&MirrorTopicImage> {
        let topic = self.image.topic_by_name(name)?;
        let mirrored = self.image.mirrors().topic(topic.id)?;
        (mirrored.mirror == self.mirror.settings.name).then_some(&**mirrored)
    }

    /// The state of a partition in which groups continue where they were at the source.
    pub(super) fn followed(&self, topic: &str, partition: i32) -> Option<&MirrorPartitionState> {
        let topic = self.mirrored(topic).filter(|topic| !topic.is_failed_over)?;
        let count = self.image.topic(topic.id)?.partitions.len();
        let is_missing = usize::try_from(partition).is_ok_and(|index| index >= count);
        match topic.partition(partition) {
            // The source has other records at these offsets.
            MirrorPartitionState::Failed(_) => None,
            // The source has added it after the promotion, so it is never copied.
            _ if is_missing && topic.is_promoted(count) => None,
            state => Some(state),
        }
    }

    /// Those offsets of the source that have a meaning here.
    pub(super) fn followed_offsets(&self, mut source: Offsets) -> Offsets {
        source.retain(|key, _| self.followed(&key.topic, key.partition).is_some());
        source
    }
}

/// `None` if the topic was deleted after its promotion.
fn role(image: &Image, topic: &MirrorTopicImage) -> Option<TopicRole> {
    if topic.is_failed_over {
        return Some(TopicRole::FailedOver);
    }
    match topic.is_promoted(image.topic(topic.id)?.partitions.len()) {
        true => Some(TopicRole::Promoted),
        false => Some(TopicRole::Following),
    }
}
