//! Keeps track of partitions that are being reassigned, for Kafka's metrics.

use std::collections::HashMap;
use std::sync::Arc;

use strom_grpc_client::MetadataChange;
use strom_locks::RwLock;
use strom_metadata::PartitionState;
use strom_types::{BrokerId, TopicIdPartition};

use super::Partitions;

/// The states of the partitions that are being reassigned. Usually empty.
#[derive(Default)]
pub(super) struct Reassignments(RwLock<HashMap<TopicIdPartition, Arc<PartitionState>>>);

impl Partitions {
    pub(super) fn track_reassignments(&self, change: &MetadataChange) {
        let MetadataChange { image, delta } = change;
        let id = self.config.broker_id;
        let mut moving = self.reassignments.0.write();
        for key in &delta.partitions {
            let state = image.partition(*key);
            match state.filter(|state| state.is_reassigning() && state.replicas.contains(&id)) {
                Some(state) => drop(moving.insert(*key, state.clone())),
                None => drop(moving.remove(key)),
            }
        }
        if !delta.removed_topics.is_empty() {
            moving.retain(|key, _| image.partition(*key).is_some());
        }
        let led = moving.values().filter(|state| state.leader == Some(id)).count();
        self.context.metrics().reassigning_partitions(led);
    }

    /// Whether a reassignment is adding the broker's replica.
    pub(crate) fn is_being_added(&self, key: TopicIdPartition, id: BrokerId) -> bool {
        let moving = self.reassignments.0.read();
        moving.get(&key).is_some_and(|state| state.adding.contains(&id))
    }
}
