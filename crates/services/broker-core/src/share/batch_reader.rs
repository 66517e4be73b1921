//! Reads the batches that a fetch from a share partition can deliver, and hardly any other bytes.
//!
//! A fetch asks for a number of records, but the log reads a number of bytes. So the reader takes one batch, and then
//! sizes each further read by the last batch.

use std::sync::Arc;

use bytes::Bytes;
use strom_locks::Mutex;
use strom_records::BatchHeader;
use strom_share_partitions::FetchPlan;
use strom_types::{ErrorCode, Offset};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::batch_pieces::BatchPieces;
use super::batches::ReadBatches;
use crate::partition::FetchedPartition;

/// Memory of a broker for batches that are delivered in parts.
pub(super) const KEPT_BYTES_MAX: usize = 32 << 20;
/// Limits the waste if the next records are much smaller than the last ones.
const STEP_BYTES_MAX: usize = 256 << 10;
/// A read of several batches usually ends within one, whose bytes are wasted. So fewer batches are read one by one.
const STEP_BATCHES_MIN: usize = 16;
/// The log returns the whole first batch, however small the limit is.
const ONE_BATCH: usize = 1;

/// The reader of one share partition.
pub(super) struct ShareBatchReader {
    /// One permit for each byte of the batches that the broker keeps.
    memory: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last batch that was read. The next ones are probably similar.
    last: Option<BatchHeader>,
    kept: Option<KeptBatch>,
}

/// A batch of which consumers have only got the first records.
struct KeptBatch {
    header: BatchHeader,
    bytes: Bytes,
    _memory: OwnedSemaphorePermit,
}

/// What a fetch needs from a partition.
#[derive(Clone, Copy)]
pub(super) struct WantedBatches {
    pub(super) plan: FetchPlan,
    pub(super) records_max: usize,
    /// The end of the readable records.
    pub(super) end: Offset,
    pub(super) bytes_max: usize,
    /// The first batch may exceed `bytes_max`.
    pub(super) min_one: bool,
    /// The limit for a batch that is decompressed for its keys.
    pub(super) decompressed_max: usize,
}

impl WantedBatches {
    /// Number of offsets to read, if the log has them.
    fn offsets(&self) -> usize {
        count(self.plan.offset, self.plan.last_offset).min(self.records_max)
    }

    /// Number of offsets that the log has of these.
    pub(super) fn readable_offsets(&self) -> usize {
        self.offsets().min(count(self.plan.offset, self.end - 1))
    }

    /// Number of offsets in these batches that the fetch may get.
    pub(super) fn offsets_in(&self, pieces: &BatchPieces) -> usize {
        let batches = pieces.headers.iter().filter(|(header, _)| !header.is_control());
        batches
            .map(|(header, _)| count(header.base_offset.max(self.plan.offset), header.last_offset()))
            .sum()
    }

    /// The offset and the size of the next read. `None` = the fetch has enough.
    fn next_read(&self, pieces: &BatchPieces) -> Option<(Offset, usize)> {
        let missing = self.offsets().saturating_sub(self.offsets_in(pieces));
        let Some((last, _)) = pieces.headers.last() else {
            return Some((self.plan.offset, ONE_BATCH));
        };
        let room = self.bytes_max.saturating_sub(pieces.len());
        if missing == 0 || last.next_offset() >= self.end || last.total_len() > room {
            return None;
        }
        let bytes = bytes_like(last, missing).min(room).min(STEP_BYTES_MAX);
        let is_worthwhile = bytes / STEP_BATCHES_MIN >= last.total_len();
        Some((last.next_offset(), if is_worthwhile { bytes } else { ONE_BATCH }))
    }
}

impl ShareBatchReader {
    pub(super) fn new(memory: Arc<Semaphore>) -> Self {
        ShareBatchReader {
            memory,
            state: Mutex::default(),
        }
    }

