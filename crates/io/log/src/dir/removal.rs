//! Removes whole logs: at once, or after a delay in which an operator can restore them.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strom_types::TopicIdPartition;
use uuid::Uuid;

use super::{LogDir, SetAsideLog};
use crate::error::LogError;
use crate::log::shared::kept_epochs::{KEPT_FOLDER, UNKNOWN_EPOCH};
use crate::partition_dirs::{self, STRAY_SUFFIX, TRASH_SUFFIX};

/// The directories that were renamed, and whether all could be.
type MoveOutcome = (Vec<PathBuf>, Result<(), LogError>);

impl LogDir {
    /// Deletes partitions without the trash. When this returns, their names are free. Their disk space is freed in the
    /// background. Partitions without a log are ignored.
    pub fn delete_logs(&self, ids: &[TopicIdPartition]) -> Result<(), LogError> {
        let trash = |id: &TopicIdPartition| {
            let n = self.inner.trash_names.fetch_add(1, Ordering::Relaxed);
            let unique = format!("{id}.{:x}-{n}{TRASH_SUFFIX}", std::process::id());
            (*id, self.shared.path.join(unique))
        };
        let moves: Vec<_> = ids.iter().map(trash).collect();
        let (moved, outcome) = self.move_out(&moves)?;
        moved
            .into_iter()
            .for_each(|path| self.inner.housekeeper.destroy(path));
        outcome
    }

    /// Sets aside logs that are no longer assigned to this broker, as Kafka does with strays. Renames them and deletes
    /// them after `delay`, together with those that earlier processes set aside. If a partition with such an id is
    /// created again, its log begins empty, even after a crash. Nothing is deleted while the directory [keeps
    /// strays](Self::keeps_strays).
    pub fn set_aside(&self, ids: &[TopicIdPartition], delay: Duration) -> Result<(), LogError> {
        let keeps = self.keeps_strays();
        let mut moves = Vec::new();
        for id in ids {
            let topic = partition_dirs::read_topic(&*self.shared.storage, &self.shared.path, *id);
            let unique = format!("{id}.{}{STRAY_SUFFIX}", Uuid::new_v4().simple());
            let aside = self.shared.path.join(unique);
            let what = if keeps {
                "moved a stray log aside"
            } else {
                "moved a stray log aside; it will be deleted"
            };
            tracing::warn!(
                partition = %id, topic = topic.as_deref().unwrap_or("unknown"), path = %aside.display(),
                delay_ms = delay.as_millis(), "{what}"
            );
            moves.push((*id, aside));
        }
        let (moved, outcome) = self.move_aside(&moves)?;
        if !keeps {
            self.inner.housekeeper.delete_strays_after(delay, moved);
        }
        outcome
    }

    /// While this is set, stray logs are still set aside, but none is deleted.
    pub fn pause_stray_deletion(&self, is_paused: bool) {
        self.inner.housekeeper.pause_strays(is_paused);
    }

    /// Until the next call, deletes no stray logs of these partitions that are already set aside.
    pub fn hold_strays(&self, is_held: impl Fn(TopicIdPartition) -> bool) {
        self.inner
            .housekeeper
            .hold_strays(|path| partition_dirs::partition_of(path).is_some_and(&is_held));
    }

    /// Moves these logs, and the strays that are set aside, into a folder where they stay. Then the directory no longer
    /// [keeps strays](Self::keeps_strays). A failed directory does all this after the next start.
    pub fn archive_strays(&self, ids: &[TopicIdPartition], damaged: &[SetAsideLog]) -> Result<(), LogError> {
        if self.failure().is_some() {
            self.meta.lock().keep_strays = false;
            return Ok(());
        }
        self.keep_strays()?;
        self.set_aside(ids, Duration::ZERO)?;
        let (storage, folder) = (&*self.shared.storage, self.path().join(KEPT_FOLDER));
        let contents = partition_dirs::list_partitions(storage, self.path())?;
        let mut paths = contents.damaged;
        paths.retain(|path| damaged.iter().any(|log| log.path == *path));
        paths.extend(contents.strays);
        if !paths.is_empty() {
            let archive = || {
                storage.create_dir(&folder)?;
                storage.sync_dir(self.path())?;
                for path in &paths {
                    storage.rename(path, &folder.join(path.file_name().unwrap_or_default()))?;
                }
                storage.sync_dir(&folder)?;
                storage.sync_dir(self.path())
            };
            archive().map_err(|error| LogError::io("move logs to", &folder, error))?;
            tracing::warn!(
                path = %folder.display(), logs = paths.len(),
                "moved the logs that were kept after a loss of metadata; delete this folder if no topic lacks records"
            );
        }
        // The logs have been opened by now, so their epochs are known.
        let meta = self.meta.lock();
        self.shared.kept_epochs.store(storage, self.path())?;
        drop(meta);
        self.change_meta(|meta| meta.keep_strays = false)
    }

