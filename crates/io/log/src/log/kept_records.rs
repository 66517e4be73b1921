//! Saves records from before a loss of metadata in `kept-logs`, before a truncation drops them.

use std::io;
use std::ops::Range;
use std::path::Path;

use strom_locks::Mutex;
use strom_types::{LeaderEpoch, Offset};

use super::segment_copy::check_room;
use super::shared::kept_epochs::KEPT_FOLDER;
use super::{Log, LogFiles, LogState};
use crate::error::LogError;
use crate::segment::{LogPosition, SegmentFile};
use crate::storage::{copy_range, write_all_at};
use crate::tail::TailBatches;
use crate::trash::destruction::destroy_dir;

/// The end of a log that is about to be dropped.
pub(super) struct KeptRecords {
    /// The same in each attempt, so that the records are saved only once.
    name: String,
    from: LogPosition,
    /// The base offset of each segment, and its dropped bytes.
    segments: Vec<(Offset, Range<u64>)>,
    unwritten: Vec<TailBatches>,
}

impl KeptRecords {
    /// Saves the records from `offset` on, if they may be the only copies.
    pub(super) fn save(log: &Log, offset: Offset) -> Result<(), LogError> {
        let Some(epoch) = log.files.dir.kept_epochs.get(log.files.id) else {
            return Ok(());
        };
        let io = log.io.lock();
        let kept = Self::find(&log.files, &mut *log.opened()?, offset, epoch)?;
        drop(io);
        kept.map_or(Ok(()), |kept| kept.copy(&log.files, &log.state))
    }

    /// No lock of the log is held meanwhile: the caller's turn to mutate keeps the segments in place.
    fn copy(&self, files: &LogFiles, state: &Mutex<LogState>) -> Result<(), LogError> {
        let folder = files.dir.path.join(KEPT_FOLDER);
        let written = self
            .write(files, &folder)
            .map_err(|error| LogError::io("save records in", &folder, error));
        let lacks_room = written.as_ref().is_err_and(LogError::is_disk_full);
        if lacks_room && !std::mem::replace(&mut state.lock().loans.lacks_room, true) {
            tracing::error!(log = %self.name, "a truncation waits for disk space to save records in kept-logs");
        }
        written
    }

    fn find(
        files: &LogFiles,
        state: &mut LogState,
        offset: Offset,
        kept_epoch: LeaderEpoch,
    ) -> Result<Option<Self>, LogError> {
        let LogFiles { id, topic, .. } = files;
        let (offset, end) = (offset.max(state.offsets.start), state.offsets.end);
        // A log with a later epoch has followed a leader of the recovered cluster, which has all its records.
        if offset >= end || state.epochs.epoch_at(end - 1) > kept_epoch {
            return Ok(None);
        }
        let (from, _) = files.truncation().position_of(state, offset)?;
        let segments = (state.segments.iter())
            .filter(|segment| segment.base_offset >= from.segment_base)
            .map(|segment| {
                let base = segment.base_offset;
                let start = if base == from.segment_base {
                    from.position
                } else {
                    0
                };
                (base, start..segment.size)
            });
        let (last, epoch) = (end - 1, state.epochs.epoch_at(end - 1).get());
        Ok(Some(KeptRecords {
            name: format!(
                "{topic:.140}-{}.{}.{offset}-{last}.{epoch}",
                id.partition, id.topic_id
            ),
            from,
            segments: segments.filter(|(_, bytes)| !bytes.is_empty()).collect(),
            unwritten: state.tail.from(state.offsets.written.offset).cloned().collect(),
        }))
    }

    fn write(&self, files: &LogFiles, folder: &Path) -> io::Result<()> {
        let storage = &files.dir.storage;
        storage.create_dir(folder)?;
        if !storage.list(folder)?.iter().any(|entry| entry.name == self.name) {
            check_room(
                files,
                self.segments
                    .iter()
                    .map(|(_, bytes)| bytes.end - bytes.start)
                    .sum(),
            )?;
            let (staged, path) = (folder.join(format!("{}.tmp", self.name)), folder.join(&self.name));
            // An earlier attempt may have left it.
            destroy_dir(&**storage, &staged)?;
            storage.create_dir(&staged)?;
            for (base, bytes) in &self.segments {
                self.write_segment(files, &staged, *base, bytes)?;
            }
            storage.sync_dir(&staged)?;
            storage.rename(&staged, &path)?;
            tracing::error!(
                partition = %files.id, topic = %files.topic, path = %path.display(),
                "dropping records from before a recovery, which may have been acknowledged; a copy is kept"
            );
        }
        storage.sync_dir(folder)?;
        storage.sync_dir(&files.dir.path)
    }

