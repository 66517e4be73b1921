//! Reads the records of a partition, also while the cluster that writes the backup deletes increments.

use std::collections::BTreeSet;

use strom_backup::{IncrementsId, PieceObject};
use strom_types::{Offset, TopicIdPartition};

use crate::error::BackupError;
use crate::partition_log::PartitionLog;
use crate::partition_logs::PartitionLogs;
use crate::piece_reader::{PieceReader, StoredRecords};

/// Created by [`PartitionLog::records`]. It uses about 16 MiB of memory.
pub struct RecordReader<'a> {
    logs: &'a PartitionLogs,
    partition: TopicIdPartition,
    reader: PieceReader,
    /// Objects that were deleted after their indexes were read.
    deleted: BTreeSet<IncrementsId>,
}

impl PartitionLog {
    /// Reads the records from an offset on, oldest first. The first batch may begin earlier.
    pub fn records<'a>(&self, logs: &'a PartitionLogs, from: Offset) -> RecordReader<'a> {
        RecordReader {
            logs,
            partition: self.partition,
            reader: PieceReader::new(logs.store().clone(), self.pieces.iter().cloned(), from),
            deleted: BTreeSet::new(),
        }
    }
}

impl RecordReader<'_> {
    /// The next batches, about 4 MiB at most. `None` at the end of the log. After an error, it can be called again to
    /// retry. A deleted object is an error only if no other object has its records.
    pub async fn next_records(&mut self) -> Result<Option<StoredRecords>, BackupError> {
        loop {
            match self.reader.next_records().await {
                Err(error) if error.is_not_found() => {
                    if !self.replace_piece().await? {
                        return Err(error);
                    }
                }
                read => return read,
            }
        }
    }

    /// Skips the rest of an object that is damaged. Returns the offset after the skipped records.
    pub fn skip_piece(&mut self) -> Offset {
        self.reader.skip_piece()
    }

    /// Assembles the log again, with the newest manifest. Returns whether another object has the next record.
    async fn replace_piece(&mut self) -> Result<bool, BackupError> {
        let Some(failed) = self.reader.pieces().front().cloned() else {
            return Ok(false);
        };
        if let PieceObject::Increments(id) = failed.piece.object {
            self.deleted.insert(id);
        }
        // All increments of a restore point are older than it, so another listing would not find more of them.
        let (logs, partition) = (self.logs, self.partition);
        let mut sections = logs.sections(partition).to_vec();
        sections.retain(|stored| !self.deleted.contains(&stored.object));
        let log = logs.find(partition, &sections).await?;
        let from = self.reader.next_offset();
        let gap = log.missing.iter().find(|offsets| offsets.end > from);
        let until = gap.map_or(log.end.end, |offsets| offsets.start);
        let mut pieces = log.pieces;
        pieces.retain(|stored| stored.piece.end > from && stored.piece.start < until);
        if until <= from || pieces.first().is_none_or(|first| first.name == failed.name) {
            return Ok(false);
        }
        // The old pieces stay from the first gap on, so that no records are left out without an error.
        let later = self
            .reader
            .pieces()
            .iter()
            .filter(|stored| stored.piece.end > until);
        pieces.extend(later.cloned());
        self.reader = PieceReader::new(logs.store().clone(), pieces.into_iter(), from);
        Ok(true)
    }
}
