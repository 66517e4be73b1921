//! Carries out purges, until no file of the directory has the purged records. Each step can be repeated.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use strom_trash::purges::PurgeScopes;
use strom_types::{TopicId, TopicIdPartition};

use super::{Inner, LogDir};
use crate::compaction::{CompactionControl, CompactionError, erase_deleted};
use crate::error::LogError;
use crate::log::shared::DirShared;
use crate::log::shared::kept_epochs::KEPT_FOLDER;
use crate::partition_dirs::{list_partitions, partition_of};
use crate::segment::offset_of_name;
use crate::trash::destruction::{destroy_dir, destroy_file};
use crate::trash::{PurgeProgress, list_if_exists};

const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Each attempt costs a checkpoint. So the pauses grow while the same purges wait.
pub(super) struct PurgeBackoff {
    /// Their ids and repeats.
    purges: Vec<(u64, u64)>,
    since: Instant,
    next: Instant,
}

impl LogDir {
    /// The logs that may still have purged records: possible last copies that are set aside, and logs that are unopened or
    /// damaged. Reads from the disk.
    pub fn unpurged_logs(&self) -> io::Result<Vec<(TopicId, PathBuf)>> {
        let awaited = self.trash().awaited_logs().into_iter();
        let mut logs = Vec::from_iter(awaited.map(|id| (id.topic_id, self.path().join(id.to_string()))));
        if let Some(scopes) = self.trash().current_purges() {
            logs.extend(
                set_aside_logs(&self.shared)?
                    .into_iter()
                    .filter(|(topic, _)| scopes.covers(*topic)),
            );
        }
        Ok(logs)
    }
}

impl Inner {
    /// Whether the log exists, but is unopened or damaged. Only its recovery shows where it starts.
    fn is_out_of_service(&self, id: TopicIdPartition) -> bool {
        let log = self.logs.read().get(&id).cloned();
        log.is_none_or(|log| log.quarantined().is_some()) && self.on_disk.lock().contains_key(&id)
    }

    pub(super) fn continue_purges(&self, shared: &DirShared) {
        let mut backoff = self.housekeeper.purge_backoff.lock();
        let awaited = shared.trash.awaited_logs();
        if !awaited.iter().all(|id| self.is_out_of_service(*id)) {
            shared.trash.resume_purges();
        }
        let pending = shared.trash.unfinished_purges();
        let purges: Vec<_> = pending
            .iter()
            .map(|purge| (purge.scope.id, purge.repeats))
            .collect();
        let earlier = backoff
            .as_ref()
            .filter(|earlier| shared.config.threads && earlier.purges == purges);
        if pending.is_empty() || earlier.is_some_and(|earlier| Instant::now() < earlier.next) {
            return;
        }
        let since = earlier.map_or_else(Instant::now, |earlier| earlier.since);
        if let Err(error) = (PurgeAttempt { inner: self, shared }).run(pending) {
            tracing::warn!(dir = %shared.path.display(), %error, "cannot complete a purge of the trash; it will be retried");
        }
        let next = Instant::now() + (since.elapsed() / 2).min(PAUSE_MAX);
        *backoff = Some(PurgeBackoff { purges, since, next });
    }
}

struct PurgeAttempt<'a> {
    inner: &'a Inner,
    shared: &'a DirShared,
}

impl CompactionControl for PurgeAttempt<'_> {
    /// Evictions must not wait for a long rewrite.
    fn proceed(&self, _: u64) -> bool {
        self.inner.maintain_trash(self.shared);
        true
    }

    fn may_drop_tombstones(&self) -> bool {
        false
    }
}

