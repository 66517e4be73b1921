//! Logs whose directories were removed while the broker was stopped. They are replaced like damaged logs, unless there
//! is no other replica to copy.

use strom_log::LogDir;
use strom_metadata::{Image, PartitionState};
use strom_types::{LeaderEpoch, TopicIdPartition};
use tracing::warn;

use super::Partitions;

impl Partitions {
    /// The missing log of a partition's only replica begins empty after an unclean election. Until then, nothing changes on
    /// the disk, so its directory can be put back. Returns whether the replica has to wait. Call this before its log is opened.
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
        let damaged = self.context.damaged_logs();
        // Metadata from before this process's registration may lack replicas that were added since.
        let is_current = self.broker_epoch.is_registered_by(image.index);
        let is_elected = is_current && state.recovering && state.leader.is_some();
        // The reports end before the election, because a late one would undo it.
        if state.may_lead(self.config.broker_id) && !is_elected {
            damaged.add(key, LeaderEpoch::NONE);
        } else {
            damaged.forget(key);
        }
        if is_elected {
            warn!(partition = %key, "a missing log begins empty after an unclean election");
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
