//! Moves the offsets of deleted topics to the trash, and commits them again for a restored topic.
//!
//! Each write follows from the committed records and the current topics. So a coordinator that has missed a change, or
//! whose append has failed, reaches the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::{ExpiryHold, LeaderEpoch, TopicId, WallMs};

use super::Coordinator;
use super::expiry::RECORDS_PER_APPEND;
use super::groups::Groups;
use crate::appends::{AppendKind, Waiter};
use crate::context::Step;
use crate::event::{DeletedTopic, OffsetCommit};
use crate::group::{Group, GroupKind};
use crate::offsets::Offsets;
use crate::record::{OffsetCommitValue, OffsetKey, Record};
use crate::state::GroupState;
use crate::timers::Timer;
use crate::topics::Topics;
use crate::trashed_offsets::OffsetCopy;

/// Unlike tombstones, copies contain the clients' metadata, so fewer fit in a batch.
const KEYS_PER_APPEND: usize = 64;
/// Delay before a failed append is repeated.
const RETRY_MS: i64 = 1_000;
/// A copy with this partition only shows that a share group had delivery states of the topic.
const SHARE_PARTITION: i32 = -1;

/// A group that had offsets of a deleted topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrashedGroup {
    pub topic_id: TopicId,
    pub group: Arc<str>,
    /// The offsets return if the topic is restored under its own name.
    pub is_restorable: bool,
    pub is_restored: bool,
}

impl Coordinator {
    /// The groups that had offsets of these deleted topics, sorted by topic and group.
    pub fn trashed_groups(&self, topics: &BTreeSet<TopicId>) -> Vec<TrashedGroup> {
        let mut groups = self.groups.describe_trash();
        groups.retain(|group| topics.contains(&group.topic_id));
        groups
    }

    /// Call it before `topics` replace the known ones. A topic can leave the trash before its offsets have moved there.
    pub(super) fn delete_unmoved_offsets(&mut self, step: &mut Step<'_>, topics: &Topics) {
        if self.groups.moving_groups.is_empty() || self.groups.has_lost_topics {
            return;
        }
        let trash = self.groups.topics.trash().iter();
        let gone: Vec<DeletedTopic> = trash
            .filter(|(id, _)| !topics.is_known(**id))
            .map(|(id, topic)| DeletedTopic {
                id: *id,
                name: topic.name.to_string(),
            })
            .collect();
        if !gone.is_empty() {
            self.delete_topic_offsets(step, &gone, false);
        }
    }
}

impl Groups {
    /// Call it before `topics` replace the known ones. Offsets without a topic id get that of the deleted topic.
    pub(super) fn identify_trashed_offsets(&mut self, topics: &Topics, changed: &[String]) {
        let known = changed.iter().filter_map(|name| self.topics.get(name));
        let deleted: Vec<_> = known
            .filter(|topic| topics.is_trashed(topic.id))
            .cloned()
            .collect();
        for topic in deleted {
            for group in self.iter_mut() {
                for offsets in std::iter::once(&mut group.offsets).chain(group.pending.values_mut()) {
                    offsets.set_missing_topic_id(&topic.name, topic.id);
                }
            }
        }
    }

    /// Writes what the trash requires of all groups. `changed` = only the topics with these names have changed.
    pub(super) fn follow_trash(&mut self, step: &mut Step<'_>, changed: Option<&BTreeSet<&str>>) {
        let is_changed = |name: &str| changed.is_none_or(|names| names.contains(name));
        if !self.topics.trash().values().any(|topic| is_changed(&topic.name)) {
            return;
        }
        let mut ids: BTreeSet<Arc<str>> = self.iter().map(|group| Arc::clone(&group.id)).collect();
        ids.extend(
            self.trashed_offsets
                .iter()
                .map(|(key, ..)| Arc::clone(&key.group)),
        );
        self.move_offsets(step, ids);
    }

    pub(super) fn retry_trash(&mut self, step: &mut Step<'_>) {
        let ids = self.moving_groups.clone();
        self.move_offsets(step, ids);
    }

