//! Reads a segment file batch by batch and checks that each batch is whole and has a valid CRC. Used by recovery, the
//! scrub, compaction and tools that inspect stored files.

use std::ops::Range;

use bytes::Bytes;
use strom_records::{Batch, BatchHeader, HEADER_LEN};
use strom_types::{LeaderEpoch, Offset};

/// No producer or leader can send a larger batch. The limit prevents a large allocation when a batch's length is
/// damaged.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// Why there is no next batch.
#[derive(Debug)]
pub(crate) enum ReadFault<E> {
    /// The file cannot be read. Its contents may be good.
    Unreadable(E),
    Damaged(String),
}

#[derive(Debug)]
pub(crate) struct BatchReader {
    position: u64,
    end: u64,
    /// Number of bytes per read.
    piece_bytes: usize,
    buffer: Bytes,
}

impl BatchReader {
    /// `bytes` must begin and end at batch boundaries.
    pub(crate) fn new(bytes: Range<u64>, piece_bytes: usize) -> Self {
        BatchReader {
            position: bytes.start,
            end: bytes.end,
            piece_bytes,
            buffer: Bytes::new(),
        }
    }

    /// Where the next batch begins.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position >= self.end
    }

    /// Returns the next batch, or `None` at the end of the file. `read` returns the bytes at a position. It may return
    /// fewer than requested only at the end of the file.
    pub(crate) fn next<E>(
        &mut self,
        mut read: impl FnMut(u64, usize) -> Result<Bytes, E>,
    ) -> Result<Option<Batch>, ReadFault<E>> {
        if self.is_at_end() {
            return Ok(None);
        }
        let damaged = |what: String| Err(ReadFault::Damaged(what));
        let left = usize::try_from(self.end - self.position).unwrap_or(usize::MAX);
        let mut header = None;
        loop {
            let need = header.as_ref().map_or(HEADER_LEN, BatchHeader::total_len);
            if need > left {
                return damaged(format!("an incomplete batch: {left} of {need} bytes"));
            }
            if need > BATCH_BYTES_MAX {
                return damaged(format!("a batch of {need} bytes"));
            }
            if self.buffer.len() < need {
                let want = need.max(self.piece_bytes).min(left);
                self.buffer = read(self.position, want).map_err(ReadFault::Unreadable)?;
                if self.buffer.len() < want {
                    return damaged("the file is too short".to_owned());
                }
            }
            match header {
                Some(header) => return self.take(header).map(Some).or_else(damaged),
                None => match BatchHeader::parse(&self.buffer) {
                    Ok(found) => header = Some(found),
                    Err(error) => return damaged(error.to_string()),
                },
            }
        }
    }

    /// Takes the next batch from the buffer, which must contain all of it.
    fn take(&mut self, header: BatchHeader) -> Result<Batch, String> {
        let len = header.total_len();
        let bytes = self.buffer.slice(..len);
        let batch = Batch { header, bytes };
        batch.verify_crc().map_err(|error| error.to_string())?;
        self.buffer = self.buffer.split_off(len);
        self.position += len as u64;
        Ok(batch)
    }
}

/// Checks that offsets rise and that leader epochs do not fall from batch to batch. A batch's CRC covers neither of
/// them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchOrder {
    /// The next batch begins at this offset or later.
    pub(crate) next_offset: Offset,
    /// The epoch of the last batch.
    pub(crate) epoch: LeaderEpoch,
}

impl BatchOrder {
    /// Accepts the next batch, or returns what is wrong with its offset or epoch.
    pub(crate) fn follow(&mut self, header: &BatchHeader) -> Result<(), String> {
        let (offset, epoch) = (header.base_offset, header.partition_leader_epoch);
        if offset < self.next_offset || header.last_offset_delta < 0 {
            return Err(format!(
                "a batch at offset {offset}, expected {}",
                self.next_offset
            ));
        }
        if epoch < self.epoch {
            return Err(format!("leader epoch {epoch} after {}", self.epoch));
        }
        self.next_offset = header.next_offset();
        self.epoch = epoch;
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use strom_records::{BatchBuilder, NewRecord};

    use super::*;

    fn batch(value: &[u8]) -> Bytes {
        let mut batch = BatchBuilder::new();
        let record = NewRecord {
            value: Some(value),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
        batch.build().unwrap()
    }

    /// Reads to the end or to the first fault. Returns the batches' lengths, the fault, and the size of the largest
    /// read.
    fn walk(file: &[u8], end: u64, piece_bytes: usize) -> (Vec<usize>, Option<String>, usize) {
        let mut reader = BatchReader::new(0..end, piece_bytes);
        let (mut lens, mut largest) = (Vec::new(), 0);
        loop {
            let next = reader.next(|position, len| {
                largest = largest.max(len);
                let from = usize::try_from(position).unwrap();
                let to = (from + len).min(file.len());
                Ok::<_, !>(Bytes::copy_from_slice(&file[from..to]))
            });
            match next {
                Ok(Some(batch)) => lens.push(batch.bytes.len()),
                Ok(None) => return (lens, None, largest),
                Err(ReadFault::Damaged(what)) => return (lens, Some(what), largest),
                Err(ReadFault::Unreadable(never)) => match never {},
            }
        }
    }

    #[test]
    fn batches_are_read_whole_with_any_piece_size() {
        let batches = [batch(b"a"), batch(&[b'b'; 5000]), batch(b"")];
        let lens = batches.clone().map(|batch| batch.len());
        let file = batches.concat();
        let len = file.len() as u64;
        for piece_bytes in [1, 70, 4096, 1 << 20] {
            assert_eq!(walk(&file, len, piece_bytes).0, lens);
            let (found, fault, _) = walk(&file, len - 1, piece_bytes);
            assert_eq!((&found[..], fault.is_some()), (&lens[..2], true), "a torn tail");
        }
        assert!(
            walk(&file, len + 100, 4096).1.is_some(),
            "a file that is too short"
        );
        let mut flipped = file.clone();
        flipped[lens[0] + 100] ^= 1;
        assert_eq!(walk(&flipped, len, 4096).0, lens[..1]);
    }

    #[test]
    fn a_damaged_length_reads_no_more_than_a_batch_may_have() {
        let mut file = batch(b"a").to_vec();
        // The length field, after the offset.
        file[8..12].copy_from_slice(&(1i32 << 30).to_be_bytes());
        let (found, fault, largest) = walk(&file, 2 << 30, 50);
        assert!(found.is_empty() && fault.is_some());
        assert!(largest <= HEADER_LEN, "{largest} bytes were read");
    }

    #[test]
    fn offsets_rise_and_epochs_do_not_fall() {
        let header = |offset, epoch| BatchHeader {
            base_offset: offset,
            partition_leader_epoch: LeaderEpoch(epoch),
            ..BatchHeader::parse(&batch(b"a")).unwrap()
        };
        let start = BatchOrder {
            next_offset: 5,
            epoch: LeaderEpoch(2),
        };
        for (offset, epoch, is_right) in [(5, 2, true), (9, 3, true), (4, 2, false), (5, 1, false)] {
            let mut order = start;
            let followed = order.follow(&header(offset, epoch));
            assert_eq!(followed.is_ok(), is_right, "{offset} of epoch {epoch}");
            assert_eq!(order != start, is_right);
        }
    }
}
