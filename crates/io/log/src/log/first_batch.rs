//! Recognizes a segment file from another log by its first batch. Batches name no partition, so such a file can have the
//! right size, offsets and CRCs.

use bytes::Bytes;
use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::Offset;

use super::{LogFiles, LogState};
use crate::batch_reader::BatchReader;
use crate::durable_offsets::FirstBatch;
use crate::storage::StorageFile;

pub(super) const OTHER_RECORDS: &str = "the segment's file has other records than this log wrote";

/// The CRC of the file's first batch, if that batch is intact and lacks the `known` CRC. A damaged one is left to a repair.
pub(super) fn other_first_batch(file: &dyn StorageFile, known: Option<u32>) -> Option<u32> {
    let read = |position, len| file.read_at(position, len).map(Bytes::from);
    let header = BatchHeader::parse(&read(0, HEADER_LEN).ok()?).ok()?;
    if Some(header.crc) == known {
        return None;
    }
    let batch = BatchReader::new(0..file.size().ok()?, HEADER_LEN)
        .next(read)
        .ok()??;
    Some(batch.header.crc)
}

/// `false` if the segment's first batch is unknown.
pub(super) fn has_other_records(file: &dyn StorageFile, known: Option<u32>) -> bool {
    known.is_some() && other_first_batch(file, known).is_some()
}

impl LogFiles {
    /// Records the first batch of the segment with the durable offset in `flushed-ends`.
    pub(super) fn record_first_batch(&self, state: &LogState) {
        let durable = state.offsets.durable;
        let segment = state
            .segments
            .iter()
            .rfind(|segment| segment.base_offset == durable.segment_base);
        let crc = segment
            .and_then(|segment| segment.first_batch_crc)
            .filter(|_| durable.position > 0);
        let batch = crc.map(|crc| FirstBatch::new(durable.segment_base, crc));
        self.dir.durable_offsets.record_first_batch(self.id, batch);
    }
}

impl LogState {
    /// Of the sealed segment with this base offset.
    pub(super) fn sealed_first_batch_crc(&self, base: Offset) -> Option<u32> {
        let segment = self.segments.get(self.segment_at(base)?)?;
        segment
            .first_batch_crc
            .filter(|_| segment.base_offset == base && segment.index.is_none())
    }
}
