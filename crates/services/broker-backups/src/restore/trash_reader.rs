//! Reads the checked batches of one partition from the trash and the live log, while deletions continue.

#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::ops::Range;

use bytes::Bytes;
use strom_backup_reader::StoredRecords;
use strom_log::LogError;
use strom_proto::v1;
use strom_records::BatchIter;
use strom_trash::Reason;
use strom_trash::copies::{LocatedRange, MissingOriginals, PartitionTrash, RecordLocation};
use strom_types::{LeaderEpoch, Offset};

use super::first_batch::starting_at;
use super::sources::RestoreError;

/// What a broker has of the original partition. The calls wait for the disks.
pub(super) trait RecordSource {
    fn snapshot(&self) -> PartitionTrash;
    /// Fails if records that the snapshot lacks may still exist.
    fn check_complete(&self, trash: &PartitionTrash) -> Result<(), RestoreError>;
    /// Whole batches, from the first one that reaches into the offsets. Empty if compaction has left none.
    fn read(&self, location: RecordLocation, offsets: Range<Offset>) -> Result<Bytes, LogError>;
}

#[derive(Clone, Copy)]
pub(super) struct TrashCursor {
    pub(super) offset: Offset,
    /// The leader epoch of the batch that ends at `offset`, if there is one.
    epoch: Option<LeaderEpoch>,
    /// Where that batch came from.
    location: Option<RecordLocation>,
}

impl TrashCursor {
    pub(super) fn new(offset: Offset, epoch: Option<LeaderEpoch>) -> Self {
        TrashCursor {
            offset,
            epoch,
            location: None,
        }
    }
}

pub(super) struct TrashRead {
    /// `None` if compaction has removed the records, or if they are lost.
    pub(super) records: Option<StoredRecords>,
    /// Why the offsets before `next` are lost.
    pub(super) loss: Option<&'static str>,
    pub(super) missing_originals: Option<MissingOriginals>,
    pub(super) next: TrashCursor,
}

pub(super) struct TrashReader<S> {
    pub(super) disks: S,
    pub(super) reason: Reason,
    pub(super) source: v1::TrashSource,
}

enum CheckedBatches {
    /// With the leader epoch of the last one.
    Intact(StoredRecords, LeaderEpoch),
    Empty,
    Damaged,
}

impl<S: RecordSource> TrashReader<S> {
    /// `at` must be below the source's end.
    pub(super) fn read(&self, at: TrashCursor) -> Result<TrashRead, RestoreError> {
        let mut trash = self.disks.snapshot();
        loop {
            let range = self.locate(&trash, at.offset);
            let read = self.read_range(&trash, at, range);
            // Compaction, retention or a truncation may have changed the log during the read.
            trash = self.disks.snapshot();
            let current = self.locate(&trash, at.offset);
            if let Some(replaced) = trash
                .replaced_from(&self.source)
                .filter(|from| *from <= at.offset)
            {
                return Err(RestoreError::SourceReplaced(replaced));
            }
            if current.location == range.location && current.end >= range.end {
                return read;
            }
        }
    }

    fn locate(&self, trash: &PartitionTrash, offset: Offset) -> LocatedRange {
        let mut range = trash.locate(self.reason, &self.source, offset);
        if let Some(replaced) = trash.replaced_from(&self.source).filter(|from| *from > offset) {
            range.end = range.end.min(replaced);
        }
        range
    }

