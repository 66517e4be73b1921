//! Message sets of magic 0 and 1: comparison with Kafka 3.9.1, random round trips, damage and limits.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use strom_records::*;
use strom_types::{ErrorCode, ProducerEpoch, ProducerId};

const CAP: usize = 1 << 20;
/// The position of a message's value if it has no key, by magic.
const VALUE_AT: [usize; 2] = [26, 34];

/// One line of `message-sets.tsv`: four records at the offsets 70, 71, 75 and 76, written by Kafka 3.9.1.
struct Vector {
    magic: i8,
    codec: Codec,
    append_time: bool,
    bytes: Bytes,
}

fn vectors() -> Vec<Vector> {
    let lines = include_str!("data/message-sets.tsv").lines();
    lines
        .map(|line| {
            let columns: Vec<&str> = line.split('\t').collect();
            let hex = columns[3];
            Vector {
                magic: columns[0].parse().unwrap(),
                codec: Codec::from_name(columns[1]).unwrap(),
                append_time: columns[2] == "LogAppendTime",
                bytes: (0..hex.len())
                    .step_by(2)
                    .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
                    .collect(),
            }
        })
        .collect()
}

/// Timestamp, key and value.
type Content = (i64, Option<Bytes>, Option<Bytes>);

fn content(batch: &Bytes) -> Vec<Content> {
    let batch = Batch::whole(batch.clone()).unwrap();
    batch.verify_crc().unwrap();
    let records = batch.records(CAP).unwrap().map(Result::unwrap);
    records
        .map(|record| (record.timestamp, record.key, record.value))
        .collect()
}

fn expected(magic: i8) -> Vec<Content> {
    let text: Vec<u8> = b"strom".iter().copied().cycle().take(600).collect();
    let record = |time, key: Option<&[u8]>, value: Option<&[u8]>| {
        let owned = |field: Option<&[u8]>| field.map(Bytes::copy_from_slice);
        (if magic == 0 { -1 } else { time }, owned(key), owned(value))
    };
    vec![
        record(1_700_000_000_000, Some(b"a"), Some(b"one")),
        record(1_700_000_000_005, None, Some(b"two")),
        record(1_699_999_999_999, Some(b""), None),
        record(1_700_000_000_003, Some(b"k"), Some(&text)),
    ]
}

fn conversion(magic: i8) -> DownConversion {
    DownConversion {
        magic,
        from_offset: 0,
        max_bytes: CAP,
    }
}

/// The inner messages of a compressed message, and its other fields without those that depend on the compressed size.
fn opened(vector: &Vector, set: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let value_at = VALUE_AT[usize::try_from(vector.magic).unwrap()];
    let mut value = set[value_at..].to_vec();
    if vector.codec == Codec::Lz4 {
        let checksum = if vector.magic == 0 { 0x1a } else { 0x82 };
        assert_eq!(value[6], checksum, "checksum of the LZ4 header");
        value[6] = 0x82;
    }
    let fields = [&set[..8], &set[16..value_at - 4]].concat();
    (decompress(vector.codec, &value, CAP).unwrap(), fields)
}

#[test]
fn fetched_batches_become_the_same_messages_as_in_kafka() {
    let vectors = vectors();
    for old in vectors.iter().filter(|vector| vector.magic < 2) {
        let of_same = |batch: &&Vector| {
            batch.magic == 2 && batch.codec == old.codec && batch.append_time == old.append_time
        };
        let batch = vectors.iter().find(of_same).unwrap();
        let converted = conversion(old.magic).convert(&batch.bytes).unwrap();
        assert_eq!(converted.next_offset, Some(77));
        match old.codec {
            Codec::None => assert_eq!(converted.messages, old.bytes),
            _ => assert_eq!(opened(old, &converted.messages), opened(old, &old.bytes)),
        }
    }
}

#[test]
fn produced_messages_become_one_batch() {
    for old in vectors().iter().filter(|vector| vector.magic < 2) {
        let batch = batch_from_message_set(&old.bytes, CAP);
        if old.magic == 1 && old.append_time {
            assert_eq!(batch.unwrap_err().code(), ErrorCode::InvalidTimestamp);
            continue;
        }
        let batch = batch.unwrap();
        assert_eq!(content(&batch), expected(old.magic));
        let received = ReceivedBatch::new(batch);
        let mut policy = ProducePolicy::defaults(strom_types::WallMs(1_700_000_000_000));
        policy.transactional_allowed = false;
        let stored = validate_produce(&received, &policy).unwrap();
        assert_eq!(stored.header.codec(), Ok(old.codec));
    }
}

