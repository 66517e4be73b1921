//! Compares a producer snapshot with its log before a replay begins there.
//!
//! A snapshot from before 0.5 has no checksums of its partition and of the aborted transactions. So its newest batch and
//! the last abort marker are looked up in the log. Only another batch at these offsets counts against the snapshot:
//! records may have been deleted, compacted or skipped since.

use bytes::Bytes;
use strom_records::BatchHeader;
use strom_types::Offset;

use super::{LogFiles, LogState};
use crate::aborted;
use crate::batch_reader::BatchReader;
use crate::producers::{AbortedTransaction, Producers, StoredSnapshot};
use crate::segment::SegmentFile;

const PIECE_BYTES: usize = 16 << 10;

/// The caller holds the `state` lock.
pub(super) struct SnapshotCheck<'a> {
    pub(super) files: &'a LogFiles,
    pub(super) state: &'a LogState,
    /// The snapshot's offset.
    pub(super) offset: Offset,
}

impl SnapshotCheck<'_> {
    /// Returns the snapshot's producers, or why they cannot be used.
    pub(super) fn verify(&self, snapshot: StoredSnapshot) -> Result<Producers, &'static str> {
        if !snapshot.has_owner && self.contradicts_newest_batch(&snapshot.producers) {
            return Err("its newest batch is not in this log");
        }
        let entries = self.files.aborted_before(self.state, self.offset);
        let entries = entries.ok_or("the index of aborted transactions cannot be read")?;
        let is_same = if u32::try_from(entries.len()) == Ok(snapshot.aborted) {
            entries.last().is_none_or(|txn| !self.contradicts_marker(txn))
        } else {
            aborted::checksum(&entries) == snapshot.aborted
        };
        is_same
            .then_some(snapshot.producers)
            .ok_or("the index of aborted transactions does not match it")
    }

    fn contradicts_newest_batch(&self, producers: &Producers) -> bool {
        producers.newest_batch().is_some_and(|(id, epoch, batch)| {
            // A marker may stand in for damaged records.
            let found = self
                .batch_at(batch.last_offset)
                .filter(|header| !header.is_control());
            found.is_some_and(|header| {
                (header.producer_id, header.producer_epoch, header.base_sequence)
                    != (id, epoch, batch.first_sequence)
            })
        })
    }

    fn contradicts_marker(&self, txn: &AbortedTransaction) -> bool {
        self.batch_at(txn.last_offset)
            .is_some_and(|header| !header.is_control() || header.producer_id != txn.producer_id)
    }

    /// The batch that covers `target`, if it lies below the snapshot, is intact and has records.
    fn batch_at(&self, target: Offset) -> Option<BatchHeader> {
        let at = self.state.segment_at(target).filter(|_| target < self.offset)?;
        let segment = self.state.segments.get(at)?;
        let entry = self
            .files
            .find_entry(segment.base_offset, segment.look_up(target), target);
        let path = SegmentFile::Log.path(&self.files.path, segment.base_offset);
        let file = self.files.dir.storage.open(&path, false).ok()?;
        let bytes = entry.map_or(0, |entry| entry.position)..segment.size.min(file.size().ok()?);
        let mut batches = BatchReader::new(bytes, PIECE_BYTES);
        while let Ok(Some(batch)) = batches.next(|position, len| file.read_at(position, len).map(Bytes::from))
        {
            let header = batch.header;
            if header.last_offset() >= target {
                return (header.base_offset <= target && header.record_count > 0).then_some(header);
            }
        }
        None
    }
}
