//! Moves whole logs into the trash, and runs the trash's background work.

use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use strom_trash::{EntryId, Reason};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use super::{Inner, LogDir};
use crate::error::LogError;
use crate::format::leader_epoch_checkpoint::{EPOCH_FILE, EPOCH_FILE_BYTES_MAX, LeaderEpochCheckpoint};
use crate::intact_batches::segment_bases;
use crate::log::DepartingLog;
use crate::log::shared::DirShared;
use crate::partition_dirs::{DAMAGED_SUFFIX, partition_of, read_topic_in};
use crate::segment::offset_of_name;
use crate::storage::read_file;
use crate::trash::reading::last_batch;
use crate::trash::{DeletedRecords, Disposal, Trash};

/// The extension of an empty file that is named after the start offset of a log that is set aside.
const START_MARK: &str = "start";

impl LogDir {
    pub fn trash(&self) -> &Trash {
        &self.shared.trash
    }

    /// Like [`delete_logs`](Self::delete_logs), but the logs enter the trash. That costs at most one more sync for all.
    pub fn trash_logs(&self, logs: &[(TopicIdPartition, Disposal)]) -> Result<(), LogError> {
        let (trash, mut entries, mut is_in_wal) = (self.trash(), Vec::new(), false);
        for records in logs
            .iter()
            .filter_map(|(id, disposal)| self.complete_log(*id, *disposal))
        {
            let log = self.get(records.partition);
            is_in_wal |= log
                .as_ref()
                .is_some_and(|log| self.shared.wal.counts(log.state.lock().wal_seq));
            if log.is_none_or(|log| log.state.lock().partition_dir.exists) {
                entries.extend(trash.prepare_log(&records, &self.path().join(records.partition.to_string())));
            } else {
                trash.begin(&records);
            }
        }
        if is_in_wal && self.failure().is_none() {
            // The write-ahead log is about to forget these records. An error is reported as the directory's failure.
            let _ = self.shared.sync_all();
        }
        let moves: Vec<_> = entries
            .iter()
            .map(|entry| (entry.partition, trash.folder(entry)))
            .collect();
        let (moved, outcome) = self.move_out(&moves)?;
        if let Err(error) = outcome {
            tracing::warn!(%error, "cannot keep a deleted log in the trash");
        }
        let moved: HashSet<_> = moved.into_iter().collect();
        entries.retain(|entry| moved.contains(&trash.folder(entry)));
        let trashed: HashSet<_> = entries.iter().map(|entry| entry.partition).collect();
        entries.into_iter().for_each(|entry| trash.add_log(entry));
        self.delete_logs(&Vec::from_iter(
            logs.iter().map(|(id, _)| *id).filter(|id| !trashed.contains(id)),
        ))
    }

    /// Completes the log's segments, and describes them. `None` if the log does not enter the trash.
    fn complete_log(&self, id: TopicIdPartition, disposal: Disposal) -> Option<DeletedRecords> {
        if disposal.retention_ms == 0 || !self.holds(id) || self.future_source(id).is_some() {
            return None;
        }
        self.inner.flusher.close_idle_files();
        if let Some(records) = self.get(id).and_then(|log| DepartingLog(&log).complete(disposal)) {
            return Some(records);
        }
        let mut records = describe_files(&self.shared, id, &self.path().join(id.to_string()), disposal);
        if let Some(entry) = self.inner.checkpoint.lock().logs.get(&id) {
            records.topic = entry.topic.clone();
            records.offsets.start = records.offsets.start.max(entry.log_start);
            records.last_epoch = records.last_epoch.max(entry.latest_epoch);
        }
        // A log that has lost durable records must not look complete.
        let durable = self.shared.durable_offsets.end_of(id).unwrap_or(0);
        records.log_end = records.log_end.max(durable).max(records.offsets.start);
        records.offsets.end = records.log_end;
        Some(records)
    }

    /// Stores the log start in a log that is about to leave the checkpoint. Without it, a restore returns deleted records.
    pub(super) fn mark_log_start(&self, id: TopicIdPartition) {
        let start = self.inner.log_start(id);
        if start > 0 {
            let path = self.path().join(format!("{id}/{start:020}.{START_MARK}"));
            let _ = self.shared.storage.open(&path, true);
        }
    }

