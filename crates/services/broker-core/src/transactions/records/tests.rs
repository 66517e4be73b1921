//! Compares encoded records with those of Kafka's own codec.

use strom_transactions::TopicPartition;

use super::*;

fn hex(text: &str) -> Bytes {
    let digits: Vec<u8> = text
        .bytes()
        .map(|digit| u8::try_from(char::from(digit).to_digit(16).unwrap()).unwrap())
        .collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

/// A record's key or value: the version, followed by the bytes of Kafka's codec.
fn versioned_hex(version: i16, body: &str) -> Bytes {
    let mut bytes = version.to_be_bytes().to_vec();
    bytes.extend_from_slice(&hex(body));
    Bytes::from(bytes)
}

fn partitions(names: &[(&str, i32)]) -> Partitions {
    let partitions: Vec<TopicPartition> = names
        .iter()
        .map(|(topic, partition)| TopicPartition {
            topic: (*topic).to_owned(),
            partition: *partition,
        })
        .collect();
    partitions.iter().collect()
}

fn complete_commit() -> TransactionMetadata {
    TransactionMetadata {
        producer: producer(1_000_000_007, 2),
        previous: None,
        next_producer_id: None,
        timeout_ms: 3_003,
        state: TransactionState::CompleteCommit,
        partitions: partitions(&[
            ("s5-zażółć", 6_006),
            ("s5-zażółć", 7_007),
            ("s8", 9_009),
            ("s8", 10_010),
        ]),
        last_update: WallMs(11_000_000_077),
        started: Some(WallMs(12_000_000_084)),
        client_version: TransactionVersion::V0,
    }
}

#[test]
fn kafkas_encoding_is_decoded() {
    let key = versioned_hex(0, "00027331");
    // The test vector "full" of TransactionLogValue version 0 from Kafka 4.3.1's codec.
    let value = versioned_hex(
        0,
        "000000003b9aca07000200000bbb0400000002000d73352d7a61c5bcc3b3c582c487000000020000177600001b5f0002733800000002\
         000023310000271a000000028fa6ae4d00000002cb417854",
    );
    let expected = Record::Transaction {
        transactional_id: "s1".into(),
        value: Arc::new(complete_commit()),
    };
    assert_eq!(decode(&key, Some(&value)), Ok(Some(expected)));

    let gone = Record::Tombstone {
        transactional_id: "s1".into(),
    };
    assert_eq!(
        encode(&gone).unwrap(),
        KeyValue {
            key: key.clone(),
            value: None
        }
    );
    assert_eq!(decode(&key, None), Ok(Some(gone)));
}

#[test]
fn encoded_records_can_be_decoded() {
    let ending = TransactionMetadata {
        producer: producer(7, i16::MAX),
        previous: Some(producer(7, i16::MAX - 1)),
        next_producer_id: Some(ProducerId(8)),
        state: TransactionState::PrepareAbort,
        client_version: TransactionVersion::V2,
        ..complete_commit()
    };
    let empty = TransactionMetadata {
        state: TransactionState::Empty,
        partitions: Partitions::default(),
        started: None,
        ..complete_commit()
    };
    for value in [complete_commit(), ending, empty] {
        let record = Record::Transaction {
            transactional_id: "x".into(),
            value: Arc::new(value),
        };
        let written = encode(&record).unwrap();
        assert_eq!(decode(&written.key, written.value.as_ref()), Ok(Some(record)));
    }
}

#[test]
fn unknown_record_types_are_skipped_and_damaged_records_are_errors() {
    let value = versioned_hex(1, "ff");
    assert_eq!(decode(&versioned_hex(1, "00027331"), Some(&value)), Ok(None));
    let key = versioned_hex(0, "00027331");
    assert!(decode(&Bytes::new(), None).is_err());
    assert!(decode(&versioned_hex(0, "0002"), None).is_err());
    assert!(decode(&key, Some(&value)).is_err());
    // The test vector "full" of version 1 has a state that Kafka never stores.
    let fenced = versioned_hex(
        1,
        "000000003b9aca07000400001776070303733803000023310000271a00047331310300002eec000032d5000000000342770c62000000\
         037e11d669040008000000007735940e010800000000b2d05e150202001003020005",
    );
    assert!(decode(&key, Some(&fenced)).is_err());
}

#[test]
fn strings_that_are_too_long_are_rejected() {
    let record = Record::Tombstone {
        transactional_id: "x".repeat(40_000).into(),
    };
    assert!(encode(&record).is_err());
}
