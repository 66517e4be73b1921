//! Reads the records for a consumer, within bounds that the partition has admitted.

use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use strom_log::Log;
use strom_proto::local_channel::FileRange;
use strom_replication::{EpochEnd, FetchBounds};
use strom_types::{ErrorCode, LeaderEpoch, Offset};

use super::UnifiedLog;
use super::lent_segment::LentSegment;
use crate::partition::{RemoteRecords, Source};

/// One partition of a fetch request.
#[derive(Clone, Copy, Debug)]
pub struct PartitionRead {
    pub offset: Offset,
    /// `None` = the consumer does not send it.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    pub read_committed: bool,
    pub max_bytes: usize,
    /// The whole first batch is returned, however large (KIP-74).
    pub min_one: bool,
}

/// Producer id and first offset of each transaction.
type AbortedTransactions = Vec<(i64, Offset)>;

/// The result of a read. `pieces` together are whole batches, the first of which contains the
/// requested offset. A batch's header may be a separate piece.
#[derive(Clone, Debug, Default)]
pub struct FetchedPartition {
    pub pieces: SmallVec<Bytes, 1>,
    /// The bytes that follow `pieces`, only from [`Source::FileRanges`].
    pub range: Option<FileRange>,
    pub len: usize,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// Includes records that only the object store has. -1 = it is not known yet where they begin.
    pub log_start: Offset,
    pub aborted: AbortedTransactions,
    /// There are records, but the object store has not returned them in time. The next fetch will find them.
    pub is_late: bool,
    /// Where the consumer's log diverges from this one. Then there are no records.
    pub diverging: Option<EpochEnd>,
}

/// Records in one or more buffers.
struct RecordsRead {
    pieces: SmallVec<Bytes, 1>,
    range: Option<FileRange>,
    len: usize,
    next_offset: Offset,
}

impl UnifiedLog {
    /// Reads records that this replica has.
    pub(in crate::partition) fn read_local(
        &self,
        read: &PartitionRead,
        end: Offset,
        source: Source<'_>,
        mut part: FetchedPartition,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        if read.offset >= end {
            return Ok(Some(part));
        }
        let found = if read.read_committed {
            self.read_with_aborted(read, end, source)
        } else {
            let records = read_records(&self.local(), read, end, source);
            records.map(|records| records.map(|records| (records, Vec::new())))
        };
        let found = match found {
            // Retention has moved the local log start offset meanwhile.
            Err(ErrorCode::OffsetOutOfRange) if self.is_only_remote(read.offset)? => {
                part.is_late = true;
                return Ok((!matches!(source, Source::Memory)).then_some(part));
            }
            found => found?,
        };
        let Some((records, aborted)) = found else {
            return Ok(None);
        };
        (part.pieces, part.range, part.len) = (records.pieces, records.range, records.len);
        part.aborted = aborted;
        Ok(Some(part))
    }

    /// Returns what was read from the object store.
    pub(in crate::partition) fn read_remote(
        &self,
        remote: Option<RemoteRecords>,
        bounds: FetchBounds,
        read: &PartitionRead,
        end: Offset,
        mut part: FetchedPartition,
    ) -> Result<Option<FetchedPartition>, ErrorCode> {
        match remote {
            Some(gap) if gap.records.is_empty() && gap.next_offset >= bounds.log_start => {
                let read = PartitionRead {
                    offset: gap.next_offset,
                    ..*read
                };
                return self.read_local(&read, end, Source::Files(None), part);
            }
            Some(remote) => {
                part.len = remote.records.len();
                part.pieces = SmallVec::from([remote.records]);
                let aborted = remote.aborted.iter();
                part.aborted = aborted
                    .map(|txn| (txn.producer_id.get(), txn.first_offset))
                    .collect();
            }
            None => {}
        }
        part.is_late = part.len == 0;
        Ok(Some(part))
    }

    /// Reads records with the aborted transactions among them. Compaction removes aborted records together with
    /// their index entries, so a read that overlaps with it starts over.
    fn read_with_aborted(
        &self,
        read: &PartitionRead,
        end: Offset,
        source: Source<'_>,
    ) -> Result<Option<(RecordsRead, AbortedTransactions)>, ErrorCode> {
        loop {
            let log = self.local();
            let layout = log.layout();
            let Some(records) = read_records(&log, read, end, source)? else {
                return Ok(None);
            };
            if records.len == 0 {
                return Ok(Some((records, Vec::new())));
            }
            let aborted = if matches!(source, Source::Memory) {
                log.aborted_transactions_in_memory(read.offset, records.next_offset)
            } else {
                log.aborted_transactions(read.offset, records.next_offset)
                    .map(Some)
            };
            let Some(aborted) = aborted.map_err(|e| e.code())? else {
                return Ok(None);
            };
            if log.layout() == layout {
                let aborted = aborted
                    .iter()
                    .map(|txn| (txn.producer_id.get(), txn.first_offset));
                return Ok(Some((records, aborted.collect())));
            }
        }
    }
}

/// Reads records up to `end`. `None` = they are not in memory.
fn read_records(
    log: &Log,
    read: &PartitionRead,
    end: Offset,
    source: Source<'_>,
) -> Result<Option<RecordsRead>, ErrorCode> {
    let tail = log.read_tail(read.offset, read.max_bytes, end, read.min_one);
    if let Some(tail) = tail.map_err(|e| e.code())? {
        return Ok(Some(RecordsRead {
            len: tail.size_bytes,
            pieces: tail.pieces.into(),
            range: None,
            next_offset: tail.next_offset,
        }));
    }
    let lent = match source {
        Source::Memory => return Ok(None),
        Source::Files(_) => None,
        Source::FileRanges(_) => {
            (log.lending().lend(read.offset, read.max_bytes, end, read.min_one)).map_err(|e| e.code())?
        }
    };
    if let Some(lent) = lent {
        let range = FileRange {
            file: Arc::new(LentSegment::new(lent.file)),
            bytes: lent.rest,
        };
        return Ok(Some(RecordsRead {
            len: lent.header.len() + range.remaining(),
            pieces: SmallVec::from([lent.header]),
            range: Some(range),
            next_offset: lent.next_offset,
        }));
    }
    let chunk = log.read(read.offset, read.max_bytes, end, read.min_one);
    let chunk = chunk.map_err(|e| e.code())?;
    Ok(Some(RecordsRead {
        len: chunk.records.len(),
        pieces: SmallVec::from([chunk.records]),
        range: None,
        next_offset: chunk.next_offset,
    }))
}
