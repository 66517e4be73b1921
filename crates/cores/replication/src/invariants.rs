//! The invariants of a replica after every step, checked in debug builds and by the simulator.

use strom_types::{BrokerId, Offset};

use crate::log_view::LogPosition;
use crate::metadata::{PartitionState, RecoveryState};

/// Log start ≤ durable end ≤ log end.
pub fn log_is_ordered(log: &LogPosition) -> bool {
    log.start <= log.durable && log.durable <= log.end
}

/// Log start ≤ high watermark ≤ log end.
pub fn hw_is_in_the_log(high_watermark: Offset, log: &LogPosition) -> bool {
    log.start <= high_watermark && high_watermark <= log.end
}

/// HWMonotonic: the high watermark never decreases, except in a log from before an unclean election.
pub fn hw_is_monotonic(before: Offset, after: Offset, predates_unclean_election: bool) -> bool {
    after >= before || predates_unclean_election
}

/// A partition record is valid: the leader is in the ISR, the ISR and the ELR are disjoint sets of replicas, and the
/// ISR of a RECOVERING leader contains no other replica.
pub fn record_is_sound(partition: &PartitionState) -> bool {
    let assigned = |id: &BrokerId| partition.replicas.contains(id);
    let leader_in_sync = partition
        .leader
        .is_none_or(|leader| partition.isr.contains(&leader));
    let alone = partition.recovery_state == RecoveryState::Recovered || partition.isr.len() <= 1;
    leader_in_sync
        && alone
        && partition.isr.iter().all(assigned)
        && partition.elr.iter().all(assigned)
        && partition.elr.iter().all(|id| !partition.isr.contains(id))
        && partition.min_isr >= 1
}

/// QuorumSuperset: before a leader advances the high watermark, it waits for every replica that the controller may
/// elect (ISR ∪ ELR).
pub fn quorum_is_superset(partition: &PartitionState, maximal_isr: &[BrokerId]) -> bool {
    partition.isr.len() < partition.min_isr
        || partition
            .isr
            .iter()
            .chain(&partition.elr)
            .all(|id| maximal_isr.contains(id))
}
