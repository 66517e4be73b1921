//! `strom consume -o json` and `strom produce --json` reproduce a topic exactly.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use strom_datadriven::Random;
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use strom_kafka_codec::messages::*;
use strom_records::{Batch, BatchBuilder, NewRecord, RecordHeader};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::strom;
use crate::ExitCode;

const RECORDS: i64 = 40;
/// Parts of keys, values and headers that look like JSON, need escapes, or are not UTF-8.
const PIECES: [&[u8]; 14] = [
    b"null",
    b"19.90",
    b"{\"a\": 23958446825181076828}",
    b"\"",
    b"\\u0041",
    b" ",
    b"\r\n",
    b"\0",
    b"\x7f\xc2\x9b",
    "\u{feff}\u{2028}".as_bytes(),
    "ü😀".as_bytes(),
    b"\xff\xfe",
    b"\xed\xa0\x80",
    b"\xc3",
];

fn bytes(random: &mut Random) -> Vec<u8> {
    let pieces = (0..random.below(4)).flat_map(|_| PIECES[random.index(PIECES.len())]);
    pieces.copied().collect()
}

fn nullable(random: &mut Random) -> Option<Vec<u8>> {
    random.chance(80).then(|| bytes(random))
}

fn batch(random: &mut Random) -> Bytes {
    let mut builder = BatchBuilder::new();
    for _ in 0..RECORDS {
        let (key, value) = (nullable(random), nullable(random));
        let headers: Vec<_> = (0..random.below(3))
            .map(|_| (bytes(random), nullable(random)))
            .collect();
        let headers: Vec<_> = headers
            .iter()
            .map(|(name, value)| (name.as_slice(), value.as_deref()))
            .collect();
        let record = NewRecord {
            timestamp: [-1, 0, 1_800_000_000_000, (1 << 53) + 1][random.index(4)],
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

/// The timestamp, key, value and headers of a record.
type RecordContent = (i64, Option<Bytes>, Option<Bytes>, Vec<RecordHeader>);

fn contents(batch: &Bytes) -> Vec<RecordContent> {
    let batch = Batch::first_of(batch).unwrap().unwrap();
    let records = batch.records(1 << 20).unwrap().map(Result::unwrap);
    records
        .map(|record| {
            (
                record.timestamp,
                record.key,
                record.value,
                record.headers.to_vec(),
            )
        })
        .collect()
}

/// A topic whose partitions each have one batch.
fn serve(call: &Call, batches: &[Bytes; 2]) -> Answer {
    match call.key {
        ApiKey::ListOffsets => {
            let request: ListOffsetsRequest = call.read();
            let partitions = request.topics[0]
                .partitions
                .iter()
                .map(|wanted| ListOffsetsPartitionResponse {
                    partition_index: wanted.partition_index,
                    offset: if wanted.timestamp == -2 { 0 } else { RECORDS },
                    ..Default::default()
                });
            call.reply(&ListOffsetsResponse {
                topics: vec![ListOffsetsTopicResponse {
                    name: "orders".into(),
                    partitions: partitions.collect(),
                }],
                ..Default::default()
            })
        }
        ApiKey::Fetch => {
            let request: FetchRequest = call.read();
            let topic = &request.topics[0];
            let partitions = topic.partitions.iter().map(|wanted| PartitionData {
                partition_index: wanted.partition,
                high_watermark: RECORDS,
                last_stable_offset: RECORDS,
                records: Some(batches[usize::try_from(wanted.partition).unwrap()].clone()),
                ..Default::default()
            });
            call.reply(&FetchResponse {
                responses: vec![FetchableTopicResponse {
                    topic: topic.topic.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }],
                ..Default::default()
            })
        }
        _ => call.basics(&[("orders", 2)]),
    }
}

fn append(call: &Call, logs: &mut [Vec<RecordContent>; 2]) -> Answer {
    let request: ProduceRequest = call.read();
    let mut partition_responses = Vec::new();
    for data in &request.topic_data[0].partition_data {
        logs[usize::try_from(data.index).unwrap()].extend(contents(data.records.as_ref().unwrap()));
        partition_responses.push(PartitionProduceResponse {
            index: data.index,
            ..Default::default()
        });
    }
    call.reply(&ProduceResponse {
        responses: vec![TopicProduceResponse {
            name: "orders".into(),
            partition_responses,
            ..Default::default()
        }],
        ..Default::default()
    })
}

#[tokio::test]
async fn a_topic_that_is_saved_and_loaded_has_the_same_records() {
    for seed in 0..10 {
        let random = &mut Random(seed);
        let batches = [batch(random), batch(random)];
        let original = batches.each_ref().map(contents);
        let copy = Arc::new(Mutex::new([Vec::new(), Vec::new()]));
        let logs = Arc::clone(&copy);
        let broker = FakeBroker::start(move |call| match call.key {
            ApiKey::Produce => append(call, &mut logs.lock().unwrap()),
            _ => serve(call, &batches),
        })
        .await;
        let saved = strom(&broker.address, "consume orders -e -o json", "").await;
        assert_eq!(saved.code, ExitCode::Ok, "seed {seed}: {}", saved.err);
        let loaded = strom(&broker.address, "produce orders --json -a 1", &saved.out).await;
        assert_eq!(loaded.code, ExitCode::Ok, "seed {seed}: {}", loaded.err);
        assert_eq!(*copy.lock().unwrap(), original, "seed {seed}");
    }
}
