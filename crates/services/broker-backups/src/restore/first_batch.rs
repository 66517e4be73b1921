//! Removes the records below the log start from the first batch of a restored log.

use strom_backup_reader::StoredRecords;
use strom_records::{
    BatchBuilder, BatchHeader, BatchIter, Compression, MAX_STORED_BATCH_BYTES, without_records,
};
use strom_types::Offset;

/// Lets the first batch begin at the log start. Its deleted records would otherwise outlive a purge, and enter the new
/// topic's trash.
pub(super) fn starting_at(read: StoredRecords, start: Offset) -> StoredRecords {
    rewritten(&read, start).unwrap_or(read)
}

/// `None` if `start` is not inside the first batch, or if that cannot be decoded.
fn rewritten(read: &StoredRecords, start: Offset) -> Option<StoredRecords> {
    let deleted = i32::try_from(start - read.base_offset)
        .ok()
        .filter(|count| *count > 0)?;
    let first = BatchIter::new(read.records.clone()).next()?.ok()?;
    if deleted > first.header.last_offset_delta || first.verify_crc().is_err() {
        return None;
    }
    let up_to_start = BatchHeader {
        last_offset_delta: deleted,
        ..first.header
    };
    let header = BatchHeader {
        base_offset: start,
        base_sequence: up_to_start.last_sequence(),
        last_offset_delta: first.header.last_offset_delta - deleted,
        ..first.header
    };
    let mut builder = BatchBuilder::replacing(&header, Compression::of(header.codec().ok()?));
    for record in first.records(MAX_STORED_BATCH_BYTES).ok()? {
        let record = record.ok()?;
        if record.offset >= start {
            builder.push_record(&record).ok()?;
        }
    }
    let batch = match builder.is_empty() {
        true => without_records(&header),
        false => builder.build(),
    };
    Some(StoredRecords {
        records: [batch.ok()?, read.records.slice(first.bytes.len()..)]
            .concat()
            .into(),
        base_offset: start,
        next_offset: read.next_offset,
    })
}

#[cfg(test)]
mod tests {
    use strom_records::NewRecord;

    use super::*;

    #[test]
    fn the_other_records_keep_their_offsets_and_timestamps() {
        let mut builder = BatchBuilder::new();
        for timestamp in [70, 80, 90] {
            builder
                .push(&NewRecord {
                    timestamp,
                    ..Default::default()
                })
                .unwrap();
        }
        let whole = StoredRecords {
            records: builder.build().unwrap(),
            base_offset: 0,
            next_offset: 3,
        };
        for start in [0, 3] {
            assert_eq!(starting_at(whole.clone(), start), whole);
        }
        let batch = BatchIter::new(starting_at(whole, 1).records)
            .next()
            .unwrap()
            .unwrap();
        batch.verify_crc().unwrap();
        assert_eq!((batch.header.base_offset, batch.header.next_offset()), (1, 3));
        let records = batch.records(MAX_STORED_BATCH_BYTES).unwrap().flatten();
        assert!(
            records
                .map(|record| (record.offset, record.timestamp))
                .eq([(1, 80), (2, 90)])
        );
    }
}
