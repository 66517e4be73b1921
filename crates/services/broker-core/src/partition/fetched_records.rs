//! Checks records that one log receives from another.

use bytes::Bytes;
use strom_records::BatchIter;
use strom_replication::FetchedRecords;
use strom_types::Offset;

/// The largest valid offset.
pub const OFFSET_MAX: Offset = i64::MAX / 2;

/// Checks rule F3 and the first half of rule E5 of `strom-replication`: the batches are complete, their CRCs are
/// correct, offsets increase, and epochs do not decrease. Compaction may leave gaps between the offsets.
pub(crate) fn check_records(records: &Bytes) -> Option<FetchedRecords> {
    let mut found: Option<(FetchedRecords, Offset)> = None;
    let mut walk = BatchIter::new(records.clone());
    for batch in &mut walk {
        let batch = batch.ok()?;
        let header = &batch.header;
        let epoch = header.partition_leader_epoch;
        if header.last_offset_delta < 0 || !(0..=OFFSET_MAX).contains(&header.base_offset) {
            return None;
        }
        batch.verify_crc().ok()?;
        let next = header.next_offset();
        found = Some(match found {
            None => {
                let records = FetchedRecords {
                    base_offset: header.base_offset,
                    first_epoch: epoch,
                    last_epoch: epoch,
                };
                (records, next)
            }
            Some((records, expected)) => {
                if header.base_offset < expected || epoch < records.last_epoch {
                    return None;
                }
                let records = FetchedRecords {
                    last_epoch: epoch,
                    ..records
                };
                (records, next)
            }
        });
    }
    found
        .filter(|_| walk.tail().is_empty())
        .map(|(records, _)| records)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use strom_records::{BatchBuilder, NewRecord, patch_in_place};
    use strom_types::LeaderEpoch;

    use super::*;

    fn batch(offset: Offset, epoch: i32) -> Bytes {
        let mut batch = BatchBuilder::new();
        for value in [b"a", b"b"] {
            let record = NewRecord {
                value: Some(value),
                ..NewRecord::default()
            };
            batch.push(&record).unwrap();
        }
        let own = BytesMut::from(&batch.build().unwrap()[..]);
        patch_in_place(own, offset, LeaderEpoch(epoch)).unwrap()
    }

    fn all(batches: &[Bytes]) -> Option<FetchedRecords> {
        check_records(&batches.concat().into())
    }

    #[test]
    fn complete_batches_with_increasing_offsets_and_epochs_pass() {
        let found = all(&[batch(4, 2), batch(6, 2), batch(9, 5)]).unwrap();
        assert_eq!(found.base_offset, 4);
        assert_eq!(
            (found.first_epoch, found.last_epoch),
            (LeaderEpoch(2), LeaderEpoch(5))
        );
    }

    #[test]
    fn damaged_or_unordered_batches_are_rejected() {
        assert_eq!(all(&[batch(4, 2), batch(5, 2)]), None, "an overlap");
        assert_eq!(all(&[batch(4, 2), batch(6, 1)]), None, "a decreasing epoch");
        assert_eq!(all(&[batch(OFFSET_MAX + 1, 2)]), None, "an impossible offset");
        assert_eq!(all(&[batch(-1, 2)]), None, "a negative offset");
        let good = batch(0, 1);
        for at in 0..good.len() {
            assert_eq!(check_records(&good.slice(..at)), None, "cut at {at}");
            // Offset and epoch are not under the CRC.
            if at >= 16 {
                let mut flipped = good.to_vec();
                flipped[at] ^= 1;
                assert_eq!(check_records(&flipped.into()), None, "bit flipped in byte {at}");
            }
        }
    }
}