    /// The size for a read from the object store, which cannot be done in steps.
    pub(super) fn estimate_bytes(&self, wanted: &WantedBatches) -> usize {
        let last = self.state.lock().last;
        let bytes = last.map(|last| bytes_like(&last, wanted.offsets()).saturating_add(last.total_len()));
        bytes.unwrap_or(STEP_BYTES_MAX).min(wanted.bytes_max)
    }

    /// `read_log` reads at least one batch from an offset on, and at most this number of bytes. `None` is passed on.
    pub(super) fn read(
        &self,
        wanted: &WantedBatches,
        mut read_log: impl FnMut(Offset, usize) -> Result<Option<FetchedPartition>, ErrorCode>,
    ) -> Result<Option<ReadBatches>, ErrorCode> {
        let state = self.state.lock();
        let is_too_large =
            !wanted.min_one && state.last.is_some_and(|last| last.total_len() > wanted.bytes_max);
        if wanted.records_max == 0 || is_too_large {
            return Ok(Some(ReadBatches::default()));
        }
        let kept = state.kept.as_ref().filter(|kept| {
            contains(&kept.header, wanted.plan.offset)
                && (wanted.min_one || kept.bytes.len() <= wanted.bytes_max)
        });
        let mut pieces = BatchPieces::new(kept.map(|kept| kept.bytes.clone()))?;
        drop(state);
        let mut aborted = Vec::new();
        while let Some((offset, bytes)) = wanted.next_read(&pieces) {
            let is_first = pieces.headers.is_empty();
            let part = match read_log(offset, bytes) {
                Ok(Some(part)) => part,
                Ok(None) => return Ok(None),
                Err(code) if is_first => return Err(code),
                // The records before the error are delivered first.
                Err(_) => break,
            };
            let fits = pieces.len() + part.len <= wanted.bytes_max || is_first && wanted.min_one;
            if part.len == 0 || !fits {
                break;
            }
            pieces.append(part.pieces)?;
            aborted.extend(part.aborted);
        }
        if let Some((last, _)) = pieces.headers.last() {
            self.state.lock().last = Some(*last);
        }
        ReadBatches::new(pieces, &aborted, wanted.plan.keys_from, wanted.decompressed_max).map(Some)
    }

    /// Keeps the batch with the `last` delivered record for the next fetch, unless that was its last record.
    pub(super) fn delivered(&self, read: &ReadBatches, last: Offset) {
        let mut headers = read.pieces.headers.iter();
        let divided = headers.find(|(header, _)| contains(header, last) && last < header.last_offset());
        let mut state = self.state.lock();
        state
            .kept
            .take_if(|kept| divided.is_none_or(|(header, _)| *header != kept.header));
        if state.kept.is_none()
            && let Some((header, range)) = divided
            && let Ok(bytes) = u32::try_from(range.len())
            && let Ok(memory) = self.memory.clone().try_acquire_many_owned(bytes)
        {
            // A slice would keep the buffer of the whole read.
            let slices: Vec<Bytes> = read.pieces.slices(range.clone()).collect();
            state.kept = Some(KeptBatch {
                header: *header,
                bytes: slices.concat().into(),
                _memory: memory,
            });
        }
    }

    /// Call this when the group's isolation level may have changed.
    pub(super) fn drop_kept_batch(&self) {
        self.state.lock().kept = None;
    }
}

fn contains(header: &BatchHeader, offset: Offset) -> bool {
    (header.base_offset..=header.last_offset()).contains(&offset)
}

/// Number of offsets from `first` to `last`.
fn count(first: Offset, last: Offset) -> usize {
    usize::try_from(last.saturating_sub(first).saturating_add(1)).unwrap_or(0)
}

