//! Finds the log directory of each replica, and handles failed directories.

use std::path::Path;
use std::sync::Arc;

use strom_log::LogDir;
use strom_metadata::PartitionState;
use strom_replication::Event;
use strom_types::TopicIdPartition;
use tracing::warn;

use super::Partitions;

impl Partitions {
    /// The directory that this broker's replica is assigned to, if it is in service.
    pub(super) fn assigned_dir(&self, state: &PartitionState) -> Option<&Arc<LogDir>> {
        let dir = self.dirs.by_index(state.directory_of(self.config.broker_id))?;
        dir.failure().is_none().then_some(dir)
    }

    /// The directory that has the replica's log. `None` while it is offline, since another directory would begin an
    /// empty log.
    pub(super) fn home(&self, key: TopicIdPartition, state: &PartitionState) -> Option<&Arc<LogDir>> {
        let dir = self.assigned_dir(state)?;
        // Without an id, the log comes from a backup.
        let Some(source) = dir.future_source(key).filter(|source| !source.is_nil()) else {
            // An operator may have moved the log, or lost metadata may have assigned it to another directory.
            let is_elsewhere = |other: &&Arc<LogDir>| {
                // If both directories have written the log, the other one has only what a move has left behind.
                let is_partial =
                    other.future_source(key).is_some() || dir.has_flushed(key) && other.has_flushed(key);
                !dir.holds(key) && other.holds(key) && !is_partial
            };
            return self.dirs.online().find(is_elsewhere).or(Some(dir));
        };
        // The log was being copied to this directory when the broker stopped.
        match self.dirs.online().find(|other| other.directory_id() == source) {
            Some(source) if source.holds(key) || source.is_missing(key) => Some(source),
            // A log is deleted only after its copy has replaced it, so the list of copies is outdated.
            Some(_) => {
                let ended = dir.end_future(key);
                ended
                    .inspect_err(|error| warn!(partition = %key, %error, "cannot finish the move of a log"))
                    .ok()?;
                Some(dir)
            }
            None => {
                warn!(partition = %key, "the log directory of a replica is offline, and its copy in another directory is incomplete");
                self.context.damaged_logs().add(key, state.leader_epoch);
                None
            }
        }
    }

    /// Takes the replicas in a failed directory out of service, and triggers a heartbeat that reports the directory.
    pub(crate) fn directory_failed(&self, dir: &Path) {
        self.context.damaged_logs().report_now();
        let mut hosted = self.all();
        hosted.retain(|partition| partition.log().data_dir() == dir);
        // Partitions that are locked come last, since the thread that holds the lock may hang on the disk.
        hosted.retain(|partition| !partition.try_step(Event::LogFailed));
        hosted
            .iter()
            .for_each(|partition| partition.step(Event::LogFailed));
    }
}

#[cfg(test)]
mod tests;
