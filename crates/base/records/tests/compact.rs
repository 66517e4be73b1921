//! Compares filtered batches with a list of records, for every codec.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use strom_records::*;
use strom_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

const CAP: usize = 1 << 20;
const HORIZON: i64 = 9_000;

/// Key, value and header value. The index decides whether the record is kept.
type Item = (u8, Option<Vec<u8>>, Option<Vec<u8>>, i64);

fn item() -> impl Strategy<Value = Item> {
    let value = prop::option::weighted(0.8, vec(any::<u8>(), 0..300));
    (
        any::<u8>(),
        value,
        prop::option::of(vec(any::<u8>(), 0..9)),
        1_000..2_000i64,
    )
}

fn build(items: &[Item], codec: Codec, log_append_time: bool) -> Batch {
    let mut builder = BatchBuilder::new()
        .base_offset(70)
        .leader_epoch(LeaderEpoch(4))
        .producer(ProducerId(5), ProducerEpoch(1), 30)
        .compression(Compression::of(codec));
    if log_append_time {
        builder = builder.log_append_time(5_555);
    }
    for (key, value, header, timestamp) in items {
        let headers = header.as_ref().map(|header| (&b"h"[..], Some(&header[..])));
        let record = NewRecord {
            timestamp: *timestamp,
            key: Some(&[*key]),
            value: value.as_deref(),
            headers: headers.as_slice(),
        };
        builder.push(&record).unwrap();
    }
    parse(&builder.build().unwrap())
}

fn parse(bytes: &Bytes) -> Batch {
    let batch = Batch::first_of(bytes).unwrap().unwrap();
    assert_eq!((batch.bytes.len(), batch.verify_crc()), (bytes.len(), Ok(())));
    batch
}

fn records(batch: &Batch) -> Vec<Record> {
    batch.records(CAP).unwrap().map(Result::unwrap).collect()
}

/// Checks the properties that filtering does not change.
fn identity(header: &BatchHeader) -> impl PartialEq + std::fmt::Debug + use<> {
    (
        (
            header.base_offset,
            header.last_offset(),
            header.partition_leader_epoch,
        ),
        (
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
            header.last_sequence(),
        ),
        header.timestamp_type(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_filtered_batch_is_the_same_list_with_gaps(
        items in vec(item(), 1..30),
        keep in vec(any::<bool>(), 30),
        keep_all in any::<bool>(),
        codec in prop::sample::select(Codec::ALL.to_vec()),
        log_append_time in any::<bool>(),
    ) {
        let batch = build(&items, codec, log_append_time);
        let keeps = |record: &Record| keep_all || keep[usize::try_from(record.offset - 70).unwrap()];
        let want: Vec<Record> = records(&batch).into_iter().filter(|record| keeps(record)).collect();
        let tombstones = want.iter().any(|record| record.value.is_none());

        let filtered = retain_records(&batch, HORIZON, CAP, keeps).unwrap();
        prop_assert_eq!(filtered.delete_horizon_ms, tombstones.then_some(HORIZON));
        let left = match filtered.retained {
            RetainedRecords::Whole => {
                prop_assert!(want.len() == items.len() && !tombstones);
                batch.clone()
            }
            RetainedRecords::Part(bytes) => {
                prop_assert!(want.len() < items.len() || tombstones);
                parse(&bytes)
            }
            RetainedRecords::Nothing => {
                prop_assert!(want.is_empty());
                parse(&without_records(&batch.header).unwrap())
            }
        };
        prop_assert_eq!(&records(&left), &want);
        prop_assert_eq!(identity(&left.header), identity(&batch.header));
        prop_assert_eq!(left.header.codec().unwrap(), if want.is_empty() { Codec::None } else { codec });
        prop_assert_eq!(left.header.delete_horizon_ms(), tombstones.then_some(HORIZON));
        let newest = want.iter().map(|record| record.timestamp).max();
        prop_assert_eq!(left.header.max_timestamp, newest.unwrap_or(batch.header.max_timestamp));

        // Filtering again without removing records changes nothing, except that the delete horizon can be postponed.
        if !want.is_empty() {
            let again = retain_records(&left, HORIZON - 1, CAP, |_| true).unwrap();
            prop_assert_eq!(again.retained, RetainedRecords::Whole);
            prop_assert_eq!(again.delete_horizon_ms, tombstones.then_some(HORIZON));
            let postponed = retain_records(&left, HORIZON + 1, CAP, |_| true).unwrap();
            prop_assert_eq!(postponed.delete_horizon_ms, tombstones.then_some(HORIZON + 1));
            if let RetainedRecords::Part(bytes) = postponed.retained {
                prop_assert_eq!(&records(&parse(&bytes)), &want);
            }
        }
    }
}

#[test]
fn an_emptied_batch_keeps_its_producers_sequence_and_no_horizon() {
    let tombstones: Vec<Item> = (0..3).map(|n| (n, None, None, 1_000)).collect();
    let batch = build(&tombstones, Codec::Zstd, false);
    let RetainedRecords::Part(with_horizon) =
        retain_records(&batch, HORIZON, CAP, |_| true).unwrap().retained
    else {
        panic!("the horizon is new");
    };
    let empty = parse(&without_records(&parse(&with_horizon).header).unwrap());
    assert_eq!(empty.bytes.len(), HEADER_LEN);
    assert_eq!(
        (empty.header.record_count, empty.header.delete_horizon_ms()),
        (0, None)
    );
    assert_eq!(identity(&empty.header), identity(&batch.header));
    let again = retain_records(&empty, HORIZON, CAP, |_| true).unwrap();
    assert_eq!(again.retained, RetainedRecords::Nothing);
}

#[test]
fn a_batch_that_does_not_decompress_is_an_error() {
    let items: Vec<Item> = (0..9).map(|n| (n, Some(vec![n; 200]), None, 1_000)).collect();
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let batch = build(&items, codec, false);
        let mut bytes = batch.bytes.to_vec();
        bytes[HEADER_LEN..HEADER_LEN + 4].fill(0xff);
        let damaged = Batch {
            header: batch.header,
            bytes: bytes.into(),
        };
        let mut last: Offset = 0;
        let filtered = retain_records(&damaged, HORIZON, CAP, |record| {
            last = record.offset;
            false
        });
        assert!(filtered.is_err(), "{codec}: {filtered:?}");
        assert!(
            retain_records(&batch, HORIZON, 1_000, |_| false).is_err(),
            "{codec}: over the cap"
        );
    }
}
