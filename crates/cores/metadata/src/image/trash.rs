//! The deleted topics whose records may be in the trash, and the purges that brokers have to apply.

use std::sync::Arc;

use imbl::OrdMap;
use prost::Message;
use strom_proto::convert::{MalformedField, topic_id};
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{MetadataOffset, TopicId};

use super::{Image, TopicImage};

/// The key of a purge that names no topic.
pub(crate) const ALL_TOPICS: TopicId = TopicId::ZERO;

pub(crate) fn purged_topic(purge: &v1::TrashPurgeRecord) -> Result<TopicId, MalformedField> {
    match purge.topic_id.is_empty() {
        true => Ok(ALL_TOPICS),
        false => topic_id(&purge.topic_id),
    }
}

/// One record for each topic, and the encoded size of all.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SizedRecords<R> {
    pub(crate) by_topic: OrdMap<TopicId, Arc<R>>,
    pub(crate) bytes: usize,
}

impl<R: Message + PartialEq> SizedRecords<R> {
    pub(crate) fn get(&self, id: TopicId) -> Option<&R> {
        self.by_topic.get(&id).map(Arc::as_ref)
    }

    fn values(&self) -> impl Iterator<Item = &R> {
        self.by_topic.values().map(Arc::as_ref)
    }

    fn insert(&mut self, id: TopicId, record: R) {
        self.remove(id);
        self.bytes += record.encoded_len();
        self.by_topic.insert(id, Arc::new(record));
    }

    fn remove(&mut self, id: TopicId) {
        if let Some(bytes) = self.get(id).map(Message::encoded_len) {
            self.bytes -= bytes;
            self.by_topic.remove(&id);
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.by_topic.ptr_eq(&other.by_topic) || self.bytes == other.bytes && self.by_topic == other.by_topic
    }
}

/// Empty below feature level 10.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct TrashImage {
    pub(crate) topics: SizedRecords<v1::TrashedTopicRecord>,
    pub(crate) purges: SizedRecords<v1::TrashPurgeRecord>,
}

impl TrashImage {
    pub(crate) fn is_finally_purged(&self, id: TopicId) -> bool {
        self.purges.get(id).is_some_and(|purge| purge.is_final)
    }

    pub(crate) fn add_topic(&mut self, record: &v1::TrashedTopicRecord) -> Result<(), MalformedField> {
        self.topics.insert(topic_id(&record.topic_id)?, record.clone());
        Ok(())
    }

    pub(crate) fn forget_topic(
        &mut self,
        record: &v1::ForgetTrashedTopicRecord,
    ) -> Result<(), MalformedField> {
        self.topics.remove(topic_id(&record.topic_id)?);
        Ok(())
    }

    /// `entry` is the index of the entry that has the record. Only the records of snapshots have their own.
    pub(crate) fn apply_purge(
        &mut self,
        record: &v1::TrashPurgeRecord,
        entry: MetadataOffset,
    ) -> Result<(), MalformedField> {
        let topic = purged_topic(record)?;
        let mut purge = record.clone();
        if purge.index == 0 {
            purge.index = entry.get();
        }
        match purge.id {
            0 => self.purges.remove(topic),
            _ => self.purges.insert(topic, purge),
        }
        Ok(())
    }

    /// A recovery can create a deleted topic again from its logs.
    pub(super) fn revive(&mut self, id: TopicId) {
        self.topics.remove(id);
        if self.is_finally_purged(id) {
            self.purges.remove(id);
        }
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = Record> + '_ {
        let topics = self.topics.values().cloned().map(Record::TrashedTopic);
        topics.chain(self.purges.values().cloned().map(Record::TrashPurge))
    }
}

impl Image {
    pub fn trashed_topic(&self, id: TopicId) -> Option<&v1::TrashedTopicRecord> {
        self.trash.topics.get(id)
    }

    pub fn trashed_topics(&self) -> impl Iterator<Item = &v1::TrashedTopicRecord> {
        self.trash.topics.values()
    }

    pub fn trash_purges(&self) -> impl Iterator<Item = &v1::TrashPurgeRecord> {
        self.trash.purges.values()
    }

    pub fn has_same_trash(&self, other: &Image) -> bool {
        self.trash.topics.is_same(&other.trash.topics) && self.trash.purges.is_same(&other.trash.purges)
    }

    /// The source and the new topic of each unfinished restore from the trash.
    pub(crate) fn trash_restores(&self) -> impl Iterator<Item = (TopicId, &TopicImage)> {
        self.topic_restores()
            .filter(|(_, restore)| restore.trash.is_some())
            .filter_map(|(id, restore)| Some((restore.topic, self.topic(id)?)))
            .filter(|(_, copy)| copy.is_restoring())
    }

    pub fn is_restoring_from_trash(&self, source: TopicId) -> bool {
        self.trash_restores().any(|(id, _)| id == source)
    }

    /// Whether the objects of a deleted topic have to stay in the object store.
    pub fn trash_needs_objects(&self, id: TopicId) -> bool {
        let trashed = self.trashed_topic(id);
        trashed.is_some_and(|topic| topic.may_have_remote_data) || self.is_restoring_from_trash(id)
    }
}
