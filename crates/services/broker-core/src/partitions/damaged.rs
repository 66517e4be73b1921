//! Replaces damaged replicas. They are reported to the controllers until the cluster no longer relies on them, and
//! are then fetched again from the leader.

use std::time::Duration;

use strom_metadata::{Image, PartitionState};
use strom_replication::{Event, Removal};
use strom_types::TopicIdPartition;
use tracing::{error, warn};

use super::Partitions;

impl Partitions {
    /// Replaces damaged replicas where the metadata allows it. `image` is the metadata that the replicas have
    /// applied. No newer one may be applied during the call.
    pub fn replace_damaged(&self, image: &Image) {
        for (key, last_epoch) in self.context.damaged_logs().all() {
            let state = image.partition(key);
            let ours = state.filter(|state| state.replicas.contains(&self.config.broker_id));
            match ours {
                None => self.context.damaged_logs().forget(key),
                // Otherwise an operator has to decide.
                Some(state) if state.may_restart_empty(self.config.broker_id, last_epoch) => {
                    self.restart_empty(image, key, state);
                }
                Some(_) => {}
            }
        }
    }

    fn restart_empty(&self, image: &Image, key: TopicIdPartition, state: &PartitionState) {
        let config = self.topic_config(image, key.topic_id);
        let delay = Duration::from_millis(u64::try_from(config.file_delete_delay_ms).unwrap_or(0));
        let Some(dir) = self.assigned_dir(state) else {
            return;
        };
        if let Some(partition) = self.get(key) {
            partition.step(Event::Removed(Removal::Unassigned));
        }
        if let Err(error) = dir.set_aside(&[key], delay) {
            error!(partition = %key, %error, "cannot set a damaged log aside; its replica stays out of service");
            return;
        }
        self.hosted.write().remove(&key);
        self.context.damaged_logs().forget(key);
        warn!(partition = %key, leader = ?state.leader, "a replica with a damaged log is fetched again from the leader");
        self.assign(image, key, state, &config);
    }
}
