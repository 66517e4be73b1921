//! Checks and indexes the records of a segment while they are uploaded.

use bytes::Bytes;
use strom_records::{Batch, BatchIter, CrcError, HEADER_LEN, HeaderError, NO_TIMESTAMP};
use strom_types::{LeaderEpoch, Offset};
use thiserror::Error;

use crate::footer::{AbortedTransaction, IndexEntry, SegmentFooter};
use crate::frame::FOOTER_BYTES_MAX;
use crate::segment::{RemoteSegment, Upload, UploadedSegment};

/// A reader finds a batch after at most this many bytes.
const INDEX_INTERVAL_BYTES: u64 = 64 << 10;

/// Why records must not be uploaded. The log or the read of it is damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum IndexError {
    #[error("the batch at position {position} of the segment is damaged: {error}")]
    Header { position: u64, error: HeaderError },
    #[error("the batch at offset {offset} is damaged: {error}")]
    Crc { offset: Offset, error: CrcError },
    #[error("the batch at position {position} of the segment is incomplete")]
    Incomplete { position: u64 },
    #[error("a batch has the offsets {first} to {last}, expected offsets from {from} to {to}")]
    OutOfRange {
        first: Offset,
        last: Offset,
        from: Offset,
        to: Offset,
    },
    #[error("the batch at offset {offset} has the leader epoch {epoch} after records of epoch {latest}")]
    EpochOutOfOrder {
        offset: Offset,
        epoch: LeaderEpoch,
        latest: LeaderEpoch,
    },
    #[error("the footer of the segment has {bytes} bytes, more than the limit of {FOOTER_BYTES_MAX}")]
    FooterTooLarge { bytes: u64 },
}

/// What the log knows of a segment besides its records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentState {
    /// Aborted transactions with records or their marker in the segment.
    pub aborted: Vec<AbortedTransaction>,
    /// The producer snapshot at the end of the segment, if there is one.
    pub producers: Option<Bytes>,
}

/// Takes the batches of one upload in their order.
#[derive(Debug)]
pub struct SegmentIndexer {
    upload: Upload,
    next_offset: Offset,
    position: u64,
    newest_ms: i64,
    has_gaps: bool,
    batches_crc: u32,
    footer: SegmentFooter,
}

impl SegmentIndexer {
    pub fn new(upload: Upload) -> Self {
        SegmentIndexer {
            upload,
            next_offset: upload.id.base_offset,
            position: 0,
            newest_ms: NO_TIMESTAMP,
            has_gaps: false,
            batches_crc: 0,
            footer: SegmentFooter::default(),
        }
    }

    /// The offset to read from next. Compaction may have left a gap there, from before the topic was tiered.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// Takes whole batches, which the caller appends to the object.
    pub fn push(&mut self, records: &Bytes) -> Result<(), IndexError> {
        let mut batches = BatchIter::new(records.clone());
        for batch in &mut batches {
            let batch = batch.map_err(|error| IndexError::Header {
                position: self.position,
                error,
            })?;
            self.push_batch(&batch)?;
        }
        match batches.tail().is_empty() {
            true => Ok(()),
            false => Err(IndexError::Incomplete {
                position: self.position,
            }),
        }
    }

    fn push_batch(&mut self, batch: &Batch) -> Result<(), IndexError> {
        let header = &batch.header;
        let offset = header.base_offset;
        batch
            .verify_crc()
            .map_err(|error| IndexError::Crc { offset, error })?;
        // DeleteRecords may have moved the log start into the first batch.
        let is_first = self.position == 0;
        let follows = offset >= self.next_offset || is_first && header.last_offset() >= self.next_offset;
        if !follows || header.last_offset() < offset || header.next_offset() > self.upload.end_offset {
            return Err(IndexError::OutOfRange {
                first: offset,
                last: header.last_offset(),
                from: self.next_offset,
                to: self.upload.end_offset - 1,
            });
        }
        self.push_epoch(header.partition_leader_epoch, offset.max(self.next_offset))?;
        let indexed = self.footer.index.last();
        if indexed.is_none_or(|last| self.position - last.position >= INDEX_INTERVAL_BYTES) {
            self.footer.index.push(IndexEntry {
                base_offset: offset,
                position: self.position,
                newest_before_ms: self.newest_ms,
            });
        }
        self.has_gaps |= offset > self.next_offset || header.record_count <= header.last_offset_delta;
        let header_bytes = batch.bytes.get(..HEADER_LEN).unwrap_or_default();
        self.batches_crc = crc32c::crc32c_append(self.batches_crc, header_bytes);
        self.next_offset = header.next_offset();
        self.position += batch.bytes.len() as u64;
        self.newest_ms = self.newest_ms.max(header.max_timestamp);
        Ok(())
    }

    fn push_epoch(&mut self, epoch: LeaderEpoch, offset: Offset) -> Result<(), IndexError> {
        let epochs = &mut self.footer.leader_epochs;
        let latest = epochs.last().map_or(LeaderEpoch::NONE, |(latest, _)| *latest);
        if epoch < latest || epoch > self.upload.id.leader_epoch {
            return Err(IndexError::EpochOutOfOrder {
                offset,
                epoch,
                latest,
            });
        }
        if epoch > latest {
            epochs.push((epoch, offset));
        }
        Ok(())
    }

    /// Whether the records so far are all those of `segment`. The object of another segment has valid CRCs, too.
    pub fn matches(&self, segment: &RemoteSegment) -> bool {
        if let Some(crc) = segment.batches_crc {
            return crc == self.batches_crc;
        }
        // Releases before 0.5 have recorded nothing else.
        let has_offsets = segment.has_gaps || self.next_offset >= segment.end_offset;
        has_offsets && [NO_TIMESTAMP, segment.newest_ms].contains(&self.newest_ms)
    }

    /// The size of the records so far.
    pub fn records_len(&self) -> u64 {
        self.position
    }

    /// Returns the footer, which is the end of the object, and the answer to [`Effect::Upload`](crate::Effect::Upload).
    pub fn finish(self, state: SegmentState) -> Result<(Bytes, UploadedSegment), IndexError> {
        let footer = SegmentFooter {
            aborted: state.aborted,
            producers: state.producers,
            end_offset: Some(self.upload.end_offset),
            uuid: Some(self.upload.id.uuid),
            batches_crc: Some(self.batches_crc),
            ..self.footer
        };
        let encoded = Bytes::from(footer.encode());
        let bytes = encoded.len() as u64;
        if bytes > FOOTER_BYTES_MAX {
            return Err(IndexError::FooterTooLarge { bytes });
        }
        let segment = RemoteSegment {
            id: self.upload.id,
            end_offset: self.upload.end_offset,
            records_len: self.position,
            object_len: self.position + bytes,
            newest_ms: self.newest_ms,
            has_gaps: self.has_gaps || self.next_offset < self.upload.end_offset,
            batches_crc: footer.batches_crc,
        };
        let leader_epochs = footer.leader_epochs;
        Ok((
            encoded,
            UploadedSegment {
                segment,
                leader_epochs,
            },
        ))
    }
}
