//! Logs whose directories were removed while the broker was stopped. They are replaced like damaged logs, unless there
//! is no other replica to copy.

use strom_log::LogDir;
use strom_metadata::{Image, PartitionState};
use strom_types::TopicIdPartition;
use tracing::{error, warn};

use super::Partitions;

impl Partitions {
    /// Lets the missing log of a partition's only replica begin empty, as in Kafka. Returns whether the replica has to
    /// wait for that. Call this before its log is opened.
    pub(super) fn awaits_empty_start(
        &self,
        image: &Image,
        key: TopicIdPartition,
        state: &PartitionState,
        dir: &LogDir,
    ) -> bool {
        if state.replicas.len() > 1 || !dir.is_missing(key) {
            return false;
        }
        // Metadata from before this process's registration may lack replicas that were added since.
        if self.broker_epoch.is_registered_by(image.index) {
            error!(partition = %key, "the directory of a partition's only replica is missing; its log begins empty");
            match dir.delete_logs(&[key]) {
                Ok(()) => return false,
                Err(error) => {
                    warn!(partition = %key, %error, "cannot forget a missing log; its replica waits");
                }
            }
        }
        self.unopened.lock().insert(key);
        true
    }
}