    /// Continues with the groups that have waited for this committed append, or that have a late commit in it.
    pub(super) fn continue_trash(&mut self, step: &mut Step<'_>, kind: AppendKind, records: &[Record]) {
        if matches!(kind, AppendKind::Marker(_)) {
            return self.retry_trash(step);
        }
        let affected = records.iter().filter(|record| match record {
            Record::OffsetCommit { value, .. } if self.topics.is_trashed(value.topic_id) => true,
            _ => self.moving_groups.contains(record.group()),
        });
        let ids = affected.map(Record::group).cloned().collect();
        self.move_offsets(step, ids);
    }

    fn move_offsets(&mut self, step: &mut Step<'_>, ids: BTreeSet<Arc<str>>) {
        for id in ids {
            // What to write next depends on the outcome of these appends.
            let must_wait = self.appends.trashed_keys(&id).next().is_some()
                || self
                    .get(&id)
                    .is_some_and(|group| group.state() == GroupState::Dead);
            if must_wait || self.trash_share_states(step, &id) || self.move_group_offsets(step, &id) {
                self.moving_groups.insert(id);
            } else {
                self.moving_groups.remove(&id);
            }
        }
        if !self.moving_groups.is_empty() && !self.timers.is_scheduled(&Timer::Trash) {
            self.context(step).schedule(Timer::Trash, RETRY_MS);
        }
    }

    /// Returns whether the group has to be checked again.
    fn move_group_offsets(&mut self, step: &mut Step<'_>, id: &Arc<str>) -> bool {
        let due = self
            .trashed_offsets
            .of_group(id)
            .filter(|copy| self.target_of(*copy).is_some());
        let mut keys: BTreeSet<OffsetKey> = due.map(|(key, ..)| key.clone()).collect();
        for (topic, partition, value) in self.all_offsets(id).flat_map(Offsets::iter) {
            if self.topics.is_trashed(value.topic_id) {
                keys.insert(offset_key(id, topic, partition));
            }
        }
        if keys.is_empty() {
            return false;
        }
        let mut busy = self.appends.offset_keys(id);
        busy.extend(self.get(id).into_iter().flat_map(Group::pending_keys));
        let changes = keys.iter().filter_map(|key| match self.trashed_value(key) {
            Some(value) => self.trash_records(key, value, busy.contains(key)),
            None => self.restore_records(key, busy.contains(key), step.wall),
        });
        let changes: Vec<Vec<Record>> = changes.collect();
        for chunk in changes.chunks(KEYS_PER_APPEND) {
            self.context(step).append(chunk.concat(), Waiter::Nobody);
        }
        true
    }

    /// `is_busy` = a commit of the key is being written or is in an open transaction. A tombstone would discard it.
    fn trash_records(
        &self,
        key: &OffsetKey,
        value: &OffsetCommitValue,
        is_busy: bool,
    ) -> Option<Vec<Record>> {
        let copy = copy_record(key, value.topic_id, value, TopicId::ZERO);
        if is_busy {
            return self.lacks_copy(key, value).then_some(vec![copy]);
        }
        Some(vec![copy, Record::OffsetTombstone { key: key.clone() }])
    }

    /// The copy stays for a repeated restore. It names its target, so that each topic gets the offset only once.
    fn restore_records(&self, key: &OffsetKey, is_busy: bool, now: WallMs) -> Option<Vec<Record>> {
        let mut copies = self.trashed_offsets.of_key(key);
        let ((_, source, value), target) = copies.find_map(|copy| Some((copy, self.target_of(copy)?)))?;
        let done = copy_record(key, source, value, target);
        let is_of_target = |value: &OffsetCommitValue| [target, TopicId::ZERO].contains(&value.topic_id);
        if self.committed(key).is_some_and(is_of_target) || self.trashed_offsets.get(key, target).is_some() {
            return Some(vec![done]);
        }
        if is_busy {
            return None;
        }
        if self.topics.is_trashed(target) {
            // The restored topic was deleted before it got the offset.
            return Some(vec![copy_record(key, target, value, TopicId::ZERO), done]);
        }
        let value = OffsetCommitValue {
            commit_timestamp: now,
            topic_id: target,
            ..value.clone()
        };
        let key = key.clone();
        Some(vec![Record::OffsetCommit { key, value }, done])
    }

