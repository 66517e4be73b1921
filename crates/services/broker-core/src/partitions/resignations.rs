//! Ends leaderships before the replicas apply the metadata that ends them.

use strom_metadata::LeaderChange;
use strom_replication::Event;

use super::Partitions;
use crate::partition::Partition;

impl Partitions {
    /// From now on, this broker does not answer as that leader, even if older metadata still creates the replica.
    pub fn resign(&self, &LeaderChange { key, epoch, .. }: &LeaderChange) {
        self.resigned.lock().insert(key, epoch);
        if let Some(partition) = self.get(key) {
            partition.step(Event::Deposed { epoch });
        }
    }

    /// Call this when a new replica is hosted, before it gets its metadata.
    pub(super) fn repeat_resignation(&self, partition: &Partition) {
        let resigned = self.resigned.lock().get(&partition.key()).copied();
        if let Some(epoch) = resigned {
            partition.step(Event::Deposed { epoch });
        }
    }

    pub(super) fn forget_resignations(&self, applied: &[LeaderChange]) {
        let mut resigned = self.resigned.lock();
        for LeaderChange { key, epoch, .. } in applied {
            if resigned.get(key) == Some(epoch) {
                resigned.remove(key);
            }
        }
    }
}
