//! What the topics of groups are to a mirror, at one version of the metadata.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use strom_kafka_client::TopicPartition;
use strom_kafka_client::consume::offsets::Offsets;
use strom_metadata::{Image, MirrorPartitionState, MirrorTopicImage};
use strom_mirror::{GroupTopics, PartitionRole, SourceCommit, TopicRole};
use strom_types::Offset;

use super::local_groups::LocalGroup;
use super::source_group::SourceGroup;
use crate::state::MirrorState;

pub(super) struct TopicRoles<'a> {
    mirror: &'a MirrorState,
    image: Arc<Image>,
    /// The largest role among all topics of the mirror.
    of_mirror: OnceLock<TopicRole>,
}

impl<'a> TopicRoles<'a> {
    pub(super) fn new(mirror: &'a MirrorState, image: Arc<Image>) -> Self {
        TopicRoles {
            mirror,
            image,
            of_mirror: OnceLock::new(),
        }
    }

    pub(super) fn of_group(&self, local: &LocalGroup, source: Option<&SourceGroup>) -> GroupTopics {
        let here = local.here.offsets.keys().map(|key| self.of_topic(&key.topic));
        GroupTopics {
            here: here.max(),
            source: source.and_then(|source| source.topics().map(|topic| self.of_topic(topic)).max()),
            mirror: *self.of_mirror.get_or_init(|| {
                let topics = self.image.mirrors().topics_of(&self.mirror.settings.name);
                let largest = topics.filter_map(|topic| role(&self.image, topic)).max();
                largest.unwrap_or(TopicRole::Following)
            }),
        }
    }

    pub(super) fn of_topic(&self, name: &str) -> TopicRole {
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

    pub(super) fn of_partition(&self, key: &TopicPartition) -> PartitionRole {
        use MirrorPartitionState::{Copying, Diverged, Failed, FailingOver, Promoted, Promoting, Reverting};
        let Some(topic) = self.mirrored(&key.topic).filter(|topic| !topic.is_failed_over) else {
            return PartitionRole::Outside;
        };
        let count = self
            .image
            .topic(topic.id)
            .map_or(0, |topic| topic.partitions.len());
        if usize::try_from(key.partition).is_ok_and(|index| index >= count) && topic.is_promoted(count) {
            // The source has added it after the promotion, so it is never copied.
            return PartitionRole::Outside;
        }
        match topic.partition(key.partition) {
            Copying | Promoting | FailingOver => PartitionRole::Following,
            Failed(_) => PartitionRole::Failed,
            Promoted(offset) if !self.mirror.settings.forwards_writes => PartitionRole::Promoted(*offset),
            Promoted(_) | Reverting(_) => PartitionRole::CopiedBack,
            Diverged(offset, _) => PartitionRole::Diverged(*offset),
        }
    }

    /// The end of a partition's copy, and whether it has failed. `None` if it is not copied from the source.
    pub(super) fn copy_state(&self, key: &TopicPartition, ends: &Offsets) -> Option<(Option<Offset>, bool)> {
        match self.of_partition(key) {
            PartitionRole::Following => Some((ends.get(key).copied(), false)),
            PartitionRole::Failed => Some((None, true)),
            _ => (self.of_topic(&key.topic) == TopicRole::Missing).then_some((Some(0), false)),
        }
    }

    pub(super) fn of_commits(&self, source: Offsets) -> BTreeMap<TopicPartition, SourceCommit> {
        let commits = source.into_iter().map(|(key, offset)| {
            let role = self.of_partition(&key);
            (key, SourceCommit { offset, role })
        });
        commits.collect()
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