    /// Like [`move_out`](Self::move_out), for logs that may be read again. They get all their records first, and the
    /// renames are durable.
    pub(super) fn move_aside(&self, moves: &[(TopicIdPartition, PathBuf)]) -> Result<MoveOutcome, LogError> {
        for log in moves.iter().filter_map(|(id, _)| self.get(*id)) {
            if let Err(error) = log.write_wal_backlog(&log.lock_io()) {
                tracing::warn!(partition = %log.id(), %error, "cannot write the end of a log that is set aside");
            }
        }
        moves.iter().for_each(|(id, _)| self.mark_log_start(*id));
        let (moved, outcome) = self.move_out(moves)?;
        let stored = match moved.is_empty() {
            true => Ok(()),
            false => self.inner.remove_from_checkpoint(&self.shared),
        };
        Ok((moved, stored.and(outcome)))
    }

    /// Whether the controllers have lost metadata, so that a log without a partition may be the only copy of its
    /// records. [`archive_strays`](Self::archive_strays) ends this state.
    pub fn keeps_strays(&self) -> bool {
        self.meta.lock().keep_strays
    }

    /// From now on, deletes no strays.
    pub(crate) fn keep_strays(&self) -> Result<(), LogError> {
        let mut meta = self.meta.lock();
        if std::mem::replace(&mut meta.keep_strays, true) {
            return Ok(());
        }
        let kept = self.keep_records();
        meta.write(&*self.shared.storage, &self.shared.path).and(kept)
    }

    /// Makes truncations save the records that the logs have now. The caller holds the lock of `meta`.
    pub(super) fn keep_records(&self) -> Result<(), LogError> {
        for id in self.partition_ids() {
            let log = self.get(id).filter(|log| log.quarantined().is_none());
            self.shared
                .kept_epochs
                .set(id, log.map_or(UNKNOWN_EPOCH, |log| log.latest_epoch()));
        }
        self.shared.kept_epochs.store(&*self.shared.storage, self.path())
    }

    /// The folder with the records that were kept after a loss of metadata, unless it is empty. Reads from the disk.
    pub fn kept_logs(&self) -> Option<PathBuf> {
        let folder = self.path().join(KEPT_FOLDER);
        let entries = self.shared.storage.list(&folder).ok()?;
        (!entries.is_empty()).then_some(folder)
    }

    /// Closes logs and renames their directories. Returns the new paths, and the first error of a rename. A log that
    /// could not be renamed stays in the directory, closed. One entry in the write-ahead log covers all logs, and is
    /// written without holding any log's lock.
    pub(super) fn move_out(&self, moves: &[(TopicIdPartition, PathBuf)]) -> Result<MoveOutcome, LogError> {
        let (mut renames, mut forgotten) = (Vec::new(), Vec::new());
        let mut had_marks = false;
        for (id, to) in moves {
            let log = self.inner.logs.write().remove(id);
            let known = self.inner.on_disk.lock().remove(id);
            if self.inner.checkpoint.lock().logs.remove(id).is_some() {
                self.inner.removed.lock().insert(*id);
            }
            let ended = log.map(|log| log.mark_deleted());
            self.shared.journal.forget(*id);
            had_marks |= self.shared.durable_offsets.forget(*id);
            if ended.as_ref().map_or(known.is_some(), |ended| ended.has_dir) {
                renames.push((*id, known.flatten(), to));
            }
            if ended.is_some_and(|ended| ended.is_in_wal) {
                forgotten.push(*id);
            }
        }
        if had_marks || !forgotten.is_empty() {
            // A mark that outlasts its directory would show a missing log. And until the renames are durable, a power
            // loss can restore the directories, but not the bytes in the write-ahead log.
            let lowered = self.shared.durable_offsets.sync_lowered();
            lowered.map_err(|error| self.shared.fail_with(error))?;
        }
        if !forgotten.is_empty() {
            let forgotten = self.shared.wal.forget(&forgotten);
            forgotten.map_err(|error| self.shared.fail_with(error))?;
        }
        let mut moved = Vec::with_capacity(renames.len());
        let mut gone: HashSet<_> = moves.iter().map(|(id, _)| *id).collect();
        let mut outcome = Ok(());
        for (id, topic, to) in renames {
            let from = self.shared.path.join(id.to_string());
            match self.shared.storage.rename(&from, to) {
                Ok(()) => {
                    self.shared.renamed();
                    moved.push(to.clone());
                }
                Err(error) => {
                    self.inner.on_disk.lock().insert(id, topic);
                    gone.remove(&id);
                    outcome = outcome.and(Err(LogError::io("delete", &from, error)));
                }
            }
        }
        gone.iter().for_each(|id| self.damaged().unmark(*id));
        Ok((moved, outcome.and(self.forget_futures(&gone))))
    }
}
