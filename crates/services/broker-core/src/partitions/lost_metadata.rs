//! Handles lost metadata after `strom controller recover` on a disk without the last entries. Topics, reassignments
//! and ISR changes may be missing that this broker has applied. It keeps the data that only it has.

use std::time::Duration;

use strom_grpc_client::MetadataChange;
use strom_metadata::Image;
use strom_replication::Event;
use strom_types::TopicIdPartition;
use tracing::{error, warn};

use super::Partitions;

impl Partitions {
    /// Keeps the logs of `gone` replicas, since their topics or assignments may be among the lost metadata. They are
    /// not deleted as stray logs after a restart either.
    pub(super) fn keep_lost_logs(&self, image: &Image, gone: &[TopicIdPartition]) {
        error!(
            logs = gone.len(),
            "the controllers have lost metadata; logs that no longer belong to a partition are kept"
        );
        self.dirs.keep_strays();
        let mut unopened = self.unopened.lock();
        unopened.retain(|key| self.assigned(image, *key).is_some());
    }

    /// Sets the logs of replicas aside that were taken from this broker. The end of their move may be among the lost
    /// metadata, so that a cancellation removes the only copy.
    pub(super) fn keep_moved_logs(&self, keys: &[TopicIdPartition]) {
        // A directory that was added later would delete them.
        self.dirs.keep_strays();
        for dir in self.dirs.online() {
            let here: Vec<_> = keys.iter().copied().filter(|key| dir.holds(*key)).collect();
            if !here.is_empty()
                && let Err(error) = dir.set_aside(&here, Duration::ZERO)
            {
                error!(%error, logs = here.len(), "cannot set logs aside; they are kept");
            }
        }
    }

    /// Takes replicas out of service that the recovered metadata wrongly lists as in sync. They are reported as
    /// damaged, so another replica leads and these are fetched again.
    pub(super) fn stop_overrated_replicas(&self, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        for key in delta.overrated_replicas(image, self.config.broker_id) {
            let Some(state) = image.partition(key) else {
                continue;
            };
            warn!(partition = %key, "the recovered metadata lists a replica as in sync that was not; it stays out of service");
            self.context.damaged_logs().add(key, state.leader_epoch);
            if let Some(partition) = self.get(key) {
                partition.step(Event::LogFailed);
            }
        }
    }
}
