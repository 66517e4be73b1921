//! The offsets of groups in the source cluster of a mirror, as the mirror last handled them. With these, the mirror
//! notices what has changed there while no coordinator was running.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Coordinator;
use super::expiry::RECORDS_PER_APPEND;
use super::groups::Groups;
use crate::appends::Waiter;
use crate::context::Step;
use crate::event::TopicPartition;
use crate::record::{OffsetKey, Record, SourceOffsetValue};

/// By group. They are not part of their groups, because earlier releases delete groups without knowing of them.
#[derive(Debug, Default)]
pub(super) struct SourceOffsets(BTreeMap<Arc<str>, BTreeMap<OffsetKey, SourceOffsetValue>>);

impl SourceOffsets {
    pub(super) fn apply(&mut self, key: &OffsetKey, offset: Option<SourceOffsetValue>) {
        let offsets = self.0.entry(Arc::clone(&key.group)).or_default();
        match offset {
            Some(offset) => offsets.insert(key.clone(), offset),
            None => offsets.remove(key),
        };
        if offsets.is_empty() {
            self.0.remove(&key.group);
        }
    }

    fn get(&self, key: &OffsetKey) -> Option<SourceOffsetValue> {
        self.0.get(&key.group)?.get(key).copied()
    }
}

impl Coordinator {
    /// What [`crate::Event::StoreSourceOffsets`] has stored for a group that exists.
    pub fn source_offsets(&self, group_id: &str) -> Vec<(OffsetKey, SourceOffsetValue)> {
        let stored = self.groups.source_offsets.0.get(group_id);
        let stored = stored.filter(|_| self.groups.contains(group_id));
        stored.cloned().into_iter().flatten().collect()
    }
}

impl Groups {
    /// Other partitions keep their offsets, because they may belong to another mirror.
    pub(super) fn store_source_offsets(
        &mut self,
        step: &mut Step<'_>,
        group_id: &str,
        offsets: Vec<(TopicPartition, SourceOffsetValue)>,
    ) {
        let Some(group) = self.get(group_id) else {
            return;
        };
        let changed = offsets.into_iter().filter_map(|(partition, offset)| {
            let key = OffsetKey {
                group: Arc::clone(&group.id),
                topic: Arc::from(partition.topic),
                partition: partition.partition,
            };
            let offset = Some(offset);
            (self.source_offsets.get(&key) != offset).then_some(Record::SourceOffset { key, offset })
        });
        let changed = Vec::from_iter(changed);
        if self.appends.records() + changed.len() <= self.config.limits.pending_records_max {
            self.append_source_offsets(step, &changed);
        }
    }

    /// Deletes those of groups that no longer exist.
    pub(super) fn expire_source_offsets(&mut self, step: &mut Step<'_>) {
        let stored = self.source_offsets.0.iter();
        let expired = stored.filter(|(group_id, _)| !self.contains(group_id));
        let keys = expired.flat_map(|(_, offsets)| offsets.keys().cloned());
        let tombstones = Vec::from_iter(keys.map(|key| Record::SourceOffset { key, offset: None }));
        self.append_source_offsets(step, &tombstones);
    }

    fn append_source_offsets(&mut self, step: &mut Step<'_>, records: &[Record]) {
        for records in records.chunks(RECORDS_PER_APPEND) {
            self.context(step).append(records.to_vec(), Waiter::Nobody);
        }
    }
}
