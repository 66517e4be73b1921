//! Joins small batches without a producer id, so that they need only one request.

use bytes::Bytes;

use crate::batches::Batch;
use crate::builder::BatchBuilder;
use crate::codec::{Codec, Compression};
use crate::resend::ResendError;

/// One batch with the records of all, in their order and with the codec of the first compressed one. Fails if that takes
/// more than `bytes_max` of decompressed records.
pub fn merge_batches(batches: &[Batch], bytes_max: usize) -> Result<Bytes, ResendError> {
    let mut codecs = batches.iter().filter_map(|batch| batch.header.codec().ok());
    let codec = codecs.find(|codec| *codec != Codec::None);
    let mut merged = BatchBuilder::new().compression(Compression::of(codec.unwrap_or(Codec::None)));
    for batch in batches {
        for record in batch.records(bytes_max.saturating_sub(merged.uncompressed_len()))? {
            let mut record = record?;
            record.offset = merged.count().into();
            merged.push_record(&record)?;
        }
    }
    Ok(merged.build()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NewRecord;

    fn batch(codec: Codec, timestamps: &[i64]) -> Batch {
        let mut builder = BatchBuilder::new().compression(Compression::of(codec));
        for &timestamp in timestamps {
            let record = NewRecord {
                timestamp,
                key: Some(&timestamp.to_be_bytes()),
                value: Some(&[7; 1_000]),
                headers: &[(b"trace", None)],
            };
            builder.push(&record).unwrap();
        }
        Batch::whole(builder.build().unwrap()).unwrap()
    }

    #[test]
    fn merged_batches_equal_one_with_all_records() {
        let parts = [
            batch(Codec::None, &[50, 60]),
            batch(Codec::Lz4, &[10]),
            batch(Codec::Gzip, &[70, 20]),
        ];
        assert_eq!(
            merge_batches(&parts, 1 << 20).unwrap(),
            batch(Codec::Lz4, &[50, 60, 10, 70, 20]).bytes
        );
        assert!(merge_batches(&parts, 4_000).is_err());
    }
}