    fn read_range(
        &self,
        trash: &PartitionTrash,
        at: TrashCursor,
        range: LocatedRange,
    ) -> Result<TrashRead, RestoreError> {
        let mut read = TrashRead {
            records: None,
            loss: None,
            missing_originals: None,
            next: TrashCursor::new(range.end, None),
        };
        match range.location {
            RecordLocation::Uncommitted => return Err(RestoreError::SourceBehind(at.offset)),
            RecordLocation::Missing => read.loss = Some("they have left the trash"),
            location => match self.batches(location, at.offset..range.end)? {
                CheckedBatches::Intact(records, epoch) => {
                    // Within one history, leader epochs never fall.
                    let first = BatchIter::new(records.records.clone()).find_map(Result::ok);
                    if first.is_some_and(|batch| Some(batch.header.partition_leader_epoch) < at.epoch) {
                        return Err(RestoreError::SourceReplaced(at.offset));
                    }
                    read.next = TrashCursor {
                        offset: records.next_offset,
                        epoch: Some(epoch),
                        location: Some(location),
                    };
                    read.records = Some(starting_at(records, self.source.start_offset));
                }
                CheckedBatches::Empty => {}
                CheckedBatches::Damaged => {
                    read.loss = Some("they are damaged");
                    read.next.offset = self.damage_end(location, at.offset..range.end)?;
                }
            },
        }
        if read.loss.is_none() {
            let (offsets, records) = (
                at.offset..read.next.offset,
                read.records.as_ref().map_or(0, record_count),
            );
            read.missing_originals = trash.missing_originals(self.reason, &self.source, offsets, records);
        }
        if range.location == RecordLocation::Missing || read.missing_originals == Some(MissingOriginals::Lost)
        {
            self.disks.check_complete(trash)?;
        }
        // The records of one entry never change.
        if range.location == RecordLocation::LiveLog || at.location != Some(range.location) {
            self.check_history(trash, at)?;
        }
        Ok(read)
    }

    /// Two logs with the same leader epoch at an offset have the same records before it.
    fn check_history(&self, trash: &PartitionTrash, at: TrashCursor) -> Result<(), RestoreError> {
        let Some(copied) = at.epoch else { return Ok(()) };
        let last = at.offset - 1;
        let location = self.locate(trash, last).location;
        if matches!(location, RecordLocation::Missing | RecordLocation::Uncommitted) {
            return Ok(());
        }
        match self.batches(location, last..at.offset)? {
            CheckedBatches::Intact(_, epoch) if epoch != copied => Err(RestoreError::SourceReplaced(last)),
            _ => Ok(()),
        }
    }

    fn batches(&self, location: RecordLocation, offsets: Range<Offset>) -> Result<CheckedBatches, LogError> {
        match self.disks.read(location, offsets.clone()) {
            Ok(records) => Ok(check_batches(&records, offsets)),
            Err(LogError::Corrupt { .. } | LogError::Malformed { .. }) => Ok(CheckedBatches::Damaged),
            Err(LogError::Io { source, .. })
                if matches!(source.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) =>
            {
                Ok(CheckedBatches::Damaged)
            }
            Err(error) => Err(error),
        }
    }

    /// Where reads succeed again, if the first of the offsets is damaged. The steps double, and then halve.
    fn damage_end(&self, location: RecordLocation, offsets: Range<Offset>) -> Result<Offset, LogError> {
        let (mut damaged, mut end) = (offsets.start, offsets.end);
        while end - damaged > 1 {
            let probe = damaged + (damaged - offsets.start + 1).min((end - damaged) / 2);
            match self.batches(location, probe..probe + 1)? {
                CheckedBatches::Damaged => damaged = probe,
                _ => end = probe,
            }
        }
        Ok(end)
    }
}

fn record_count(read: &StoredRecords) -> i64 {
    let batches = BatchIter::new(read.records.clone()).map_while(Result::ok);
    batches.map(|batch| i64::from(batch.header.record_count)).sum()
}

/// The batches that begin before the end of the offsets, up to the first damaged one. The copy gets new checksums, which
/// would hide damage.
fn check_batches(records: &Bytes, offsets: Range<Offset>) -> CheckedBatches {
    let (mut len, mut next_offset) = (0, offsets.start);
    let (mut first, mut epoch) = (None, LeaderEpoch::NONE);
    let mut is_exhausted = records.is_empty();
    for batch in BatchIter::new(records.clone()).map_while(Result::ok) {
        let header = &batch.header;
        if batch.verify_crc().is_err() || header.next_offset() <= next_offset {
            break;
        }
        if header.base_offset >= offsets.end {
            is_exhausted = true;
            break;
        }
        first = first.or(Some(header.base_offset));
        (next_offset, epoch) = (header.next_offset(), header.partition_leader_epoch);
        len += batch.bytes.len();
    }
    match first {
        Some(base_offset) => {
            let records = records.slice(..len);
            CheckedBatches::Intact(
                StoredRecords {
                    records,
                    base_offset,
                    next_offset,
                },
                epoch,
            )
        }
        None if is_exhausted => CheckedBatches::Empty,
        None => CheckedBatches::Damaged,
    }
}