impl PurgeAttempt<'_> {
    fn run(&self, mut purges: Vec<PurgeProgress>) -> Result<(), LogError> {
        let (shared, trash) = (self.shared, &self.shared.trash);
        let failed = |error| LogError::io("purge", &shared.path, error);
        let stored = purges
            .iter()
            .try_for_each(|purge| trash.store_purge(&purge.scope, false));
        let scopes = PurgeScopes::new(purges.iter().map(|purge| purge.scope));
        trash.remove_purged(&scopes).and(stored).map_err(failed)?;
        let mark = shared.wal.erasure_mark();
        self.checkpoint()?;
        let ids = Vec::from_iter(self.inner.on_disk.lock().keys().copied());
        let covered = ids.into_iter().filter(|id| scopes.covers(id.topic_id));
        let (skipped, open): (Vec<_>, Vec<_>) = covered.partition(|id| self.inner.is_out_of_service(*id));
        let waiting = self.erase_from_logs(open, &scopes);
        purges.retain(|purge| !waiting.contains(&purge.scope.id));
        let scopes = PurgeScopes::new(purges.iter().map(|purge| purge.scope));
        self.remove_set_aside(&scopes).map_err(failed)?;
        let without_room = trash
            .erase_from_later_entries(&scopes, shared.disk_reserve())
            .map_err(failed)?;
        purges.retain(|purge| !without_room.iter().any(|id| purge.scope.covers(id.topic_id)));
        if purges.is_empty() || !shared.wal.erase(mark).map_err(|error| shared.fail_with(error))? {
            return Ok(());
        }
        shared.sync_all()?;
        trash.finish_purges(&purges, &skipped).map_err(failed)
    }

    /// Releases the write-ahead log, and removes the segments below the log starts.
    fn checkpoint(&self) -> Result<(), LogError> {
        self.inner.checkpoint_stale.store(true, Ordering::Relaxed);
        self.inner.checkpoint(self.shared, false).map(drop)
    }

    /// Returns the ids of the purges that need another attempt.
    fn erase_from_logs(&self, mut ids: Vec<TopicIdPartition>, scopes: &PurgeScopes) -> HashSet<u64> {
        let mut without_room = Vec::new();
        // The log of a deleted topic is about to be removed, or set aside.
        ids.retain(|id| {
            self.shared.is_closing()
                || scopes.is_final_for(id.topic_id)
                || !self.erase_from_log(*id).unwrap_or_else(|error| {
                    tracing::warn!(partition = %id, %error, "cannot erase purged records; it will be retried");
                    if matches!(&error, CompactionError::Log(cause) if cause.is_disk_full()) {
                        without_room.push(*id);
                    }
                    false
                })
        });
        self.shared.trash.set_logs_without_room(without_room);
        ids.iter()
            .flat_map(|id| scopes.covering(id.topic_id))
            .map(|scope| scope.id)
            .collect()
    }

    fn erase_from_log(&self, id: TopicIdPartition) -> Result<bool, CompactionError> {
        let Some(log) = self.inner.logs.read().get(&id).cloned() else {
            return Ok(false);
        };
        self.inner.flusher.close_idle_files();
        let is_done = erase_deleted(&log, self)?;
        // Removed segments are renamed under this lock.
        drop(log.lock_io());
        self.remove_deleted_files(log.path())
            .map_err(|error| LogError::io("purge", log.path(), error))?;
        Ok(is_done)
    }

    fn remove_deleted_files(&self, log: &Path) -> io::Result<()> {
        let storage = &*self.shared.storage;
        let mut files = list_if_exists(storage, log)?;
        files.retain(|file| {
            ["log.deleted", "skipped"]
                .iter()
                .any(|suffix| offset_of_name(&file.name, suffix).is_some())
        });
        files
            .iter()
            .try_for_each(|file| destroy_file(storage, &log.join(&file.name)))
    }

    /// Possible last copies are removed only if their topic is deleted.
    fn remove_set_aside(&self, scopes: &PurgeScopes) -> io::Result<()> {
        let storage = &*self.shared.storage;
        let mut logs = set_aside_logs(self.shared)?;
        logs.retain(|(topic, _)| scopes.is_final_for(*topic));
        let contents = list_partitions(storage, &self.shared.path).map_err(io::Error::other)?;
        logs.iter()
            .map(|(_, path)| path)
            .chain(&contents.trash)
            .try_for_each(|path| destroy_dir(storage, path))
    }
}

/// Stray, damaged and kept logs.
fn set_aside_logs(shared: &DirShared) -> io::Result<Vec<(TopicId, PathBuf)>> {
    let (storage, kept) = (&*shared.storage, shared.path.join(KEPT_FOLDER));
    let contents = list_partitions(storage, &shared.path).map_err(io::Error::other)?;
    let mut paths = [contents.strays, contents.damaged].concat();
    paths.extend(
        list_if_exists(storage, &kept)?
            .iter()
            .filter(|log| log.is_dir)
            .map(|log| kept.join(&log.name)),
    );
    Ok(paths
        .into_iter()
        .filter_map(|path| Some((topic_of(&path)?, path)))
        .collect())
}

/// The folder of dropped records begins with the topic's name, which may look like an id. Its id comes last.
fn topic_of(path: &Path) -> Option<TopicId> {
    let mut fields = path.file_name()?.to_str()?.rsplit('.');
    let dropped = fields.find_map(|field| field.parse().ok().map(TopicId));
    dropped.or_else(|| partition_of(path).map(|id| id.topic_id))
}