    /// Deletes a share group's states once the trash lists the group. Returns whether it has to be checked again.
    fn trash_share_states(&mut self, step: &mut Step<'_>, id: &Arc<str>) -> bool {
        let Some(GroupKind::Share(group)) = self.get(id).map(|group| &group.kind) else {
            return false;
        };
        let deleted: BTreeSet<TopicId> = group
            .partitions
            .topics()
            .filter(|topic| self.topics.is_trashed(*topic))
            .collect();
        let no_offset = OffsetCommitValue {
            offset: -1,
            leader_epoch: LeaderEpoch::NONE,
            metadata: Arc::from(""),
            commit_timestamp: step.wall,
            expire_timestamp: None,
            topic_id: TopicId::ZERO,
        };
        let records = deleted.iter().filter_map(|topic| {
            let key = offset_key(id, &self.topics.trash().get(topic)?.name, SHARE_PARTITION);
            let record = copy_record(&key, *topic, &no_offset, TopicId::ZERO);
            self.trashed_offsets.get(&key, *topic).is_none().then_some(record)
        });
        let records: Vec<Record> = records.collect();
        if records.is_empty() {
            self.with_share_group(step, id, |group, cx| group.on_topics_deleted(cx, &deleted));
        } else {
            self.context(step).append(records, Waiter::Nobody);
        }
        !deleted.is_empty()
    }

    /// Deletes the copies of topics that have left the trash.
    pub(super) fn expire_trashed_offsets(&mut self, step: &mut Step<'_>) {
        if !self.has_topics || self.has_lost_topics || matches!(self.config.expiry_hold, ExpiryHold::All) {
            return;
        }
        let expired = self
            .trashed_offsets
            .iter()
            .filter(|(_, id, _)| !self.topics.is_trashed(*id));
        let records: Vec<Record> = expired.map(|(key, id, _)| copy_tombstone(key, id)).collect();
        for chunk in records.chunks(RECORDS_PER_APPEND) {
            self.context(step).append(chunk.to_vec(), Waiter::Nobody);
        }
    }

    /// Tombstones for all copies of an existing group, including those that are being written.
    pub(super) fn trash_tombstones(&self, group_id: &str) -> Vec<Record> {
        let Some(group) = self.get(group_id) else {
            return Vec::new();
        };
        let copies = self
            .trashed_offsets
            .of_group(&group.id)
            .map(|(key, id, _)| (key, id));
        let keys: BTreeSet<_> = copies.chain(self.appends.trashed_keys(group_id)).collect();
        keys.into_iter()
            .map(|(key, id)| copy_tombstone(key, id))
            .collect()
    }

    /// Whether a commit for a new topic would replace an offset of a deleted one that has no copy yet.
    pub(super) fn overwrites_trashed_offset(&self, commit: &OffsetCommit) -> bool {
        let Some(group) = self.moving_groups.get(commit.group_id.as_str()) else {
            return false;
        };
        commit.partitions.iter().any(|new| {
            let key = offset_key(group, &Arc::from(new.topic.as_str()), new.partition);
            self.trashed_value(&key)
                .is_some_and(|old| old.topic_id != new.topic_id && self.lacks_copy(&key, old))
        })
    }

    /// Whether an offset may be about to return from the trash. `wanted` is the topic id that the caller knows.
    pub(super) fn may_restore(&self, key: &OffsetKey, wanted: TopicId) -> bool {
        let mut copies = self.trashed_offsets.of_key(key);
        let is_entering = self
            .all_offsets(&key.group)
            .filter_map(|offsets| offsets.get(&key.topic, key.partition))
            .any(|value| self.topics.is_trashed(value.topic_id));
        if !wanted.is_zero() && !self.topics.is_known(wanted) {
            // The caller may have seen a restore before the coordinator.
            return is_entering || copies.next().is_some();
        }
        (is_entering || copies.any(|copy| self.target_of(copy).is_some()))
            && self.topics.is_restored(&key.topic)
    }

