//! Decides which appends may use the disk reserve, so that applications can read a full disk and then delete records.

use strom_types::is_internal_topic;

/// The most that essential appends leave free for checkpoints, indexes and a controller on the same disk.
const LAST_RESERVE_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AppendPriority {
    /// Does not use the reserve.
    Normal,
    /// Records that a follower needs before the marker of an open transaction. They may use a quarter of the reserve.
    BeforeMarker,
    /// The state of groups and transactions, and transaction markers. They may use three quarters of the reserve, which
    /// is more than compaction may use.
    Essential,
}

impl AppendPriority {
    pub(crate) fn of_leader(topic: &str, is_marker: bool) -> Self {
        match is_marker || is_internal_topic(topic) {
            true => AppendPriority::Essential,
            false => AppendPriority::Normal,
        }
    }

    pub(crate) fn of_follower(topic: &str, has_only_markers: bool, has_open_transaction: bool) -> Self {
        match Self::of_leader(topic, has_only_markers) {
            AppendPriority::Normal if has_open_transaction => AppendPriority::BeforeMarker,
            priority => priority,
        }
    }

    /// Whether an append is allowed on a full disk, if `left` bytes are free afterwards.
    pub(super) fn may_leave(self, left: u64, reserve: u64) -> bool {
        let quarter = reserve / 4;
        match self {
            AppendPriority::Normal => false,
            AppendPriority::BeforeMarker => left > reserve - quarter,
            AppendPriority::Essential => left > quarter.min(LAST_RESERVE_BYTES_MAX),
        }
    }
}
