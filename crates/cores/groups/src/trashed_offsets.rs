//! The copies of deleted topics' offsets. They are not part of their groups, so they outlive groups that expire.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_types::TopicId;

use crate::record::{OffsetCommitValue, OffsetKey};

/// The fields of a [`crate::Record::TrashedOffset`].
pub(crate) type OffsetCopy<'a> = (&'a OffsetKey, TopicId, &'a OffsetCommitValue);

/// A key has one copy for each deleted topic with its name.
#[derive(Debug, Default)]
pub(crate) struct TrashedOffsets(BTreeMap<OffsetKey, BTreeMap<TopicId, OffsetCommitValue>>);

impl TrashedOffsets {
    pub(crate) fn apply(&mut self, key: &OffsetKey, topic_id: TopicId, value: Option<&OffsetCommitValue>) {
        let copies = self.0.entry(key.clone()).or_default();
        match value {
            Some(value) => copies.insert(topic_id, value.clone()),
            None => copies.remove(&topic_id),
        };
        if copies.is_empty() {
            self.0.remove(key);
        }
    }

    pub(crate) fn get(&self, key: &OffsetKey, topic_id: TopicId) -> Option<&OffsetCommitValue> {
        self.0.get(key)?.get(&topic_id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = OffsetCopy<'_>> {
        self.0.iter().flat_map(copies)
    }

    pub(crate) fn of_key(&self, key: &OffsetKey) -> impl Iterator<Item = OffsetCopy<'_>> {
        self.0.get_key_value(key).into_iter().flat_map(copies)
    }

    pub(crate) fn of_group(&self, group: &Arc<str>) -> impl Iterator<Item = OffsetCopy<'_>> {
        let first = OffsetKey {
            group: Arc::clone(group),
            topic: Arc::from(""),
            partition: i32::MIN,
        };
        let keys = self.0.range(first..);
        keys.take_while(move |(key, _)| key.group == *group)
            .flat_map(copies)
    }
}

fn copies<'a>(
    (key, by_topic): (&'a OffsetKey, &'a BTreeMap<TopicId, OffsetCommitValue>),
) -> impl Iterator<Item = OffsetCopy<'a>> {
    by_topic.iter().map(move |(id, value)| (key, *id, value))
}
