//! Whether replicas may lead, by the state of their brokers and log directories.

use strom_types::{BrokerId, DirectoryIndex};

use crate::image::{BrokerImage, Image, PartitionState};
use crate::partition_change::{ChangedPartition, PartitionChange, before_election, change_partition};

/// Whether a replica may lead or enter the ISR: its broker is in service and its directory online.
pub(crate) fn replica_is_live(image: &Image, state: &PartitionState, id: BrokerId) -> bool {
    image
        .broker(id)
        .is_some_and(|broker| broker.is_active() && replica_is_online(broker, state))
}

/// Whether the directory of the broker's replica is online.
pub fn replica_is_online(broker: &BrokerImage, state: &PartitionState) -> bool {
    directory_is_online(broker, state.directory_of(broker.id))
}

pub(crate) fn directory_is_online(broker: &BrokerImage, index: DirectoryIndex) -> bool {
    let directory = broker.directory(index);
    directory.map_or(broker.directories.is_empty(), |dir| dir.online)
}

/// The broker that fills the log of a partition from a backup: its first replica in service.
pub fn restoring_broker(image: &Image, state: &PartitionState) -> Option<BrokerId> {
    let mut replicas = state.replicas.iter().copied();
    let first = replicas.find(|id| replica_is_live(image, state, *id));
    first.filter(|_| state.restoring)
}

/// Whether the replica's broker and log directory have free space.
fn replica_has_room(broker: &BrokerImage, state: &PartitionState) -> bool {
    let directory = broker.directory(state.directory_of(broker.id));
    !broker.disk_full && directory.is_none_or(|dir| !dir.full)
}

/// Changes a partition and elects a leader by the state of the brokers in the image. Returns `None` if nothing changes.
pub(crate) fn change_among_brokers(
    image: &Image,
    old: &PartitionState,
    change: &PartitionChange,
) -> Option<ChangedPartition> {
    let live = |id: BrokerId| replica_is_live(image, old, id);
    let has_room = |id: BrokerId| {
        live(id)
            && image
                .broker(id)
                .is_some_and(|broker| replica_has_room(broker, old))
    };
    // A broker with a full disk leads only if no other in-sync replica can. Reads are still possible then.
    let reassigned =
        (old.is_reassigning() || change.assignment.is_some()).then(|| before_election(old, change));
    let isr = reassigned
        .as_ref()
        .map_or(change.isr.as_ref().unwrap_or(&old.isr), |state| &state.isr);
    let pick_by_room = isr.iter().any(|id| !change.unclean.contains(id) && has_room(*id));
    let may_lead = |id: BrokerId| if pick_by_room { has_room(id) } else { live(id) };
    change_partition(old, change, may_lead)
}