#[test]
fn damaged_sets_never_become_other_records() {
    for old in vectors()
        .iter()
        .filter(|vector| vector.magic < 2 && !vector.append_time)
    {
        let all = expected(old.magic);
        for cut in 0..old.bytes.len() {
            if let Ok(batch) = batch_from_message_set(&old.bytes[..cut], CAP) {
                let left = content(&batch);
                assert!(old.codec == Codec::None && all.starts_with(&left) && left.len() < all.len());
                let next = &old.bytes[cut..][..8];
                assert_eq!(next[..7], [0; 7], "the set is cut between two messages");
            }
        }
        for bit in 0..old.bytes.len() * 8 {
            let mut damaged = old.bytes.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            if let Ok(batch) = batch_from_message_set(&damaged, CAP) {
                assert_eq!(content(&batch), all, "only offsets are ignored: bit {bit}");
            }
        }
    }
}

fn message(magic: u8, attributes: u8, value: Option<&[u8]>) -> Vec<u8> {
    let mut covered = vec![magic, attributes];
    if magic == 1 {
        covered.extend([0; 8]);
    }
    covered.extend([0xff; 4]);
    covered.extend(
        value
            .map_or(-1, |value| i32::try_from(value.len()).unwrap())
            .to_be_bytes(),
    );
    covered.extend(value.unwrap_or_default());
    let mut crc = flate2::Crc::new();
    crc.update(&covered);
    let size = u32::try_from(covered.len() + 4).unwrap();
    [
        &[0; 8],
        &size.to_be_bytes()[..],
        &crc.sum().to_be_bytes(),
        &covered,
    ]
    .concat()
}

