//! Checks replica lists from requests, and builds the states of new partitions (Kafka's `ReplicationControlManager`).

use strom_proto::v1;
use strom_types::{BrokerId, DirectoryIndex, ErrorCode, LeaderEpoch, PartitionEpoch};

use super::{CommandError, refuse};
use crate::image::{Image, PartitionState};
use crate::liveness::{is_demoted, without_demoted};

/// Checks manual assignments, in the order of their partitions. `replication_factor` is that of an existing topic.
pub(super) fn check_assignments(
    image: &Image,
    assignments: &[v1::ReplicaAssignment],
    replication_factor: Option<usize>,
) -> Result<Vec<Vec<BrokerId>>, CommandError> {
    let mut expected = replication_factor;
    let mut lists = Vec::with_capacity(assignments.len());
    for assignment in assignments {
        let replicas = check_replicas(image, &assignment.brokers)?;
        let expected = *expected.get_or_insert(replicas.len());
        if replicas.len() != expected {
            return Err(invalid(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not \
                 consistent with previous partitions, which have {expected} replica(s).",
                replicas.len()
            )));
        }
        lists.push(replicas);
    }
    Ok(lists)
}

pub(super) fn check_replicas(image: &Image, brokers: &[i32]) -> Result<Vec<BrokerId>, CommandError> {
    if brokers.is_empty() {
        return Err(invalid(
            "The manual partition assignment includes an empty replica list.",
        ));
    }
    let mut replicas: Vec<BrokerId> = Vec::with_capacity(brokers.len());
    for id in brokers.iter().copied().map(BrokerId) {
        if image.broker(id).is_none() {
            return Err(invalid(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            )));
        }
        if replicas.contains(&id) {
            return Err(invalid(format!(
                "The manual partition assignment includes the broker {id} more than once."
            )));
        }
        replicas.push(id);
    }
    Ok(replicas)
}

/// The first state of a partition. All replicas in service are in sync, and the first of them leads. Demoted
/// brokers are used only where they are needed. Returns `None` if
/// no replica is in service.
///
/// Below the min ISR nothing is committed, so the other replicas lack no committed record and are eligible.
pub(super) fn new_partition(image: &Image, replicas: Vec<BrokerId>, min_isr: i32) -> Option<PartitionState> {
    let active = |id: &BrokerId| {
        image
            .broker(*id)
            .is_some_and(|broker| broker.is_active() && !broker.has_no_directory())
    };
    let (isr, absent): (Vec<BrokerId>, Vec<BrokerId>) = replicas.iter().copied().partition(active);
    let isr = without_demoted(image, &isr, min_isr).unwrap_or(isr);
    let leader = isr.iter().copied().min_by_key(|id| is_demoted(image, *id))?;
    let has_choice = |id: &BrokerId| {
        let broker = image.broker(*id);
        broker.is_some_and(|broker| broker.has_several_directories())
    };
    let directories = match replicas.iter().any(has_choice) {
        true => vec![DirectoryIndex::UNPLACED; replicas.len()],
        false => Vec::new(),
    };
    let mut state = PartitionState {
        replicas,
        adding: Vec::new(),
        removing: Vec::new(),
        directories,
        leader: Some(leader),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        isr,
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        started_empty: Vec::new(),
        recovering: false,
        restoring: false,
        awaits_replicas: false,
        unclean_epoch: None,
        min_isr,
    };
    if state.is_below_min_isr() {
        state.elr = absent;
    }
    Some(state)
}

pub(super) fn invalid(message: impl Into<String>) -> CommandError {
    refuse(ErrorCode::InvalidReplicaAssignment, message)
}

/// The error for a manual assignment without a replica in service.
pub(super) fn none_active(partition: usize) -> CommandError {
    invalid(format!(
        "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
         controlled shutdown."
    ))
}
