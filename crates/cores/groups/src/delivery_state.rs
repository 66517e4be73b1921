//! The durable state of a share partition: the records that a share group has not finished with (KIP-932).

use strom_types::{LeaderEpoch, Offset};

/// The state that partition leaders read and write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharePartitionState {
    /// The group epoch at which the state began, or at which an administrator last changed the offsets.
    pub state_epoch: i32,
    /// The epoch of the last leader that has read the state. Only that leader may write it.
    /// [`LeaderEpoch::NONE`] = no leader has read it.
    pub leader_epoch: LeaderEpoch,
    /// Increases with each write of a leader, so that a delayed write cannot undo a later one. 0 = not numbered.
    pub version: i64,
    /// The first offset that is not finished. -1 = to be determined by `share.auto.offset.reset`.
    pub start_offset: Offset,
    /// In the order of offsets, without overlaps. Other records from the start offset on have not been delivered.
    pub batches: Vec<ShareStateBatch>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareStateBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub state: DeliveryState,
    pub delivery_count: i16,
}

/// The state of a record in a share partition, with the ids of Kafka's `RecordState`. Acquired records (1) are stored
/// as available, since the lock is lost with the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeliveryState {
    Available = 0,
    Acknowledged = 2,
    /// To be copied to the dead-letter topic.
    Archiving = 3,
    Archived = 4,
}

impl DeliveryState {
    pub fn from_id(id: i32) -> Option<DeliveryState> {
        Some(match id {
            0 => DeliveryState::Available,
            2 => DeliveryState::Acknowledged,
            3 => DeliveryState::Archiving,
            4 => DeliveryState::Archived,
            _ => return None,
        })
    }

    /// Whether the group will not deliver the record again.
    pub fn is_finished(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }
}

impl ShareStateBatch {
    /// Number of offsets in the batch.
    pub fn offsets(&self) -> i64 {
        self.last_offset
            .saturating_sub(self.first_offset)
            .saturating_add(1)
    }
}

impl SharePartitionState {
    /// A state in which no record has been delivered.
    pub(crate) fn starting_at(start_offset: Offset, state_epoch: i32) -> SharePartitionState {
        SharePartitionState {
            state_epoch,
            leader_epoch: LeaderEpoch::NONE,
            version: 0,
            start_offset,
            batches: Vec::new(),
        }
    }

    /// Number of records above the start offset that the group has finished with (`DeliveryCompleteCount` in Kafka).
    pub fn finished_count(&self) -> i64 {
        let finished = self.batches.iter().filter(|batch| batch.state.is_finished());
        finished.map(ShareStateBatch::offsets).sum()
    }

    /// Number of records below `end` that wait for their dead letters.
    pub(crate) fn archiving_count(&self, end: Offset) -> i64 {
        let waiting = self
            .batches
            .iter()
            .filter(|batch| batch.state == DeliveryState::Archiving);
        waiting
            .map(|batch| batch.offsets().min(end.saturating_sub(batch.first_offset)).max(0))
            .sum()
    }

    /// Number of waiting records that get neither a dead letter nor another delivery if `next` replaces this state.
    pub(crate) fn dead_letters_dropped_by(&self, next: Option<&SharePartitionState>) -> i64 {
        match next {
            // A mirror has copied this state, and the source cluster writes the letters.
            _ if self.leader_epoch == LeaderEpoch::NONE => 0,
            // Leaders count what they drop.
            Some(next) if next.state_epoch == self.state_epoch => 0,
            Some(next) if next.start_offset >= 0 => self.archiving_count(next.start_offset),
            _ => self.archiving_count(Offset::MAX),
        }
    }

    /// Memory that the state takes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<SharePartitionState>() + self.batches.len() * size_of::<ShareStateBatch>()
    }

    /// Removes what lies below the start offset, and joins neighbours with the same state. Returns `false` if the
    /// state is invalid.
    pub(crate) fn normalize(&mut self) -> bool {
        let mut batches: Vec<ShareStateBatch> = Vec::with_capacity(self.batches.len());
        let mut next = 0;
        for batch in &self.batches {
            if self.start_offset < 0 || batch.first_offset < next || batch.last_offset < batch.first_offset {
                return false;
            }
            let Some(after) = batch.last_offset.checked_add(1) else {
                return false;
            };
            next = after;
            if batch.last_offset < self.start_offset {
                continue;
            }
            let batch = ShareStateBatch {
                first_offset: batch.first_offset.max(self.start_offset),
                ..*batch
            };
            match batches.last_mut() {
                Some(last) if last.is_joined_by(&batch) => last.last_offset = batch.last_offset,
                _ => batches.push(batch),
            }
        }
        self.batches = batches;
        self.start_offset >= -1
    }
}

impl ShareStateBatch {
    fn is_joined_by(&self, next: &ShareStateBatch) -> bool {
        self.last_offset.saturating_add(1) == next.first_offset
            && self.state == next.state
            && self.delivery_count == next.delivery_count
    }
}
