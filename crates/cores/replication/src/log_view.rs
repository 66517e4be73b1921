//! The facts about a partition's log that the state machine needs. It never sees records.

use strom_types::{LeaderEpoch, Offset};

/// One entry of a leader-epoch cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

/// The exclusive end offset of an epoch, as in `OffsetsForLeaderEpoch` and diverging replies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}

/// The log is damaged, so its contents are unknown. This is not the same as an empty log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogUnreadable;

/// The part of the log that is in an object store (tiered storage, KIP-405).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemoteEnd {
    /// The topic is not tiered.
    NotTiered,
    /// This replica does not lead, or does not know it yet.
    Unknown,
    /// Every later leader will find the records below this offset in the object store.
    Known(Offset),
}

/// The state of a partition's log at the time of a step. `log_start ≤ durable_end ≤ log_end` holds. If the log start
/// has passed the durable end, the log start counts as the durable end.
///
/// The caller holds the partition's lock, so nothing is appended during a step. But `durable_end` may grow at any time,
/// and a read may find that the log is damaged. A change that the core has requested (a truncation, a restart, a new
/// log start) may take effect before the core is informed that it is done.
pub trait LogView {
    fn log_start(&self) -> Offset;
    /// The log end offset (LEO), which the next record gets.
    fn log_end(&self) -> Offset;
    /// All records below it are fsynced, or in the page cache if the topic requires no more than that.
    fn durable_end(&self) -> Offset;
    /// The last epoch in the leader-epoch cache. [`LeaderEpoch::NONE`] if the cache is empty.
    fn latest_epoch(&self) -> LeaderEpoch;
    /// Must return the result of [`crate::end_offset_for`] for the epoch cache and the log end.
    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable>;

    fn remote_end(&self) -> RemoteEnd {
        RemoteEnd::NotTiered
    }

    /// Whether tiering was disabled, so that the object store no longer has the records that a replica has skipped.
    fn was_tiered(&self) -> bool {
        false
    }
}

/// The state of the log in the last step. Queries use this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogPosition {
    pub start: Offset,
    pub end: Offset,
    pub durable: Offset,
    pub latest_epoch: LeaderEpoch,
}

impl LogPosition {
    pub(crate) fn is_empty(&self) -> bool {
        self.start == self.end && self.latest_epoch == LeaderEpoch::NONE
    }

    pub(crate) fn of(log: &dyn LogView) -> Self {
        let start = log.log_start();
        let end = log.log_end();
        LogPosition {
            start,
            end,
            durable: log.durable_end().max(start).min(end),
            latest_epoch: log.latest_epoch(),
        }
    }
}
