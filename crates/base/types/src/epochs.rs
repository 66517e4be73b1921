//! Epochs that fence stale leaders and brokers, and the index of the metadata log.

use std::fmt;

use crate::ids::integer_id;

integer_id! {
    /// Increases whenever a partition gets a new leader, or the leader restarts (KIP-101, KIP-320). `-1` = none.
    LeaderEpoch(i32)
}
integer_id! {
    /// Increases by one with every change of a partition's metadata (KIP-497).
    PartitionEpoch(i32)
}
integer_id! {
    /// The metadata index of a broker's registration (KIP-500). It identifies a broker process.
    BrokerEpoch(i64)
}
integer_id! {
    /// An index in the metadata log, which is the raft index. 0 = before the first entry.
    #[derive(Default)]
    MetadataOffset(u64)
}

/// Indexes of one timeline; see [`MetadataOffset::timeline`].
const TIMELINE_ENTRIES: u64 = 1_000_000_000_000;

impl MetadataOffset {
    /// The number of recoveries before this index in which the metadata log lost entries. A controller that recovers
    /// from a disk without the last entries continues in the next timeline. So no index is used twice, and a process
    /// with an index of an earlier timeline may have lost metadata.
    pub const fn timeline(self) -> u64 {
        self.0 / TIMELINE_ENTRIES
    }

    pub const fn first_of_timeline(timeline: u64) -> Self {
        MetadataOffset(timeline.saturating_mul(TIMELINE_ENTRIES))
    }

    /// The index at which the log continues if this is the last recovered entry.
    pub const fn in_next_timeline(self) -> Self {
        MetadataOffset(self.0.saturating_add(TIMELINE_ENTRIES))
    }
}

/// An entry of the metadata log. Indexes repeat if the controllers return to an old copy, but positions do not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MetadataPosition {
    /// The random id of the active controller's leadership.
    pub leadership: u64,
    pub index: MetadataOffset,
}

impl LeaderEpoch {
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

impl BrokerEpoch {
    pub const NONE: BrokerEpoch = BrokerEpoch(-1);

    /// Whether the metadata up to `index` contains the registration with this epoch. A negative epoch has none.
    pub fn is_registered_by(self, index: MetadataOffset) -> bool {
        self.registration().is_some_and(|entry| entry <= index)
    }

    /// See [`MetadataOffset::timeline`].
    pub fn timeline(self) -> u64 {
        self.registration().map_or(0, MetadataOffset::timeline)
    }

    fn registration(self) -> Option<MetadataOffset> {
        u64::try_from(self.0).ok().map(MetadataOffset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_log_continues_above_all_lost_indexes() {
        let (recovered, lost) = (MetadataOffset(18_204), MetadataOffset(18_210));
        let next = recovered.in_next_timeline();
        assert!(next > lost);
        assert_eq!((lost.timeline(), next.timeline()), (0, 1));
        assert_eq!(next.in_next_timeline().timeline(), 2);
        let epoch = BrokerEpoch(i64::try_from(next.get()).unwrap());
        assert_eq!((BrokerEpoch::NONE.timeline(), epoch.timeline()), (0, 1));
    }

    #[test]
    fn metadata_contains_a_registration_from_its_entry_on() {
        let contains =
            |epoch: BrokerEpoch| [0, 19, 20, u64::MAX].map(|i| epoch.is_registered_by(MetadataOffset(i)));
        assert_eq!(contains(BrokerEpoch(20)), [false, false, true, true]);
        assert_eq!(contains(BrokerEpoch::NONE), [false; 4]);
    }
}
