//! Whether replicas may lead, by the state of their brokers and log directories.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use strom_types::{BrokerId, DirectoryIndex, TopicIdPartition};

use crate::image::{BrokerImage, Image, PartitionState};
use crate::partition_change::{ChangedPartition, PartitionChange, before_election, change_partition};

/// Whether a replica may lead or enter the ISR: its broker is in service and its directory online.
pub(crate) fn replica_is_live(image: &Image, state: &PartitionState, id: BrokerId) -> bool {
    image
        .broker(id)
        .is_some_and(|broker| broker.is_active() && replica_is_online(broker, state))
}

/// The same, and its broker is not demoted.
pub(crate) fn replica_is_healthy(image: &Image, state: &PartitionState, id: BrokerId) -> bool {
    replica_is_live(image, state, id) && !is_demoted(image, id)
}

pub(crate) fn is_demoted(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.demoted)
}

/// The ISR without demoted brokers. `None` if it has none, or would be too small without them.
pub(crate) fn without_demoted(image: &Image, isr: &[BrokerId], min_isr: i32) -> Option<Vec<BrokerId>> {
    let others = || isr.iter().copied().filter(|id| !is_demoted(image, *id));
    let enough = usize::try_from(min_isr).unwrap_or(1).max(1);
    (enough..isr.len())
        .contains(&others().count())
        .then(|| others().collect())
}

/// Whether the directory of the broker's replica is online.
pub fn replica_is_online(broker: &BrokerImage, state: &PartitionState) -> bool {
    directory_is_online(broker, state.directory_of(broker.id))
}

pub(crate) fn directory_is_online(broker: &BrokerImage, index: DirectoryIndex) -> bool {
    let directory = broker.directory(index);
    directory.map_or(broker.directories.is_empty(), |dir| dir.online)
}

/// Whether a replica is in service and can read the records to restore. Only one broker has those from the trash.
pub(crate) fn can_restore(
    image: &Image,
    key: TopicIdPartition,
    state: &PartitionState,
    id: BrokerId,
) -> bool {
    let restore = image.topic_restore(key.topic_id);
    let source = restore.and_then(|restore| restore.trash.as_ref()?.sources.get(&key.partition));
    source.is_none_or(|source| source.broker_id == id.get()) && replica_is_live(image, state, id)
}

/// The broker that fills the log of a partition from a backup or the trash: its first replica that can.
pub fn restoring_broker(image: &Image, key: TopicIdPartition) -> Option<BrokerId> {
    let state = image.partition(key)?;
    let mut replicas = state.replicas.iter().copied();
    let first = replicas.find(|id| can_restore(image, key, state, *id));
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
    let reassigned = (old.is_reassigning() || change.assignment.is_some() || change.min_isr.is_some())
        .then(|| before_election(old, change));
    let (state, isr) = match &reassigned {
        Some(state) => (state, &state.isr),
        None => (old, change.isr.as_ref().unwrap_or(&old.isr)),
    };
    let live = |id: BrokerId| replica_is_live(image, old, id);
    let healthy = |id: BrokerId| replica_is_healthy(image, old, id);
    let has_room = |id: BrokerId| {
        live(id)
            && image
                .broker(id)
                .is_some_and(|broker| replica_has_room(broker, old))
    };
    // A broker that is demoted or has a full disk leads only if no other in-sync replica can.
    let preferences: [&dyn Fn(BrokerId) -> bool; 4] =
        [&|id| healthy(id) && has_room(id), &healthy, &has_room, &live];
    let has_one = |ids: &[BrokerId], fits: &dyn Fn(BrokerId) -> bool| {
        ids.iter().any(|id| !change.unclean.contains(id) && fits(*id))
    };
    let may_lead = match preferences.into_iter().find(|fits| has_one(isr, fits)) {
        Some(fits) => fits,
        None if has_one(&state.elr, &healthy) => &healthy,
        None => &live,
    };
    let smaller = without_demoted(image, isr, state.min_isr_in_force());
    match smaller.filter(|isr| isr.iter().all(|id| live(*id) && !change.unclean.contains(id))) {
        None => change_partition(old, change, may_lead),
        isr => change_partition(
            old,
            &PartitionChange {
                isr,
                ..change.clone()
            },
            may_lead,
        ),
    }
}

/// The brokers whose high watermarks stand still for a restore point.
///
/// A former leader can commit only records that its successor had when it began to lead. So fenced brokers are left out, and
/// demoted ones that lead nothing, which may not answer in time.
pub(crate) fn brokers_to_hold(image: &Image) -> Vec<BrokerId> {
    let leaders =
        LazyCell::new(|| BTreeSet::from_iter(image.partitions().filter_map(|(_, state)| state.leader)));
    let held = image
        .live_brokers()
        .filter(|broker| !broker.demoted || leaders.contains(&broker.id));
    held.map(|broker| broker.id).collect()
}