    /// Reads a few MiB of whole, checked batches, beginning with the first one that reaches into `offsets`. Empty if the
    /// entry has no further batch in them. It is an error if a file is missing, short or damaged.
    pub fn read_trash(&self, entry: EntryId, offsets: Range<Offset>) -> Result<Bytes, LogError> {
        let entry = self.trash().entry(entry)?;
        if let Some(log) = self
            .get(entry.partition)
            .filter(|_| entry.reason == Reason::StartAdvanced)
        {
            self.shared.check_alive()?;
            log.write_wal_backlog(&log.lock_io())?;
        }
        self.trash()
            .read(&entry, &offsets, &self.path().join(entry.partition.to_string()))
    }
}

impl Inner {
    /// For a log that is not open, as of the last checkpoint.
    pub(super) fn log_start(&self, id: TopicIdPartition) -> Offset {
        let log = self.logs.read().get(&id).cloned();
        match log.filter(|log| log.is_in_service()) {
            Some(log) => log.log_start_offset(),
            None => self
                .checkpoint
                .lock()
                .logs
                .get(&id)
                .map_or(0, |entry| entry.log_start),
        }
    }

    /// One round of the trash's thread.
    pub(super) fn trash_round(&self, shared: &DirShared) {
        // The trash gives a deleted topic more time than the delay for strays does.
        let is_deleted_topic = |path: &Path| {
            let disposal = partition_of(path).map_or(Disposal::DESTROY, |id| shared.trash.disposal(id));
            disposal.reason == Reason::TopicDeleted && disposal.retention_ms > 0
        };
        for path in self.housekeeper.take_released(is_deleted_topic) {
            if trash_released(shared, &path).is_none() {
                self.housekeeper.destroy(path);
            }
        }
        if shared.failure().is_none() {
            self.maintain_trash(shared);
            self.continue_purges(shared);
        }
    }

    pub(super) fn maintain_trash(&self, shared: &DirShared) {
        shared.trash.maintain(shared.disk_reserve(), &|id| {
            let log = self.logs.read().get(&id).cloned();
            log.map(|log| log.log_end_offset())
        });
    }
}

/// `None` if the log is to be destroyed.
fn trash_released(shared: &DirShared, path: &Path) -> Option<()> {
    let entry = shared
        .trash
        .prepare_log(&describe_set_aside(shared, path)?, path)?;
    if let Err(error) = shared.storage.rename(path, &shared.trash.folder(&entry)) {
        tracing::warn!(path = %path.display(), %error, "cannot keep a deleted log in the trash");
        return None;
    }
    shared.trash.add_log(entry);
    Some(())
}

/// Describes a stray or damaged log. `None` if it does not enter the trash.
pub(super) fn describe_set_aside(shared: &DirShared, path: &Path) -> Option<DeletedRecords> {
    let id = partition_of(path)?;
    let mut disposal = shared.trash.disposal(id);
    if path.to_string_lossy().ends_with(DAMAGED_SUFFIX) {
        disposal.reason = Reason::Damaged;
    }
    (disposal.retention_ms > 0).then(|| describe_files(shared, id, path, disposal))
}

fn describe_files(
    shared: &DirShared,
    id: TopicIdPartition,
    path: &Path,
    disposal: Disposal,
) -> DeletedRecords {
    let storage = &*shared.storage;
    let bases = segment_bases(storage, path).unwrap_or_default();
    let epoch_file = read_file(storage, &path.join(EPOCH_FILE), EPOCH_FILE_BYTES_MAX)
        .ok()
        .flatten();
    let epoch_file = epoch_file
        .and_then(|bytes| LeaderEpochCheckpoint::decode_for(id, &bytes))
        .unwrap_or_default();
    let names = storage.list(path).unwrap_or_default();
    let marks = names
        .iter()
        .filter_map(|file| offset_of_name(&file.name, START_MARK));
    let start = marks
        .chain(epoch_file.log_start)
        .chain(bases.first().copied())
        .max()
        .unwrap_or(0);
    let last = last_batch(storage, path, &bases);
    let end = last.map_or(start, |last| last.next_offset().max(start));
    DeletedRecords {
        partition: id,
        topic: read_topic_in(storage, path).unwrap_or_else(|| "".into()),
        disposal,
        offsets: start..end,
        log_end: end,
        last_epoch: last.map_or(LeaderEpoch::NONE, |last| last.partition_leader_epoch),
    }
}
