//! Turns stored batches into batches that a producer may send, for another cluster.

use bytes::{Bytes, BytesMut};
use strom_types::{LeaderEpoch, Offset, ProducerBatch};
use thiserror::Error;

use crate::assign::body_of;
use crate::attributes::TimestampType;
use crate::batches::Batch;
use crate::builder::{BatchBuilder, BuildError};
use crate::codec::{Codec, Compression};
use crate::crc::crc_after_change;
use crate::error::RecordError;
use crate::header::BatchHeader;

/// What to send so that a stored batch gets the same offsets in another log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resend {
    /// A batch with the records up to `end`.
    Records { batch: Bytes, end: Offset },
    /// There are no records up to `end`.
    Gap { end: Offset },
}

#[derive(Debug, Error)]
pub enum ResendError {
    #[error(transparent)]
    Read(#[from] RecordError),
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// A whole batch without what the broker has assigned: offset, leader epoch and append time.
pub fn as_produced(batch: &Batch) -> Bytes {
    with_header(batch, batch.header)
}

fn with_header(batch: &Batch, header: BatchHeader) -> Bytes {
    let mut header = BatchHeader {
        attributes: header.attributes.with_timestamp_type(TimestampType::CreateTime),
        ..header.at(0, LeaderEpoch::NONE)
    };
    header.crc = crc_after_change(&batch.header, &header, header.body_len());
    let mut copy = BytesMut::with_capacity(batch.bytes.len());
    copy.extend_from_slice(&header.encode());
    copy.extend_from_slice(&body_of(&batch.bytes));
    copy.freeze()
}

/// What to send at `offset`, given the first batch that ends at or after it. Aborted records and markers are gaps for
/// the caller. A batch that compaction has changed is sent in runs of consecutive offsets.
///
/// With `keeps_producer`, a whole batch of an idempotent producer keeps its id and sequence, so that the producer can
/// continue in the other log. All other batches get the producer of their offset, and belong to no transaction.
pub fn resend_at(
    batch: &Batch,
    offset: Offset,
    keeps_producer: bool,
    decompressed_bytes_max: usize,
) -> Result<Resend, ResendError> {
    let header = batch.header;
    if header.base_offset > offset {
        return Ok(Resend::Gap {
            end: header.base_offset,
        });
    }
    let is_whole = header.base_offset == offset
        && i64::from(header.record_count) == header.next_offset() - offset
        && header.delete_horizon_ms().is_none();
    if !is_whole {
        return next_run(batch, offset, decompressed_bytes_max);
    }
    let is_unique = header.has_producer_id() && !header.producer_id.may_collide();
    let sent = match keeps_producer && is_unique && !header.is_transactional() {
        true => header,
        false => {
            let producer = ProducerBatch::of_reverse_copy(offset);
            BatchHeader {
                attributes: header.attributes.with_transactional(false),
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                base_sequence: producer.sequence,
                ..header
            }
        }
    };
    Ok(Resend::Records {
        batch: with_header(batch, sent),
        end: header.next_offset(),
    })
}

/// The records with consecutive offsets from `offset` on, or the gap before the next one.
fn next_run(batch: &Batch, offset: Offset, decompressed_bytes_max: usize) -> Result<Resend, ResendError> {
    let producer = ProducerBatch::of_reverse_copy(offset);
    let codec = batch.header.codec().unwrap_or(Codec::None);
    let mut run = BatchBuilder::new().compression(Compression::of(codec)).producer(
        producer.id,
        producer.epoch,
        producer.sequence,
    );
    let (mut end, mut gap_end) = (offset, batch.header.next_offset());
    for record in batch.records(decompressed_bytes_max)? {
        let mut record = record?;
        if record.offset > end {
            gap_end = record.offset;
            break;
        }
        if record.offset == end {
            record.offset -= offset;
            run.push_record(&record)?;
            end += 1;
        }
    }
    Ok(match run.is_empty() {
        true => Resend::Gap { end: gap_end },
        false => Resend::Records {
            batch: run.build()?,
            end,
        },
    })
}

#[cfg(test)]
mod tests {
    use strom_types::{ProducerEpoch, ProducerId, WallMs};

    use super::*;
    use crate::{MAX_DECOMPRESSED_BYTES, NewRecord, ProducePolicy, ReceivedBatch, Record, validate_produce};

    const CLIENT: ProducerId = ProducerId(7 << 40);

    /// A batch with the offsets 100 to 105, whose values are their offsets.
    fn stored(builder: BatchBuilder) -> Batch {
        let mut builder = builder.base_offset(100).leader_epoch(LeaderEpoch(3));
        for offset in 100..106 {
            let record = NewRecord {
                value: Some(&[offset]),
                ..NewRecord::default()
            };
            builder.push(&record).unwrap();
        }
        Batch::whole(builder.build().unwrap()).unwrap()
    }

    fn records(batch: &Batch) -> Vec<Record> {
        let records = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
        records.map(Result::unwrap).collect()
    }

    /// The batch as a broker accepts it.
    fn accepted(resend: Resend) -> Batch {
        let Resend::Records { batch, .. } = resend else {
            panic!("{resend:?}");
        };
        validate_produce(&ReceivedBatch::new(batch), &ProducePolicy::defaults(WallMs(0))).unwrap()
    }

    #[test]
    fn only_idempotent_producers_with_unique_ids_are_kept() {
        let of = |id| BatchBuilder::new().producer(id, ProducerEpoch(2), 40);
        let own = ProducerBatch::of_reverse_copy(100).id;
        let cases = [
            (of(CLIENT), true, CLIENT),
            (of(CLIENT).log_append_time(9), true, CLIENT),
            (of(CLIENT), false, own),
            (of(CLIENT).transactional(true), true, own),
            (of(ProducerId(12)), true, own),
            (BatchBuilder::new(), true, own),
        ];
        for (builder, keeps_producer, id) in cases {
            let sent = accepted(resend_at(&stored(builder), 100, keeps_producer, 0).unwrap());
            assert_eq!((sent.header.producer_id, sent.header.record_count), (id, 6));
        }
    }

    #[test]
    fn a_compacted_batch_is_sent_in_runs() {
        let whole = stored(BatchBuilder::new());
        let mut compacted = BatchBuilder::replacing(&whole.header, Compression::of(Codec::Gzip));
        for index in [1, 2, 4] {
            compacted.push_record(&records(&whole)[index]).unwrap();
        }
        let compacted = Batch::whole(compacted.build().unwrap()).unwrap();
        let at = |offset| resend_at(&compacted, offset, true, 1_000).unwrap();
        assert!(resend_at(&compacted, 101, true, 10).is_err());
        let gaps = [98, 100, 103, 105].map(at);
        assert_eq!(gaps, [100, 101, 104, 106].map(|end| Resend::Gap { end }));
        let values = |offset| -> Vec<u8> {
            let records = records(&accepted(at(offset)));
            records.iter().map(|one| one.value.as_ref().unwrap()[0]).collect()
        };
        assert_eq!((values(101), values(104)), (vec![101, 102], vec![104]));
        assert!(matches!(at(101), Resend::Records { end: 103, .. }));
    }
}