    fn write_segment(
        &self,
        files: &LogFiles,
        folder: &Path,
        base: Offset,
        bytes: &Range<u64>,
    ) -> io::Result<()> {
        let storage = &files.dir.storage;
        let copy = storage.open(&SegmentFile::Log.path(folder, base.max(self.from.offset)), true)?;
        let mut unwritten = self
            .unwritten
            .iter()
            .filter(|batches| batches.segment_base == base)
            .peekable();
        let written = bytes.start..unwritten.peek().map_or(bytes.end, |batches| batches.position);
        if !written.is_empty() {
            let segment = storage.open(&SegmentFile::Log.path(&files.path, base), false)?;
            copy_range(&*segment, written, &*copy)?;
        }
        for batches in unwritten {
            let whole = [&*batches.head, &*batches.body].concat();
            let skipped = usize::try_from(bytes.start.saturating_sub(batches.position)).unwrap_or(usize::MAX);
            write_all_at(
                &*copy,
                whole.get(skipped..).unwrap_or_default(),
                batches.position.saturating_sub(bytes.start),
            )?;
        }
        copy.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{BrokerEpoch, MetadataOffset, MetadataPosition};

    use super::*;
    use crate::storage::{Storage, read_file};
    use crate::test_log::{append, append_in, open};
    use crate::{FaultStorage, Mutation};

    #[test]
    fn records_are_saved_only_by_a_broker_that_has_missed_the_recovery() {
        for has_promised in [false, true] {
            let (dir, log) = open(&FaultStorage::default(), false);
            append(&log);
            dir.store_metadata_position(MetadataPosition {
                leadership: 1,
                index: MetadataOffset(5),
            });
            dir.promise(has_promised.into()).unwrap();
            let epoch = BrokerEpoch(MetadataOffset(9).in_next_timeline().0.try_into().unwrap());
            dir.registered("c", epoch, true).unwrap();
            log.mutate(Mutation::TruncateTo(0)).unwrap();
            assert_eq!(dir.kept_logs().is_none(), has_promised);
        }
    }

    #[test]
    fn a_log_with_records_of_a_later_epoch_saves_nothing() {
        let (dir, log) = open(&FaultStorage::default(), false);
        append(&log);
        dir.archive_strays(&[], &[]).unwrap();
        append_in(&log, LeaderEpoch(1));
        log.mutate(Mutation::TruncateTo(0)).unwrap();
        assert_eq!(dir.kept_logs(), None);
    }

    #[test]
    fn dropped_records_are_saved_only_after_a_loss_of_metadata() {
        let disk = FaultStorage::default();
        let (dir, log) = open(&disk, false);
        let read = |folder: &Path, base| {
            read_file(&disk, &SegmentFile::Log.path(folder, base), 1_000)
                .unwrap()
                .unwrap()
        };
        (0..3).for_each(|_| append(&log));
        dir.write_round();
        let all = read(&log.files.path, 0);
        log.mutate(Mutation::TruncateTo(2)).unwrap();
        assert_eq!(dir.kept_logs(), None);
        // This record is only in memory.
        append(&log);
        dir.archive_strays(&[], &[]).unwrap();
        log.mutate(Mutation::TruncateTo(1)).unwrap();
        log.mutate(Mutation::RestartAt(9)).unwrap();
        let folder = dir.kept_logs().unwrap();
        let mut kept = Storage::list(&disk, &folder).unwrap();
        kept.sort_by(|a, b| a.name.cmp(&b.name));
        let saved = kept
            .iter()
            .zip(0..)
            .flat_map(|(entry, base)| read(&folder.join(&entry.name), base));
        assert_eq!(saved.collect::<Vec<_>>(), all);
    }
}
