//! A topic in the image.

use std::sync::Arc;

use imbl::OrdMap;
use strom_types::TopicId;

use super::partition::PartitionState;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicImage {
    pub id: TopicId,
    pub name: Arc<str>,
    /// An internal topic such as `__consumer_offsets`. Clients must not write to it.
    pub internal: bool,
    /// The topic has or had `remote.storage.enable=true`. So there may be objects in the object store, which must be
    /// deleted with the topic.
    pub may_have_remote_data: bool,
    /// Numbered from 0 without gaps.
    pub partitions: OrdMap<i32, Arc<PartitionState>>,
}

impl TopicImage {
    /// Whether any partition is still being restored from a backup, or has its records on too few replicas.
    pub fn is_restoring(&self) -> bool {
        self.partitions
            .values()
            .any(|state| state.restoring || state.awaits_replicas)
    }

    /// The lowest minimum ISR of a partition that does not enforce `configured`. Until the cluster votes on its
    /// settings, partitions keep the value that the controller's file had at their creation.
    pub fn other_min_isr(&self, configured: i32) -> Option<i32> {
        let enforced = self.partitions.values().filter_map(|state| {
            let replicas = i32::try_from(state.settled_replicas().count()).unwrap_or(i32::MAX);
            Some(state.min_isr_in_force()).filter(|min_isr| *min_isr != configured.min(replicas.max(1)))
        });
        enforced.min()
    }

    /// The partitions without a leader. Those that are being restored do not count, since clients have never written to
    /// them.
    pub fn offline_partitions(&self) -> impl Iterator<Item = i32> + '_ {
        self.partitions
            .iter()
            .filter(|(_, state)| state.leader.is_none() && !state.restoring)
            .map(|(partition, _)| *partition)
    }
}
