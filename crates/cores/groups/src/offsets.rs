//! The committed offsets of a group, by topic and partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::TopicId;

use crate::record::{OffsetCommitValue, OffsetKey, Record};

/// The offsets of one group, by topic and partition.
#[derive(Debug, Default)]
pub(crate) struct Offsets(BTreeMap<Arc<str>, BTreeMap<i32, CommittedOffset>>);

#[derive(Debug)]
struct CommittedOffset {
    value: OffsetCommitValue,
    /// Position in the log, relative to the other offset commits.
    position: u64,
}

impl Offsets {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetCommitValue> {
        let committed = self.0.get(topic)?.get(&partition)?;
        Some(&committed.value)
    }

    /// Sets an offset, unless the known one is later in the log. Returns whether there was none before.
    pub(crate) fn set(
        &mut self,
        topic: &Arc<str>,
        partition: i32,
        value: OffsetCommitValue,
        position: u64,
    ) -> bool {
        let partitions = match self.0.get_mut(topic) {
            Some(partitions) => partitions,
            None => self.0.entry(Arc::clone(topic)).or_default(),
        };
        let committed = CommittedOffset { value, position };
        match partitions.get_mut(&partition) {
            None => partitions.insert(partition, committed).is_none(),
            Some(before) => {
                if before.position < position {
                    *before = committed;
                }
                false
            }
        }
    }

    pub(crate) fn set_missing_topic_id(&mut self, topic: &str, id: TopicId) {
        let offsets = self.0.get_mut(topic).into_iter().flat_map(BTreeMap::values_mut);
        for committed in offsets.filter(|committed| committed.value.topic_id.is_zero()) {
            committed.value.topic_id = id;
        }
    }

    /// Adds the offsets of a committed transaction.
    pub(crate) fn merge(&mut self, others: Offsets) {
        for (topic, partitions) in others.0 {
            for (partition, CommittedOffset { value, position }) in partitions {
                self.set(&topic, partition, value, position);
            }
        }
    }

    /// Returns whether there was an offset.
    pub(crate) fn remove(&mut self, topic: &str, partition: i32) -> bool {
        let Some(partitions) = self.0.get_mut(topic) else {
            return false;
        };
        let is_removed = partitions.remove(&partition).is_some();
        if partitions.is_empty() {
            self.0.remove(topic);
        }
        is_removed
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &OffsetCommitValue)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .map(move |(partition, committed)| (topic, *partition, &committed.value))
        })
    }

    pub(crate) fn keys(&self, group: &Arc<str>) -> BTreeSet<OffsetKey> {
        let keys = self.iter().map(|(topic, partition, _)| OffsetKey {
            group: Arc::clone(group),
            topic: Arc::clone(topic),
            partition,
        });
        keys.collect()
    }
}

pub(crate) fn tombstones(keys: BTreeSet<OffsetKey>) -> Vec<Record> {
    keys.into_iter()
        .map(|key| Record::OffsetTombstone { key })
        .collect()
}
