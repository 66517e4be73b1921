//! The state that the group coordinator keeps durable for a share partition.

use strom_types::Offset;
use thiserror::Error;

/// `SharePartitionState` of `proto/share_group.proto`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionState {
    /// Returned as it was read.
    pub state_epoch: i32,
    /// The number of writes so far. A write with a lower number than the stored one arrives late and must be refused.
    pub version: i64,
    /// The first offset that is not finished. `None`: no leader has determined it yet.
    pub start_offset: Option<Offset>,
    /// In the order of offsets, without overlaps.
    pub batches: Vec<StateBatch>,
}

impl PartitionState {
    /// Number of records from `offset` on that wait for their dead letters. They get none if the log ends there.
    pub fn dead_letters_from(&self, offset: Offset) -> usize {
        let waiting = self
            .batches
            .iter()
            .filter(|batch| batch.delivery_state == DeliveryState::Archiving);
        waiting
            .map(|batch| (batch.first_offset.max(offset)..=batch.last_offset).count())
            .sum()
    }

    /// Adds a batch at the end.
    pub(crate) fn push(&mut self, batch: StateBatch) {
        if batch.is_new() {
            return;
        }
        if let Some(last) = self.batches.last_mut()
            && last.last_offset + 1 == batch.first_offset
            && (last.delivery_state, last.delivery_count) == (batch.delivery_state, batch.delivery_count)
        {
            last.last_offset = batch.last_offset;
            return;
        }
        self.batches.push(batch);
    }

    pub(crate) fn check(&self) -> Result<(), InvalidState> {
        let mut next = 0;
        for batch in &self.batches {
            let first_offset = batch.first_offset;
            if first_offset < next || batch.last_offset < first_offset || batch.last_offset == Offset::MAX {
                return Err(InvalidState { first_offset });
            }
            next = batch.last_offset + 1;
        }
        Ok(())
    }
}

/// Consecutive records with the same state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateBatch {
    pub first_offset: Offset,
    pub last_offset: Offset,
    pub delivery_state: DeliveryState,
    pub delivery_count: u16,
}

impl StateBatch {
    /// Whether the records were never delivered. They are not stored.
    fn is_new(&self) -> bool {
        self.delivery_state == DeliveryState::Available && self.delivery_count == 0
    }
}

/// The stored part of Kafka's `RecordState`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i32)]
pub enum DeliveryState {
    Available = 0,
    /// Leaders store all finished records with this state, so that they merge into one batch.
    Acknowledged = 2,
    /// To be copied to the dead-letter topic (KIP-1191).
    Archiving = 3,
    Archived = 4,
}

impl DeliveryState {
    pub const fn id(self) -> i32 {
        self as i32
    }

    pub(crate) const fn is_finished(self) -> bool {
        matches!(self, DeliveryState::Acknowledged | DeliveryState::Archived)
    }

    /// `None` for ids that are never stored.
    pub const fn from_id(id: i32) -> Option<Self> {
        match id {
            0 => Some(DeliveryState::Available),
            2 => Some(DeliveryState::Acknowledged),
            3 => Some(DeliveryState::Archiving),
            4 => Some(DeliveryState::Archived),
            _ => None,
        }
    }
}

/// The stored state contradicts itself.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error(
    "invalid share partition state: the batch at offset {first_offset} overlaps another one or ends before it begins"
)]
pub struct InvalidState {
    pub first_offset: Offset,
}