/// The size of this number of offsets in batches like the given one.
fn bytes_like(header: &BatchHeader, offsets: usize) -> usize {
    let batches = offsets.div_ceil(count(header.base_offset, header.last_offset()).max(1));
    batches.saturating_mul(header.total_len())
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use smallvec::SmallVec;
    use strom_records::{BatchBuilder, NewRecord, patch_in_place};
    use strom_types::LeaderEpoch;

    use super::*;

    const RECORDS: usize = 4_000;

    /// A log with batches of the same size. Like a file, it reads all requested bytes.
    struct Backlog {
        batches: Vec<Bytes>,
        bytes_read: usize,
        reader: ShareBatchReader,
    }

    impl Backlog {
        fn new(batch_records: usize) -> Self {
            let mut batch = BatchBuilder::new();
            for _ in 0..batch_records {
                let record = NewRecord {
                    value: Some(&[7; 100]),
                    ..NewRecord::default()
                };
                batch.push(&record).unwrap();
            }
            let batch = batch.build().unwrap();
            let at = |offset: usize| {
                let offset = Offset::try_from(offset).unwrap();
                patch_in_place(BytesMut::from(&batch[..]), offset, LeaderEpoch(1)).unwrap()
            };
            Backlog {
                batches: (0..RECORDS).step_by(batch_records).map(at).collect(),
                bytes_read: 0,
                reader: ShareBatchReader::new(Arc::new(Semaphore::new(KEPT_BYTES_MAX))),
            }
        }

        fn read(&mut self, wanted: &WantedBatches) -> ReadBatches {
            let (batch_records, batch_bytes) = (RECORDS / self.batches.len(), self.batches[0].len());
            let read = self.reader.read(wanted, |offset, bytes| {
                let bytes = bytes.max(batch_bytes);
                self.bytes_read += bytes;
                let batches = self
                    .batches
                    .iter()
                    .skip(usize::try_from(offset).unwrap() / batch_records);
                let batches: Vec<Bytes> = batches.take(bytes / batch_bytes).cloned().collect();
                let records = Bytes::from(batches.concat());
                Ok(Some(FetchedPartition {
                    len: records.len(),
                    pieces: SmallVec::from([records]),
                    ..FetchedPartition::default()
                }))
            });
            read.unwrap().unwrap()
        }
    }

    fn wanted(offset: Offset, records: Offset) -> WantedBatches {
        WantedBatches {
            plan: FetchPlan {
                offset,
                last_offset: offset + records - 1,
                keys_from: None,
            },
            records_max: usize::MAX,
            end: Offset::try_from(RECORDS).unwrap(),
            bytes_max: 8 << 20,
            min_one: true,
            decompressed_max: 0,
        }
    }

    #[test]
    fn each_byte_of_a_backlog_is_read_once() {
        for (batch_records, records_max) in [(1, 1), (1, 500), (10, 7), (160, 1), (160, 500), (2_000, 500)] {
            let mut log = Backlog::new(batch_records);
            let mut offset = 0;
            while offset < Offset::try_from(RECORDS).unwrap() {
                let wanted = wanted(offset, records_max);
                let read = log.read(&wanted);
                let last = wanted.plan.last_offset.min(wanted.end - 1);
                assert!(read.fetched.last().unwrap().last_offset >= last);
                log.reader.delivered(&read, last);
                offset = last + 1;
            }
            assert_eq!(
                log.bytes_read,
                log.batches.concat().len(),
                "{batch_records}, {records_max}"
            );
            assert_eq!(log.reader.memory.available_permits(), KEPT_BYTES_MAX);
        }
    }

    #[test]
    fn nothing_is_read_that_the_reply_has_no_room_for() {
        let mut log = Backlog::new(100);
        let batch_bytes = log.batches[0].len();
        let mut batches = |bytes_max, min_one, records_max| {
            let wanted = WantedBatches {
                bytes_max,
                min_one,
                records_max,
                ..wanted(0, 500)
            };
            log.read(&wanted).fetched.len()
        };
        assert_eq!(batches(1, true, 500), 1);
        assert_eq!(batches(batch_bytes - 1, false, 500), 0);
        assert_eq!(batches(3 * batch_bytes - 1, false, 500), 2);
        assert_eq!(batches(8 << 20, false, 0), 0);
        assert_eq!(log.bytes_read, 3 * batch_bytes);
    }
}
