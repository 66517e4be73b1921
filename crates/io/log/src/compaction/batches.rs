//! The batches of a segment that is being compacted.

use std::sync::Arc;

use strom_records::Batch;
use strom_types::Offset;

use super::CompactionError;
use super::pass::Pass;
use crate::batch_reader::{BatchReader, ReadFault};
use crate::log::SourceSegment;
use crate::storage::StorageFile;

pub(super) struct SegmentBatches<'a> {
    pass: &'a Pass<'a>,
    source: SourceSegment,
    file: Arc<dyn StorageFile>,
    batches: BatchReader,
    next_offset: Offset,
    records: i64,
}

impl<'a> SegmentBatches<'a> {
    pub(super) fn new(pass: &'a Pass<'a>, source: SourceSegment) -> Result<Self, CompactionError> {
        Ok(SegmentBatches {
            file: pass.open(&source)?,
            pass,
            source,
            next_offset: source.base,
            records: 0,
            batches: BatchReader::new(0..source.size, pass.io_bytes),
        })
    }

    pub(super) fn file(&self) -> &Arc<dyn StorageFile> {
        &self.file
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.batches.is_at_end()
    }

    /// The base offset of a segment that was read to its end, unless an earlier pass has removed records from it.
    pub(super) fn base_if_original(&self, first_dirty: Offset) -> Option<Offset> {
        let SourceSegment { base, end, .. } = self.source;
        (end > first_dirty || self.records == end - base).then_some(base)
    }

    /// Returns the next batch, or `None` at the end of the segment.
    pub(super) fn next(&mut self) -> Result<Option<Batch>, CompactionError> {
        let (pass, source, file) = (self.pass, &self.source, &self.file);
        let next = self.batches.next(|position, len| {
            let read = file.read_at(position, len);
            let read = read.map_err(|error| pass.io_error("read", source.base, error))?;
            pass.after_read(read.len())?;
            pass.release_pages(file, position);
            Ok(read.into())
        });
        match next {
            // No CRC covers an offset, and a changed one could make an old value the last of its key.
            Ok(Some(batch)) if batch.header.base_offset < self.next_offset => {
                let what = format!("offsets fall to {}", batch.header.base_offset);
                Err(pass.damaged(source, self.batches.position(), what))
            }
            Ok(Some(batch)) => {
                self.records += i64::from(batch.header.record_count);
                self.next_offset = batch.header.next_offset();
                Ok(Some(batch))
            }
            // The end of the segment is missing. If the segment were merged with the next one, the missing records
            // would look as if compaction had removed them.
            Ok(None) if self.next_offset != source.end => {
                let what = format!(
                    "it ends at offset {}, the next segment begins at {}",
                    self.next_offset, source.end
                );
                Err(pass.damaged(source, self.batches.position(), what))
            }
            Ok(None) => Ok(None),
            Err(ReadFault::Unreadable(error)) => Err(error),
            Err(ReadFault::Damaged(what)) => Err(pass.damaged(source, self.batches.position(), what)),
        }
    }
}