    fn describe_trash(&self) -> Vec<TrashedGroup> {
        let mut groups = BTreeMap::new();
        let mut add = |topic_id: TopicId, group: &Arc<str>, is_restorable: bool, is_restored: bool| {
            let known = groups
                .entry((topic_id, Arc::clone(group)))
                .or_insert_with(|| TrashedGroup {
                    topic_id,
                    group: Arc::clone(group),
                    is_restorable,
                    is_restored,
                });
            known.is_restored &= is_restored;
        };
        for (key, source, value) in self.trashed_offsets.iter() {
            let is_restored = self.topics.name_of(value.topic_id).is_some();
            let is_restorable = is_restored || (self.topics.is_trashed(source) && self.is_restorable(key));
            add(source, &key.group, is_restorable, is_restored);
        }
        for id in &self.moving_groups {
            let offsets = self.all_offsets(id).flat_map(Offsets::iter);
            let mut topics: BTreeSet<TopicId> = offsets.map(|(.., value)| value.topic_id).collect();
            if let Some(GroupKind::Share(group)) = self.get(id).map(|group| &group.kind) {
                topics.extend(group.partitions.topics());
            }
            for topic in topics.into_iter().filter(|topic| self.topics.is_trashed(*topic)) {
                add(topic, id, !self.is_share_group(id), false);
            }
        }
        groups.into_values().collect()
    }

    /// The restored topic that still has to get this offset.
    fn target_of(&self, (key, source, value): OffsetCopy<'_>) -> Option<TopicId> {
        let target = self.topics.trash().get(&source)?.restored_id?;
        (target != value.topic_id && self.topics.is_known(target) && self.is_restorable(key))
            .then_some(target)
    }

    /// A share group may also have taken the id of a group that has expired.
    fn is_restorable(&self, key: &OffsetKey) -> bool {
        key.partition != SHARE_PARTITION && !self.is_share_group(&key.group)
    }

    fn lacks_copy(&self, key: &OffsetKey, value: &OffsetCommitValue) -> bool {
        let copy = self.trashed_offsets.get(key, value.topic_id);
        copy.is_none_or(|copy| copy.offset != value.offset)
    }

    fn committed(&self, key: &OffsetKey) -> Option<&OffsetCommitValue> {
        self.get(&key.group)?.offsets.get(&key.topic, key.partition)
    }

    /// The committed offset, if its topic is in the trash.
    fn trashed_value(&self, key: &OffsetKey) -> Option<&OffsetCommitValue> {
        self.committed(key)
            .filter(|value| self.topics.is_trashed(value.topic_id))
    }

    /// The group's committed offsets, and those of its open transactions.
    fn all_offsets(&self, group_id: &str) -> impl Iterator<Item = &Offsets> {
        let group = self.get(group_id).into_iter();
        group.flat_map(|group| std::iter::once(&group.offsets).chain(group.pending.values()))
    }
}

fn offset_key(group: &Arc<str>, topic: &Arc<str>, partition: i32) -> OffsetKey {
    OffsetKey {
        group: Arc::clone(group),
        topic: Arc::clone(topic),
        partition,
    }
}

fn copy_record(key: &OffsetKey, topic_id: TopicId, value: &OffsetCommitValue, target: TopicId) -> Record {
    Record::TrashedOffset {
        key: key.clone(),
        topic_id,
        value: Some(OffsetCommitValue {
            // A value with an expiry time is stored without its topic id.
            expire_timestamp: None,
            topic_id: target,
            ..value.clone()
        }),
    }
}

fn copy_tombstone(key: &OffsetKey, topic_id: TopicId) -> Record {
    Record::TrashedOffset {
        key: key.clone(),
        topic_id,
        value: None,
    }
}
