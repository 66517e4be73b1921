//! Deletes the offsets of deleted topics. A new topic with the same name keeps its own offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::TopicId;

use super::Coordinator;
use super::expiry::RECORDS_PER_APPEND;
use crate::appends::Waiter;
use crate::context::Step;
use crate::event::DeletedTopic;
use crate::offsets::{Offsets, tombstones};
use crate::record::{OffsetCommitValue, OffsetKey};
use crate::state::GroupState;

impl Coordinator {
    pub(crate) fn on_topics_deleted(&mut self, step: &mut Step<'_>, topics: &[DeletedTopic]) {
        self.delete_topic_offsets(step, topics, true);
    }

    /// `is_recent` = offsets without a topic id belong to these topics, and not to later ones with their names.
    pub(super) fn delete_topic_offsets(
        &mut self,
        step: &mut Step<'_>,
        topics: &[DeletedTopic],
        is_recent: bool,
    ) {
        let names: BTreeSet<&str> = topics.iter().map(|deleted| deleted.name.as_str()).collect();
        let ids: BTreeSet<TopicId> = topics.iter().map(|deleted| deleted.id).collect();
        self.groups.delete_share_states(step, &ids);
        let is_named = |topic: &str| names.contains(topic);
        let is_deleted = |value: &OffsetCommitValue| {
            (is_recent && value.topic_id.is_zero()) || ids.contains(&value.topic_id)
        };
        // For each key, whether all its known offsets belong to deleted topics. Only then is a tombstone right, since
        // it also removes the offset from open transactions.
        let mut keys: BTreeMap<OffsetKey, bool> = BTreeMap::new();
        let mut add = |key: OffsetKey, value: &OffsetCommitValue| {
            let is_deleted = is_deleted(value);
            *keys.entry(key).or_insert(true) &= is_deleted;
        };
        for group in self
            .groups
            .iter()
            .filter(|group| group.state() != GroupState::Dead)
        {
            let offsets = std::iter::once(&group.offsets).chain(group.pending.values());
            for (topic, partition, value) in offsets.flat_map(Offsets::iter) {
                if is_named(topic) {
                    let (group, topic) = (Arc::clone(&group.id), Arc::clone(topic));
                    let key = OffsetKey {
                        group,
                        topic,
                        partition,
                    };
                    add(key, value);
                }
            }
        }
        let under_way = self.groups.appends.offsets();
        for (key, value) in under_way.filter(|(key, _)| is_named(&key.topic)) {
            add(key.clone(), value);
        }
        let keys = keys.into_iter().filter(|(_, all)| *all).map(|(key, _)| key);
        let tombstones = tombstones(keys.collect());
        for tombstones in tombstones.chunks(RECORDS_PER_APPEND) {
            self.groups
                .context(step)
                .append(tombstones.to_vec(), Waiter::Nobody);
        }
    }
}
