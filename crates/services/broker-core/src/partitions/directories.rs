//! Finds the log directory of each replica, and handles failed directories.

use std::path::Path;
use std::sync::Arc;

use strom_log::{Log, LogDir, LogError};
use strom_metadata::{Image, PartitionState};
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

    /// Like [`home`](Self::home), for a replica that is about to be opened. After a move, one wrong file can point to the
    /// old log. So a log that another directory continues is set aside first.
    pub(super) fn checked_home(
        &self,
        image: &Image,
        key: TopicIdPartition,
        state: &PartitionState,
    ) -> Option<&Arc<LogDir>> {
        let (home, assigned) = (self.home(key, state)?, self.assigned_dir(state)?);
        let open = |dir: &LogDir| {
            let topic = image.topic(key.topic_id).map_or("", |topic| &*topic.name);
            let config = self.topic_config(image, key.topic_id);
            dir.log(key, topic, self.log_config(image, &config))
        };
        let is_partial = state.started_empty.contains(&self.config.broker_id);
        if !is_partial && is_continued(key, home, assigned, self.dirs.online(), open) {
            warn!(partition = %key, path = %home.path().display(), "a log is outdated, since another log directory continues it");
            home.set_aside(&[key], self.stray_delay(image))
                .inspect_err(|error| warn!(partition = %key, %error, "cannot set an outdated log aside"))
                .ok()?;
            return self.home(key, state);
        }
        Some(home)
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

/// Whether one of `dirs` has the log in `home` with later records. A copy counts once the metadata assigns its directory.
fn is_continued<'a>(
    key: TopicIdPartition,
    home: &LogDir,
    assigned: &LogDir,
    mut dirs: impl Iterator<Item = &'a Arc<LogDir>>,
    open: impl Fn(&LogDir) -> Result<Arc<Log>, LogError>,
) -> bool {
    let is_intact = |dir: &LogDir| dir.holds(key) && !dir.damaged().is_marked(key);
    let continues = |other: &LogDir| -> Result<bool, LogError> {
        let (old, new) = (open(home)?, open(other)?);
        let (epoch, end) = (old.latest_epoch(), old.log_end_offset());
        // Offsets alone prove nothing, because a truncation lets other records reuse them.
        let shared = new.end_offset_for_epoch(epoch)?;
        Ok(old.quarantined().is_none()
            && new.log_start_offset() >= old.log_start_offset()
            && shared.is_some_and(|(found, until)| found == epoch && until >= end))
    };
    dirs.any(|other| {
        other.index() != home.index()
            && (other.index() == assigned.index()
                || home.index() == assigned.index() && other.future_source(key).is_none())
            && is_intact(other)
            && is_intact(home)
            && home.future_source(key).is_none()
            && home.has_flushed(key)
            && other.flushed_end(key) > home.flushed_end(key)
            && continues(other).unwrap_or(false)
    })
}

#[cfg(test)]
mod tests;
