//! Records from the object store, which a fetch reads before it takes the partition's bounds.

use bytes::Bytes;
use strom_records::first_batch_containing;
use strom_remote_log::AbortedTransaction;
use strom_types::{ErrorCode, LeaderEpoch, Offset};

/// What a read from the object store has returned. `None` = the records have not arrived in time.
pub(crate) type RemoteOutcome = Result<Option<RemoteRecords>, ErrorCode>;

/// The records of one partition between two offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteRecords {
    /// The leadership in which they were read. Another leader may have replaced them (unclean leader election).
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) first_offset: Offset,
    /// Exclusive. Without records there is a gap up to it, as compaction leaves it.
    pub(crate) next_offset: Offset,
    /// Whole batches.
    pub(crate) records: Bytes,
    /// Those that overlap with the records. Empty for a read_uncommitted consumer.
    pub(crate) aborted: Vec<AbortedTransaction>,
}

impl RemoteRecords {
    /// The records from `offset` on. `None` if that offset was not read: another consumer of a share group may have moved
    /// on meanwhile.
    pub(super) fn starting_at(&self, offset: Offset) -> Option<RemoteRecords> {
        if !(self.first_offset..self.next_offset).contains(&offset) {
            return None;
        }
        let mut rest = self.clone();
        if offset > self.first_offset && !self.records.is_empty() {
            let (position, _) = first_batch_containing(&self.records, offset).ok()??;
            rest.first_offset = offset;
            rest.records = self.records.slice(position..);
            // Consumers would drop later records of a producer whose marker they do not see.
            rest.aborted.retain(|txn| txn.last_offset >= offset);
        }
        Some(rest)
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use strom_records::{BatchBuilder, NewRecord, patch_in_place};
    use strom_types::ProducerId;

    use super::*;

    /// Two records.
    fn batch(offset: Offset) -> Bytes {
        let mut batch = BatchBuilder::new();
        for value in [b"a", b"b"] {
            let record = NewRecord {
                value: Some(value),
                ..NewRecord::default()
            };
            batch.push(&record).unwrap();
        }
        let own = BytesMut::from(&batch.build().unwrap()[..]);
        patch_in_place(own, offset, LeaderEpoch(1)).unwrap()
    }

    #[test]
    fn the_rest_begins_with_the_batch_that_contains_the_offset() {
        let aborted = |producer_id, first_offset, last_offset| AbortedTransaction {
            producer_id: ProducerId(producer_id),
            first_offset,
            last_offset,
        };
        let read = RemoteRecords {
            leader_epoch: LeaderEpoch(1),
            first_offset: 4,
            next_offset: 8,
            records: [batch(4), batch(6)].concat().into(),
            aborted: vec![aborted(1, 2, 5), aborted(2, 4, 7)],
        };
        assert_eq!(read.starting_at(4), Some(read.clone()));
        let rest = read.starting_at(7).unwrap();
        assert_eq!(rest.records, batch(6));
        assert_eq!(rest.aborted, [aborted(2, 4, 7)]);
        assert_eq!(read.starting_at(3), None);
        assert_eq!(read.starting_at(8), None);
    }
}