#[test]
fn invalid_sets_get_kafkas_errors() {
    let code = |set: &[u8]| batch_from_message_set(set, CAP).unwrap_err().code();
    let plain = message(1, 0, Some(b"x"));
    let gzip = |inner: &[u8]| message(1, 1, Some(&compress(Codec::Gzip, None, inner).unwrap()));
    assert!(batch_from_message_set(&gzip(&plain), CAP).is_ok());
    assert_eq!(code(b""), ErrorCode::InvalidRecord);
    assert_eq!(code(&gzip(b"")), ErrorCode::InvalidRecord);
    assert_eq!(code(&gzip(&gzip(&plain))), ErrorCode::InvalidRecord, "nested");
    assert_eq!(code(&message(1, 1, None)), ErrorCode::InvalidRecord, "no value");
    assert_eq!(code(&message(1, 4, Some(b"x"))), ErrorCode::InvalidRecord, "zstd");
    assert_eq!(
        code(&message(1, 5, Some(b"x"))),
        ErrorCode::UnsupportedCompressionType
    );
    assert_eq!(code(&message(3, 0, Some(b"x"))), ErrorCode::CorruptMessage);
    let mixed = [plain.clone(), message(0, 0, Some(b"x"))].concat();
    assert_eq!(code(&mixed), ErrorCode::InvalidRecord);
    assert_eq!(code(&gzip(&mixed)), ErrorCode::InvalidRecord);
    assert_eq!(
        code(&[gzip(&plain), plain.clone()].concat()),
        ErrorCode::InvalidRecord
    );
    assert_eq!(
        code(&[plain.clone(), gzip(&plain)].concat()),
        ErrorCode::InvalidRecord
    );
    let mut huge = plain;
    huge[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
    assert_eq!(code(&huge), ErrorCode::CorruptMessage);
    let bomb = gzip(&message(1, 0, Some(&vec![0; CAP])));
    assert_eq!(code(&bomb), ErrorCode::MessageTooLarge);
}

fn batch(base_offset: i64, codec: Codec, values: &[&[u8]]) -> Bytes {
    let mut builder = BatchBuilder::new()
        .base_offset(base_offset)
        .compression(Compression::of(codec));
    for value in values {
        let record = NewRecord {
            timestamp: 5,
            value: Some(value),
            ..Default::default()
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

fn marker(offset: i64) -> Bytes {
    let marker = ControlMarker {
        kind: MarkerKind::Commit,
        coordinator_epoch: 1,
    };
    let marker = marker.build(ProducerId(1), ProducerEpoch(0), 5).unwrap();
    patch_in_place(marker[..].into(), offset, strom_types::LeaderEpoch::NONE).unwrap()
}

fn first_offset(messages: &Bytes) -> i64 {
    i64::from_be_bytes(messages[..8].try_into().unwrap())
}

#[test]
fn a_consumer_always_makes_progress() {
    let plain = batch(10, Codec::None, &[&[1; 100], &[2; 100], &[3; 100]]);
    let rules = |from_offset, max_bytes| DownConversion {
        from_offset,
        max_bytes,
        ..conversion(1)
    };
    let first = rules(11, 1).convert(&plain).unwrap();
    assert_eq!((first_offset(&first.messages), first.next_offset), (11, Some(12)));
    assert_eq!(first.messages.len(), 134);
    let two = rules(10, 300).convert(&plain).unwrap();
    assert_eq!((two.messages.len(), two.next_offset), (268, Some(12)));

    let gzip = batch(13, Codec::Gzip, &[b"a", b"b"]);
    let all = rules(14, 1).convert(&gzip).unwrap();
    assert_eq!((first_offset(&all.messages), all.next_offset), (14, Some(15)));

    // A marker has no message. The next offset shows that it was read.
    let only = rules(15, CAP).convert(&marker(15)).unwrap();
    assert_eq!((only.messages.len(), only.next_offset), (0, Some(16)));
    let after = [marker(15), batch(16, Codec::None, &[b"a"]), plain.slice(..70)].concat();
    let after = rules(15, CAP).convert(&after.into()).unwrap();
    assert_eq!((first_offset(&after.messages), after.next_offset), (16, Some(17)));
    let cut = rules(10, CAP).convert(&plain.slice(..70)).unwrap();
    assert_eq!((cut.messages.len(), cut.next_offset), (0, None));
}

/// Compaction keeps the last offset of a batch, even if it removes the last records.
#[test]
fn compressed_batches_without_records_for_the_consumer_are_left_out() {
    let whole = Batch::whole(batch(10, Codec::Gzip, &[b"a", b"b", b"c"])).unwrap();
    let filtered = retain_records(&whole, 0, CAP, |record| record.offset == 10).unwrap();
    let RetainedRecords::Part(compacted) = filtered.retained else {
        unreachable!("two of three records are removed");
    };
    let from = |from_offset, records: &Bytes| {
        let rules = DownConversion {
            from_offset,
            ..conversion(1)
        };
        rules.convert(records).unwrap()
    };
    let first = from(10, &compacted);
    assert_eq!((first_offset(&first.messages), first.next_offset), (10, Some(13)));
    let nothing = from(11, &compacted);
    assert_eq!((nothing.messages.len(), nothing.next_offset), (0, Some(13)));
    let both: Bytes = [compacted, batch(13, Codec::Gzip, &[b"d"])].concat().into();
    let next = from(11, &both);
    assert_eq!((first_offset(&next.messages), next.next_offset), (13, Some(14)));
}

#[test]
fn zstd_ends_the_set() {
    let zstd = batch(1, Codec::Zstd, &[b"b"]);
    let refused = conversion(1).convert(&zstd).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::UnsupportedCompressionType);
    let both = [batch(0, Codec::None, &[b"a"]), zstd].concat();
    let first = conversion(1).convert(&both.into()).unwrap();
    assert_eq!(first.next_offset, Some(1));
}

type Item = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn items() -> impl Strategy<Value = Vec<Item>> {
    let blob = || {
        prop_oneof![
            vec(any::<u8>(), 0..40),
            (any::<u8>(), 0..3000usize).prop_map(|(byte, len)| vec![byte; len])
        ]
    };
    vec((-1..i64::MAX, option::of(blob()), option::of(blob())), 1..40)
}

proptest! {
    #[test]
    fn records_survive_both_conversions(
        items in items(),
        codec in prop::sample::select(vec![Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4]),
        magic in 0..=1i8,
    ) {
        let mut builder = BatchBuilder::new().base_offset(1 << 40).compression(Compression::of(codec));
        for (timestamp, key, value) in &items {
            let header: (&[u8], Option<&[u8]>) = (b"dropped", None);
            let record = NewRecord {
                timestamp: *timestamp,
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &[header],
            };
            builder.push(&record).unwrap();
        }
        let converted = conversion(magic).convert(&builder.build().unwrap()).unwrap();
        let returned = content(&batch_from_message_set(&converted.messages, CAP).unwrap());
        let sent: Vec<Content> = items
            .into_iter()
            .map(|(time, key, value)| {
                let time = if magic == 0 { -1 } else { time };
                (time, key.map(Bytes::from), value.map(Bytes::from))
            })
            .collect();
        prop_assert_eq!(returned, sent);
    }

    #[test]
    fn random_bytes_never_cause_a_panic(bytes in vec(any::<u8>(), 0..200), magic in 0..=1i8) {
        let _ = batch_from_message_set(&bytes, CAP);
        let _ = conversion(magic).convert(&bytes.into());
    }
}
