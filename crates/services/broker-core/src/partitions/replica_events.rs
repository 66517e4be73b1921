//! Converts metadata to the events of the replicas' state machines. The simulator uses the same functions.

use strom_metadata::{Image, PartitionState};
use strom_replication::{BrokerState, Event, RecoveryState};
use strom_types::{BrokerEpoch, BrokerId};

/// The event that passes a partition's state to its replica, with the brokers that have replicas.
pub fn metadata_applied(
    image: &Image,
    state: &PartitionState,
    is_compacted: bool,
    keeps_strays: bool,
) -> Event {
    let recovery_state = match state.recovering {
        true => RecoveryState::Recovering,
        false => RecoveryState::Recovered,
    };
    let partition = strom_replication::PartitionState {
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        elr: state.elr.clone(),
        started_empty: state.started_empty.clone(),
        recovery_state,
        unclean_epoch: state.unclean_epoch,
        min_isr: usize::try_from(state.min_isr_in_force()).unwrap_or(1).max(1),
        is_compacted,
        may_be_only_copy: keeps_strays,
    };
    let brokers = state.replicas.iter().map(|id| broker_state(image, *id)).collect();
    Event::MetadataApplied { partition, brokers }
}

/// An unregistered broker counts as fenced.
pub fn broker_state(image: &Image, id: BrokerId) -> BrokerState {
    match image.broker(id) {
        Some(broker) => BrokerState {
            id,
            epoch: broker.epoch,
            fenced: broker.fenced,
            shutting_down: broker.in_controlled_shutdown,
            demoted: broker.demoted,
        },
        None => BrokerState {
            id,
            epoch: BrokerEpoch::NONE,
            fenced: true,
            shutting_down: false,
            demoted: false,
        },
    }
}
