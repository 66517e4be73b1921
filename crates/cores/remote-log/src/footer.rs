//! The footer of a segment's object: what a reader needs besides the records.

use bytes::Bytes;
use strom_proto::v1;
use strom_types::{LeaderEpoch, Offset, ProducerId};
use uuid::Uuid;

use crate::epochs;
use crate::frame::{FOOTER, FormatError};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SegmentFooter {
    /// One entry for about 64 KiB of records, in ascending order.
    pub index: Vec<IndexEntry>,
    /// Aborted transactions with records or their marker in the segment, so it is read without its neighbours.
    pub aborted: Vec<AbortedTransaction>,
    /// The leader epochs of the records, and where they begin.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The log's producer snapshot at the end of the segment, in the format of `strom-log`. `None` if the log has none
    /// there.
    pub producers: Option<Bytes>,
    /// The offset after the object's records. `None` in objects of feature level 8.
    pub end_offset: Option<Offset>,
    /// The UUID in the object's name, which identifies it even without a manifest. `None` in objects of releases before 0.5.
    pub uuid: Option<Uuid>,
    /// CRC-32C of the headers of all batches. Each header has the CRC of its records, so this covers every byte before the
    /// footer. `None` in objects of releases before 0.5.
    pub batches_crc: Option<u32>,
}

/// A record batch in a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexEntry {
    pub base_offset: Offset,
    /// Where the batch begins in the object.
    pub position: u64,
    /// Largest timestamp of all batches before this one. -1 = none.
    pub newest_before_ms: i64,
}

/// A transaction that was aborted (Kafka's `AbortedTxn`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the marker.
    pub last_offset: Offset,
}

impl SegmentFooter {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let index = self.index.iter().map(|entry| v1::RemoteIndexEntry {
            base_offset: entry.base_offset,
            position: entry.position,
            newest_before_ms: entry.newest_before_ms,
        });
        let aborted = self.aborted.iter().map(|txn| v1::RemoteAbortedTransaction {
            producer_id: txn.producer_id.get(),
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
        });
        FOOTER.encode(&v1::RemoteSegmentFooter {
            index: index.collect(),
            aborted: aborted.collect(),
            leader_epochs: epochs::to_proto(&self.leader_epochs),
            producers: self.producers.clone(),
            end_offset: self.end_offset.unwrap_or(0),
            uuid: self
                .uuid
                .map_or_else(Bytes::new, |uuid| Bytes::copy_from_slice(uuid.as_bytes())),
            batches_crc: self.batches_crc,
        })
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<SegmentFooter, FormatError> {
        let message: v1::RemoteSegmentFooter = FOOTER.decode(bytes)?;
        let index = message.index.iter().map(|entry| IndexEntry {
            base_offset: entry.base_offset,
            position: entry.position,
            newest_before_ms: entry.newest_before_ms,
        });
        let aborted = message.aborted.iter().map(|txn| AbortedTransaction {
            producer_id: ProducerId(txn.producer_id),
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
        });
        let footer = SegmentFooter {
            index: index.collect(),
            aborted: aborted.collect(),
            leader_epochs: epochs::from_proto(&message.leader_epochs)
                .ok_or(FormatError::Damaged("the leader epochs are out of order"))?,
            producers: message.producers,
            end_offset: (message.end_offset > 0).then_some(message.end_offset),
            uuid: Uuid::from_slice(&message.uuid).ok(),
            batches_crc: message.batches_crc,
        };
        let ascends = footer.index.is_sorted_by(|a, b| {
            a.base_offset < b.base_offset
                && a.position < b.position
                && a.newest_before_ms <= b.newest_before_ms
        });
        match ascends {
            true => Ok(footer),
            false => Err(FormatError::Damaged("the index is out of order")),
        }
    }

    /// The footer at the end of these bytes, and its length. Records may look like one, so the last candidate counts.
    pub(crate) fn find(tail: &Bytes) -> Option<(SegmentFooter, usize)> {
        let candidates = tail.windows(FOOTER.magic.len()).enumerate().rev();
        let mut starts = candidates.filter(|(_, bytes)| *bytes == FOOTER.magic);
        starts.find_map(|(at, _)| Some((Self::decode(&tail.slice(at..)).ok()?, tail.len() - at)))
    }

    /// The producers at the end of the segment. After an unclean leader election, a segment may end earlier than its
    /// object, and then they are unknown.
    pub fn producers_at(self, end_offset: Offset) -> Option<Bytes> {
        let is_whole = match self.end_offset {
            Some(object_end) => object_end == end_offset,
            None => self.index.last().is_none_or(|last| last.base_offset < end_offset),
        };
        self.producers.filter(|_| is_whole)
    }

    /// Where to begin to read in order to find `offset`: at a batch that contains it or an earlier one.
    pub fn position(&self, offset: Offset) -> u64 {
        self.position_before(self.index.partition_point(|entry| entry.base_offset <= offset))
    }

    /// Where to begin to read in order to find the first record with this timestamp or a later one.
    pub fn position_for_timestamp(&self, timestamp: i64) -> u64 {
        let next = self
            .index
            .partition_point(|entry| entry.newest_before_ms < timestamp);
        self.position_before(next)
    }

    /// The largest timestamp of the records up to about this offset, as precise as the index. -1 if that is unknown, as
    /// in a segment with a single entry.
    pub fn timestamp_at(&self, offset: Offset) -> i64 {
        let next = self.index.partition_point(|entry| entry.base_offset <= offset);
        let entry = self.index.get(next).or(self.index.last());
        entry.map_or(-1, |entry| entry.newest_before_ms)
    }

    /// Bytes of memory that the lists and the producer snapshot take.
    pub fn size_in_memory(&self) -> usize {
        size_of_val(self.index.as_slice())
            + size_of_val(self.aborted.as_slice())
            + size_of_val(self.leader_epochs.as_slice())
            + self.producers.as_ref().map_or(0, Bytes::len)
    }

    fn position_before(&self, next: usize) -> u64 {
        let entry = next.checked_sub(1).and_then(|at| self.index.get(at));
        entry.map_or(0, |entry| entry.position)
    }
}
