//! Topics with data in the object store: which have some, and which were deleted but still have objects there.

use std::sync::Arc;

use strom_proto::convert::{MalformedField, topic_id, topic_id_bytes};
use strom_proto::v1;
use strom_types::{BrokerId, TopicId, WallMs};

use super::{ConfigResource, DynamicConfigs, Image, ImageError, TopicImage, is_true};
use crate::features::TIERED_STORAGE_LEVEL;

/// Topic config.
pub(crate) const REMOTE_STORAGE: &str = "remote.storage.enable";
/// After this time, another broker deletes the objects of a topic.
const TURN_MS: i64 = 3_600_000;

/// Whether these topic configs enable tiered storage.
pub(crate) fn is_tiered(own: Option<&DynamicConfigs>) -> bool {
    is_true(own.and_then(|own| own.get(REMOTE_STORAGE)))
}

/// A deleted topic that may still have objects in the object store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemovedTopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    pub partitions: i32,
    pub removed_at: WallMs,
    /// The restore point for which the deletion has waited. Earlier ones may lack records.
    pub final_point: Option<v1::StoredRestorePoint>,
}

impl RemovedTopicImage {
    pub(crate) fn of(topic: &TopicImage, now: WallMs, final_point: Option<v1::StoredRestorePoint>) -> Self {
        RemovedTopicImage {
            id: topic.id,
            name: Arc::clone(&topic.name),
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            removed_at: now,
            final_point,
        }
    }

    fn from_record(record: &v1::RemovedTopicRecord) -> Result<Self, MalformedField> {
        Ok(RemovedTopicImage {
            id: topic_id(&record.topic_id)?,
            name: Arc::from(record.name.as_str()),
            partitions: record.partitions,
            removed_at: WallMs(record.removed_ms),
            final_point: record.final_point,
        })
    }

    pub fn to_record(&self) -> v1::RemovedTopicRecord {
        v1::RemovedTopicRecord {
            topic_id: topic_id_bytes(self.id),
            name: self.name.to_string(),
            partitions: self.partitions,
            removed_ms: self.removed_at.0,
            final_point: self.final_point,
        }
    }

    /// The number of the broker that deletes the objects at `now`, modulo the number of brokers.
    fn turn(&self, now: WallMs) -> u64 {
        let (_, random) = self.id.0.as_u64_pair();
        let turns = now.0.saturating_sub(self.removed_at.0) / TURN_MS;
        random.wrapping_add(turns.unsigned_abs())
    }
}

impl Image {
    /// All deleted topics that may still have objects in the object store, by id.
    pub fn removed_topics(&self) -> impl Iterator<Item = &RemovedTopicImage> {
        self.removed_topics.values()
    }

    /// A topic whose old records may exist only in the object store.
    pub fn any_tiered_topic(&self) -> Option<&TopicImage> {
        let is_tiered = |id| is_tiered(self.config(&ConfigResource::Topic(id)));
        let mut topics = self.topics.values().map(Arc::as_ref);
        topics.find(|topic| topic.may_have_remote_data && is_tiered(topic.id))
    }

    pub fn removed_topic(&self, id: TopicId) -> Option<&RemovedTopicImage> {
        self.removed_topics.get(&id)
    }

    /// The removed topics whose objects this broker should delete now. Each belongs to one active broker, and to the
    /// next one after an hour, in case that the first cannot reach the object store.
    pub fn topics_to_purge(&self, broker: BrokerId, now: WallMs) -> impl Iterator<Item = &RemovedTopicImage> {
        let active = self.brokers().filter(|broker| broker.is_active());
        let active: Vec<BrokerId> = active.map(|broker| broker.id).collect();
        let own = active.iter().position(|id| *id == broker);
        let is_own = move |topic: &&RemovedTopicImage| {
            // Without an active broker there is no position, and no remainder.
            let turn = topic.turn(now).checked_rem(active.len() as u64);
            own.is_some_and(|own| turn == Some(own as u64)) && !self.trash_needs_objects(topic.id)
        };
        self.removed_topics().filter(is_own)
    }

    pub(crate) fn apply_removed_topic(&mut self, record: &v1::RemovedTopicRecord) -> Result<(), ImageError> {
        let removed = RemovedTopicImage::from_record(record)?;
        if self.topics.contains_key(&removed.id) {
            return Err(ImageError::TopicExists(removed.id));
        }
        self.removed_topics.insert(removed.id, removed);
        self.raise_level_in_use(TIERED_STORAGE_LEVEL);
        Ok(())
    }

    pub(crate) fn forget_removed_topic(
        &mut self,
        record: &v1::ForgetRemovedTopicRecord,
    ) -> Result<(), ImageError> {
        let id = topic_id(&record.topic_id)?;
        let removed = self.removed_topics.remove(&id);
        if self.topic(id).is_none() {
            self.safeguards.witnesses.forget(id);
        }
        removed.map(drop).ok_or(ImageError::UnknownTopic(id))
    }

    /// Marks the topic if it has `remote.storage.enable=true`. The mark stays when the config changes.
    pub(super) fn mark_remote_data(&mut self, id: TopicId) {
        let is_tiered = is_tiered(self.config(&ConfigResource::Topic(id)));
        if !is_tiered || self.feature_level() < TIERED_STORAGE_LEVEL {
            return;
        }
        if let Some(topic) = self.topics.get_mut(&id)
            && !topic.internal
            && !topic.may_have_remote_data
        {
            Arc::make_mut(topic).may_have_remote_data = true;
            self.raise_level_in_use(TIERED_STORAGE_LEVEL);
        }
    }

    /// Marks the topics that got the config at a lower feature level, where it had no effect.
    pub(super) fn mark_all_remote_data(&mut self) {
        let topics = self.configs.keys().filter_map(|resource| match resource {
            ConfigResource::Topic(id) => Some(*id),
            _ => None,
        });
        let topics: Vec<TopicId> = topics.collect();
        topics.into_iter().for_each(|id| self.mark_remote_data(id));
    }
}
