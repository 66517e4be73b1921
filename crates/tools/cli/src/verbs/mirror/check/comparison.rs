//! Compares the records that two clusters have returned for the same partition.

use std::collections::{BTreeMap, BTreeSet};

use strom_records::{Batch, MAX_STORED_BATCH_BYTES, Record, RecordError, TimestampType};
use strom_types::Offset;

/// Limit of offsets that are reported for one comparison.
const OFFSETS_MAX: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Comparison {
    /// Everything before this offset was compared.
    pub(super) until: Offset,
    /// Number of compared records.
    pub(super) records: u64,
    /// The first offsets with different records.
    pub(super) differing: Vec<Offset>,
}

/// Compares what both clusters have from `from` on, as far as both have returned it. Compaction may have removed records
/// in only one of them, so only offsets that both have count in a compacted topic.
pub(super) fn compare(
    source: &[Batch],
    copy: &[Batch],
    from: Offset,
    is_compacted: bool,
) -> Result<Comparison, RecordError> {
    let end = |batches: &[Batch]| batches.last().map_or(from, |last| last.header.next_offset());
    let until = end(source).min(end(copy));
    let identities = |batches: &[Batch]| -> BTreeSet<_> { batches.iter().map(identity).collect() };
    let (of_source, of_copy) = (identities(source), identities(copy));
    let same: BTreeSet<_> = of_source.intersection(&of_copy).copied().collect();
    let same_records = source.iter().filter(|batch| same.contains(&identity(batch)));
    let same_records: u64 = same_records
        .map(|batch| u64::try_from(batch.header.record_count).unwrap_or(0))
        .sum();
    // A reverse copy writes them in place of records that no consumer sees.
    let fillers = source.iter().map(|batch| batch.header);
    let fillers = fillers.filter(|header| header.is_control() && header.producer_id.is_of_reverse_copy());
    let filled: BTreeSet<Offset> = fillers.map(|header| header.base_offset).collect();
    let others = |batches: &[Batch]| -> Result<_, RecordError> {
        let others = batches.iter().filter(|batch| !same.contains(&identity(batch)));
        let mut records = records(others, from, until)?;
        records.retain(|offset, _| !filled.contains(offset));
        Ok(records)
    };
    let (source, copy) = (others(source)?, others(copy)?);
    let offsets: BTreeSet<Offset> = source.keys().chain(copy.keys()).copied().collect();
    let differs = |offset: &Offset| match (source.get(offset), copy.get(offset)) {
        (Some(source), Some(copy)) => source != copy,
        _ => !is_compacted,
    };
    Ok(Comparison {
        until,
        records: same_records + u64::try_from(offsets.len()).unwrap_or(u64::MAX),
        differing: offsets.into_iter().filter(differs).take(OFFSETS_MAX).collect(),
    })
}

/// The CRC covers everything but the offset and the leader epoch, which is different in each cluster.
fn identity(batch: &Batch) -> (Offset, Offset, u32) {
    (
        batch.header.base_offset,
        batch.header.last_offset(),
        batch.header.crc,
    )
}

fn records<'a>(
    batches: impl Iterator<Item = &'a Batch>,
    from: Offset,
    until: Offset,
) -> Result<BTreeMap<Offset, Record>, RecordError> {
    let mut records = BTreeMap::new();
    for batch in batches {
        for record in batch.records(MAX_STORED_BATCH_BYTES)? {
            let mut record = record?;
            if batch.header.timestamp_type() == TimestampType::LogAppendTime {
                // Each cluster sets its own time in records that are copied back.
                record.timestamp = 0;
            }
            if (from..until).contains(&record.offset) {
                records.insert(record.offset, record);
            }
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use strom_records::{BatchBuilder, Codec, Compression, MAX_DECOMPRESSED_BYTES, NewRecord};
    use strom_types::LeaderEpoch;

    use super::*;

    fn batch(base: Offset, epoch: i32, values: &[&str]) -> Batch {
        let mut batch = BatchBuilder::new()
            .base_offset(base)
            .leader_epoch(LeaderEpoch(epoch));
        for value in values {
            let record = NewRecord {
                timestamp: 5,
                value: Some(value.as_bytes()),
                ..Default::default()
            };
            batch.push(&record).unwrap();
        }
        Batch::whole(batch.build().unwrap()).unwrap()
    }

    fn compared(source: &[Batch], copy: &[Batch], is_compacted: bool) -> (Offset, u64, Vec<Offset>) {
        let Comparison {
            until,
            records,
            differing,
        } = compare(source, copy, 10, is_compacted).unwrap();
        (until, records, differing)
    }

    #[test]
    fn a_batch_above_the_default_limit_is_compared() {
        let value = vec![0; MAX_DECOMPRESSED_BYTES];
        let record = NewRecord {
            value: Some(&value),
            ..Default::default()
        };
        let mut large = BatchBuilder::new()
            .base_offset(10)
            .compression(Compression::of(Codec::Zstd));
        large.push(&record).unwrap();
        let source = [Batch::whole(large.build().unwrap()).unwrap()];
        assert_eq!(
            compared(&source, &[batch(10, 1, &["a"])], false),
            (11, 1, vec![10])
        );
    }

    #[test]
    fn leader_epochs_do_not_matter() {
        let source = [batch(10, 1, &["a", "b"]), batch(12, 3, &["c"])];
        let copy = [batch(10, 7, &["a", "b"])];
        assert_eq!(compared(&source, &copy, false), (12, 2, vec![]));
        assert_eq!(
            compared(&source, &[], false),
            (10, 0, vec![]),
            "nothing to compare"
        );
    }

    #[test]
    fn changed_and_missing_records_are_found() {
        let source = [batch(10, 1, &["a", "b"]), batch(12, 1, &["c", "d"])];
        let copy = [batch(10, 1, &["a", "x"]), batch(13, 1, &["d"])];
        assert_eq!(compared(&source, &copy, false), (14, 4, vec![11, 12]));
        assert_eq!(
            compared(&source, &copy, true),
            (14, 4, vec![11]),
            "12 may be compacted"
        );
    }
}
