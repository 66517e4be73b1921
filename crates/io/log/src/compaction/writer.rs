//! Writes a compacted segment under temporary names beside the log's files.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;
use strom_records::BatchHeader;
use strom_types::Offset;

use super::CompactionError;
use super::pass::Pass;
use crate::AbortedTransaction;
use crate::aborted::{self, AbortedIndex};
use crate::segment::{Seal, Segment, SegmentFile};
use crate::storage::{StorageFile, write_all_at, write_chunks_at};

pub(super) struct SegmentWriter<'a> {
    pass: &'a Pass<'a>,
    segment: Segment,
    /// The original segment, as long as the new one does not differ from it. Until then nothing is written.
    original: Option<Arc<dyn StorageFile>>,
    file: Option<Arc<dyn StorageFile>>,
    /// Bytes that have not been written to the file yet.
    buffer: Vec<u8>,
    interval: u64,
    /// Number of records in the new segment.
    pub(super) records: i64,
}

impl<'a> SegmentWriter<'a> {
    pub(super) fn new(pass: &'a Pass<'a>, segment: Segment, original: Option<Arc<dyn StorageFile>>) -> Self {
        SegmentWriter {
            pass,
            segment,
            original,
            file: None,
            buffer: Vec::new(),
            records: 0,
            interval: u64::from(pass.log.config().index_interval_bytes),
        }
    }

    /// Keeps the next batch as it is in the original.
    pub(super) fn keep(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), CompactionError> {
        if self.original.is_some() {
            self.record(header);
            return Ok(());
        }
        self.push(header, bytes)
    }

    /// Begins to write, because the segment differs from the original from here on.
    pub(super) fn differ(&mut self) -> Result<(), CompactionError> {
        let Some(original) = self.original.take() else {
            return Ok(());
        };
        let mut at = 0;
        while at < self.segment.size {
            let len = usize::try_from(self.segment.size - at).unwrap_or(usize::MAX);
            let read = original.read_at(at, len.min(self.pass.io_bytes));
            let read = read.map_err(|error| self.pass.io_error("read", self.segment.base_offset, error))?;
            self.pass.after_read(read.len())?;
            if read.is_empty() {
                return Err(CompactionError::ConcurrentChange);
            }
            at += read.len() as u64;
            self.buffer.extend_from_slice(&read);
            self.write(at)?;
        }
        Ok(())
    }

    pub(super) fn push(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<(), CompactionError> {
        self.differ()?;
        self.buffer.extend_from_slice(bytes);
        self.record(header);
        if self.buffer.len() >= self.pass.io_bytes {
            self.write(self.segment.size)?;
        }
        Ok(())
    }

    fn record(&mut self, header: &BatchHeader) {
        self.records += i64::from(header.record_count);
        self.segment.record(header, self.interval);
    }

    /// Writes the buffered bytes, which end at `end`.
    fn write(&mut self, end: u64) -> Result<(), CompactionError> {
        let base = self.segment.base_offset;
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self
                .file
                .insert(self.pass.create(SegmentFile::Log, base)?)
                .clone(),
        };
        self.pass.check_space(self.buffer.len())?;
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        let len = bytes.len();
        // `finish` syncs the file, so checkpoints need not do it.
        let write = |chunks: &[IoSlice<'_>], at| file.write_lazily_at(chunks, at);
        let written = write_chunks_at(write, &[bytes], end - len as u64);
        written.map_err(|error| self.pass.io_error("write", base, error))?;
        self.pass.after_write(len)
    }

    /// Completes the files and syncs them. `None` if the segment does not differ from the original. The next segment
    /// begins at `end_offset`. `aborted` is the segment's index of aborted transactions, if it needs one.
    pub(super) fn finish(
        mut self,
        end_offset: Offset,
        aborted: Option<&[AbortedTransaction]>,
    ) -> Result<Option<Segment>, CompactionError> {
        if self.original.is_some() {
            return Ok(None);
        }
        self.write(self.segment.size)?;
        let (base, size) = (self.segment.base_offset, self.segment.size);
        let mut index = self.segment.index.take().unwrap_or_default();
        index.add_max_timestamp();
        let (offsets, times) = index.unpersisted();
        let txn_index = aborted.map(aborted::encode);
        let seal = Seal::of(
            self.pass.log.id(),
            &self.segment,
            index.times_crc(),
            txn_index.as_deref().unwrap_or_default(),
            end_offset,
        );
        let mut files: Vec<_> = self.file.take().into_iter().collect();
        let kinds = [
            (SegmentFile::OffsetIndex, offsets),
            (SegmentFile::TimeIndex, times),
            (SegmentFile::Seal, seal.encode()),
        ];
        let txn_index = txn_index.map(|bytes| (SegmentFile::TxnIndex, bytes));
        for (kind, bytes) in kinds.into_iter().chain(txn_index) {
            let file = self.pass.create(kind, base)?;
            write_all_at(&*file, &bytes, 0).map_err(|error| self.pass.io_error("write", base, error))?;
            files.push(file);
        }
        let synced: io::Result<()> = files.iter().try_for_each(|file| file.sync_data());
        synced.map_err(|error| self.pass.sync_error(error))?;
        files.iter().for_each(|file| self.pass.release_pages(file, size));
        self.segment.aborted = AbortedIndex::filed(aborted.map_or(0, <[_]>::len));
        Ok(Some(self.segment))
    }
}
