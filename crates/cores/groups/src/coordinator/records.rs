//! What records change in the groups. Committed and replayed records have the same effect.

use std::sync::Arc;

use strom_types::ProducerId;

use super::groups::Groups;
use crate::appends::{AppendKind, PendingAppend};
use crate::classic::{ClassicGroup, ClassicState};
use crate::consumer::ConsumerGroup;
use crate::group::{Group, GroupKind};
use crate::record::{ConsumerGroupRecord, Record, ShareGroupRecord, StreamsGroupRecord};
use crate::share::ShareGroup;
use crate::streams::StreamsGroup;
use crate::transactions::Producer;

impl Groups {
    /// Applies a record that was found in the log.
    pub(super) fn replay(&mut self, record: &Record) {
        match record {
            Record::OffsetCommit { .. } | Record::OffsetTombstone { .. } | Record::TrashedOffset { .. } => {
                self.apply_offset(record);
            }
            Record::SourceOffset { key, offset } => self.source_offsets.apply(key, *offset),
            Record::GroupMetadata { group, value } => {
                let classic = ClassicGroup::from_record(Arc::clone(group), value);
                self.get_or_new(group).kind = GroupKind::Classic(Box::new(classic));
            }
            Record::GroupTombstone { group } => {
                // In an upgraded group, compaction may have kept older records than the tombstone of the classic group.
                if self
                    .get(group)
                    .is_some_and(|group| matches!(group.kind, GroupKind::Classic(_)))
                {
                    self.remove(group);
                }
            }
            Record::ConsumerGroup { group, record } => self.replay_consumer_group(group, record),
            Record::ShareGroup { group, record } => self.replay_share_group(group, record),
            Record::StreamsGroup { group, record } => self.replay_streams_group(group, record),
        }
    }

    fn replay_consumer_group(&mut self, group_id: &Arc<str>, record: &ConsumerGroupRecord) {
        let is_consumer = self.is_consumer_group(group_id);
        match record {
            ConsumerGroupRecord::Metadata(None) if is_consumer => self.remove(group_id),
            // The record remains from a group that was deleted or downgraded.
            record if record.is_tombstone() && !is_consumer => {}
            record => {
                let group = self.get_or_new(group_id);
                if !is_consumer {
                    let consumer = ConsumerGroup::new(Arc::clone(group_id));
                    group.kind = GroupKind::Consumer(Box::new(consumer));
                }
                if let GroupKind::Consumer(group) = &mut group.kind {
                    group.latest.apply(record);
                }
            }
        }
    }

    fn replay_share_group(&mut self, group_id: &Arc<str>, record: &ShareGroupRecord) {
        let is_share = self.is_share_group(group_id);
        match record {
            ShareGroupRecord::Metadata(None) if is_share => self.remove(group_id),
            // The record remains from a group that was deleted.
            record if record.is_tombstone() && !is_share => {}
            record => {
                let group = self.get_or_new(group_id);
                if !is_share {
                    let share = ShareGroup::new(Arc::clone(group_id));
                    group.kind = GroupKind::Share(Box::new(share));
                }
                if let GroupKind::Share(group) = &mut group.kind {
                    group.replay(record);
                }
            }
        }
    }

    fn replay_streams_group(&mut self, group_id: &Arc<str>, record: &StreamsGroupRecord) {
        let is_streams = self.is_streams_group(group_id);
        match record {
            StreamsGroupRecord::Metadata(None) if is_streams => self.remove(group_id),
            // The record remains from a group that was deleted or that uses another protocol now.
            record if record.is_tombstone() && !is_streams => {}
            record => {
                let group = self.get_or_new(group_id);
                if !is_streams {
                    let streams = StreamsGroup::new(Arc::clone(group_id));
                    group.kind = GroupKind::Streams(Box::new(streams));
                }
                if let GroupKind::Streams(group) = &mut group.kind {
                    group.latest.apply(record);
                }
            }
        }
    }

    /// Applies a committed append of this coordinator.
    pub(super) fn apply_append(&mut self, appended: &PendingAppend) {
        for record in appended.records.iter() {
            match appended.kind {
                AppendKind::Transactional(producer) => self.apply_in_transaction(producer, record),
                AppendKind::Plain | AppendKind::Marker(_) => self.apply(record),
            }
        }
        if let AppendKind::Marker(marker) = appended.kind {
            self.apply_marker(marker.producer.id, marker.committed);
        }
    }

    /// Applies a committed record that this coordinator wrote. Records of members change nothing: the state of classic
    /// groups is ahead of the log, and other groups apply their append as a whole.
    fn apply(&mut self, record: &Record) {
        match record {
            Record::OffsetCommit { .. } | Record::OffsetTombstone { .. } | Record::TrashedOffset { .. } => {
                self.apply_offset(record);
            }
            Record::SourceOffset { key, offset } => self.source_offsets.apply(key, *offset),
            Record::GroupMetadata { .. }
            | Record::ConsumerGroup { .. }
            | Record::ShareGroup { .. }
            | Record::StreamsGroup { .. } => {}
            Record::GroupTombstone { group } => {
                let is_dead = |group: &Group| match &group.kind {
                    GroupKind::Classic(classic) => classic.state == ClassicState::Dead,
                    _ => false,
                };
                if self.get(group).is_some_and(is_dead) {
                    self.remove(group);
                }
            }
        }
    }

    fn apply_offset(&mut self, record: &Record) {
        match record {
            Record::OffsetCommit { key, value } => {
                let position = self.next_position();
                let offsets = &mut self.get_or_new(&key.group).offsets;
                offsets.set(&key.topic, key.partition, value.clone(), position);
            }
            Record::OffsetTombstone { key } => {
                if let Some(group) = self.get_mut(&key.group) {
                    group.offsets.remove(&key.topic, key.partition);
                    let forgotten = group.forget_pending(&key.topic, key.partition);
                    self.transactions.count_offsets(0, forgotten);
                }
            }
            Record::TrashedOffset { key, topic_id, value } => {
                self.trashed_offsets.apply(key, *topic_id, value.as_ref());
            }
            _ => {}
        }
    }

    pub(super) fn apply_in_transaction(&mut self, producer: Producer, record: &Record) {
        let Record::OffsetCommit { key, value } = record else {
            // Only offsets are written within transactions.
            return self.replay(record);
        };
        let position = self.next_position();
        let pending = &mut self.get_or_new(&key.group).pending;
        let offsets = pending.entry(producer.id).or_default();
        let is_new = offsets.set(&key.topic, key.partition, value.clone(), position);
        self.transactions.count_offsets(usize::from(is_new), 0);
        self.transactions.add_group(producer, &key.group);
    }

    pub(super) fn apply_marker(&mut self, producer: ProducerId, committed: bool) {
        for group_id in self.transactions.take_groups(producer) {
            let Some(group) = self.get_mut(&group_id) else {
                continue;
            };
            let Some(offsets) = group.pending.remove(&producer) else {
                continue;
            };
            let ended = offsets.len();
            if committed {
                group.offsets.merge(offsets);
            }
            self.transactions.count_offsets(0, ended);
            self.drop_if_pristine(&group_id);
        }
    }
}
