//! `strom schema`, `produce` and `consume` with the registry that a gateway announces.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde_json::{Value, json};
use strom_kafka_codec::ApiKey;
use strom_kafka_codec::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use strom_kafka_codec::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use strom_kafka_codec::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use strom_kafka_codec::messages::*;
use strom_records::{Batch, BatchBuilder, NewRecord, Record};

use super::fake_broker::{Answer, Call, FakeBroker};
use super::services::fake_registry::FakeRegistry;
use super::{CommandResult, parse, run_with, strom};
use crate::ExitCode;

/// `{"id": 7}` with the first version of `orders-value`.
const SEVEN: &[u8] = b"\0\0\0\0\x64\x0e";

/// A gateway with the topic `orders`, and its registry.
struct Gateway {
    broker: FakeBroker,
    registry: FakeRegistry,
    log: Arc<Mutex<Vec<Record>>>,
}

impl Gateway {
    async fn start(protocol: &'static str) -> Self {
        let (registry, log) = (FakeRegistry::default(), Arc::new(Mutex::new(Vec::new())));
        let (url, records) = (registry.start().await, Arc::clone(&log));
        let broker = FakeBroker::start(move |call| {
            let announcement = call.announce_registry(&url, protocol);
            announcement.unwrap_or_else(|| answer(call, &mut records.lock().unwrap()))
        });
        Gateway {
            broker: broker.await,
            registry,
            log,
        }
    }

    async fn strom(&self, line: &str, input: &str) -> CommandResult {
        strom(&self.broker.address, line, input).await
    }

    async fn produce(&self, flags: &str, input: &str) {
        let ran = self.strom(&format!("produce orders -a 1 {flags}"), input).await;
        assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
    }

    fn register(&self, subject: &str, schema: &str) {
        let mut subjects = self.registry.subjects.lock().unwrap();
        subjects
            .entry(subject.to_owned())
            .or_default()
            .push(schema.to_owned());
    }

    fn values(&self) -> Vec<Option<Bytes>> {
        self.log
            .lock()
            .unwrap()
            .iter()
            .map(|record| record.value.clone())
            .collect()
    }
}

fn answer(call: &Call, log: &mut Vec<Record>) -> Answer {
    let end = i64::try_from(log.len()).unwrap();
    match call.key {
        ApiKey::Produce => {
            let request: ProduceRequest = call.read();
            let records = request.topic_data[0].partition_data[0].records.as_ref().unwrap();
            let batch = Batch::first_of(records).unwrap().unwrap();
            log.extend(batch.records(1 << 20).unwrap().map(Result::unwrap));
            call.reply(&ProduceResponse {
                responses: vec![TopicProduceResponse {
                    name: "orders".into(),
                    partition_responses: vec![PartitionProduceResponse::default()],
                    ..Default::default()
                }],
                ..Default::default()
            })
        }
        ApiKey::ListOffsets => {
            let is_start = call.read::<ListOffsetsRequest>().topics[0].partitions[0].timestamp == -2;
            call.reply(&ListOffsetsResponse {
                topics: vec![ListOffsetsTopicResponse {
                    name: "orders".into(),
                    partitions: vec![ListOffsetsPartitionResponse {
                        offset: if is_start { 0 } else { end },
                        ..Default::default()
                    }],
                }],
                ..Default::default()
            })
        }
        ApiKey::Fetch => call.reply(&FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic: "orders".into(),
                partitions: vec![PartitionData {
                    high_watermark: end,
                    last_stable_offset: end,
                    records: Some(batch_of(log)),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        }),
        _ => call.basics(&[("orders", 1)]),
    }
}

fn batch_of(log: &[Record]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for record in log {
        let headers = record.headers.to_vec();
        let headers: Vec<_> = headers
            .iter()
            .map(|header| (&header.key[..], header.value.as_deref()))
            .collect();
        let record = NewRecord {
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        builder.push(&record).unwrap();
    }
    builder.build().unwrap()
}

#[tokio::test]
async fn the_registry_is_found_unless_one_is_configured() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway.register("own-value", "\"string\"");
    let url = FakeRegistry::default().start().await;
    let configured = gateway
        .strom(&format!("schema list --schema-registry {url}"), "")
        .await;
    assert!(configured.out.contains("orders-value") && !configured.out.contains("own-value"));
    assert_eq!(gateway.broker.count(ApiKey::ApiVersions), 0);
    let found = gateway.strom("schema list", "").await;
    assert!(found.out.contains("own-value"), "{}", found.err);
}

#[tokio::test]
async fn a_configured_registry_needs_no_supported_login_for_kafka() {
    let (url, file) = (
        FakeRegistry::default().start().await,
        tempfile::NamedTempFile::new().unwrap(),
    );
    let properties = format!("security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI\nschema.registry.url={url}");
    std::fs::write(file.path(), properties).unwrap();
    let broker = FakeBroker::start(|call| call.basics(&[])).await;
    let line = format!("schema list --command-config {}", file.path().display());
    let ran = strom(&broker.address, &line, "").await;
    assert_eq!(ran.code, ExitCode::Ok, "{}", ran.err);
}

#[tokio::test]
async fn a_cluster_without_a_registry_is_not_asked_for_one() {
    let kafka = FakeBroker::start(|call| call.basics(&[("orders", 1)])).await;
    for line in [
        "schema list",
        "consume orders --decode",
        "produce orders --encode",
    ] {
        let ran = strom(&kafka.address, line, "").await;
        assert_eq!(ran.code, ExitCode::Usage);
        assert!(ran.err.contains("use --schema-registry URL"), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_missing_login_is_explained() {
    let ran = Gateway::start("SASL_PLAINTEXT")
        .await
        .strom("schema list", "")
        .await;
    assert!(ran.err.contains("it needs a password or a token"), "{}", ran.err);
}

#[tokio::test]
async fn the_doctor_checks_the_registry() {
    let cluster = super::scripted_cluster::ScriptedCluster::healthy();
    let broker = FakeBroker::start(move |call| {
        let announcement = call.announce_registry("http://127.0.0.1:1", "PLAINTEXT");
        announcement.unwrap_or_else(|| cluster.answer(call))
    });
    let ran = strom(&broker.await.address, "cluster doctor", "").await;
    assert!(ran.out.contains("0 schema versions"), "{}", ran.out);
}

#[tokio::test]
async fn lines_are_encoded_and_decoded() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway.produce("-E -K |", "A-17|{\"id\": 7}\n").await;
    assert_eq!(gateway.values(), [Some(Bytes::from(SEVEN))]);
    let raw = gateway.strom("consume orders -e", "").await;
    assert_eq!(
        (raw.out.as_bytes(), raw.err.as_str()),
        (&[SEVEN, b"\n"].concat()[..], "")
    );
    let decoded = gateway.strom("consume orders -e -d -f %k=%s", "").await;
    assert_eq!(
        (decoded.out.as_str(), decoded.err.as_str()),
        ("A-17={\"id\":7}", "")
    );
}

#[tokio::test]
async fn a_filter_selects_records_by_their_decoded_fields() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway
        .produce("-E -K |", "A|{\"id\": 7}\nB|{\"id\": 8}\nC|{\"id\": 9}\n")
        .await;
    for (options, keys) in [
        ("-d --filter id>7", "BC"),
        ("-d --filter id>7 -n 1", "B"),
        ("--filter key=C", "C"),
        ("--filter id>7", ""),
    ] {
        let ran = gateway
            .strom(&format!("consume orders -e -f %k {options}"), "")
            .await;
        assert_eq!((ran.out.as_str(), ran.err.as_str()), (keys, ""), "{options}");
    }
}

#[tokio::test]
async fn keys_and_chosen_versions_survive_a_copy() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway.register("orders-value", "\"string\"");
    gateway
        .produce(
            "--value-schema 1 --key-schema orders-value:2 -k A-17",
            "{\"id\": 7}\n\n",
        )
        .await;
    let saved = gateway.strom("consume orders -e -d -J", "").await.out;
    let line: Value = serde_json::from_str(&saved).unwrap();
    assert_eq!(
        (&line["key"], &line["value"]),
        (&json!("A-17"), &json!({"id": 7}))
    );
    gateway
        .produce("-J --value-schema 1 --key-schema orders-value", &saved)
        .await;
    let log = gateway.log.lock().unwrap();
    assert_eq!(log[0].key.as_deref(), Some(&b"\0\0\0\0\x65\x08A-17"[..]));
    assert_eq!((&log[0].key, &log[0].value), (&log[1].key, &log[1].value));
}

#[tokio::test]
async fn keys_are_encoded_if_their_subject_exists() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway.register("orders-key", "\"long\"");
    gateway.produce("-E -Z -K |", "1|\n").await;
    let log = gateway.log.lock().unwrap();
    assert_eq!(
        (log[0].key.as_deref(), &log[0].value),
        (Some(&b"\0\0\0\0\x64\x02"[..]), &None)
    );
}

#[tokio::test]
async fn errors_name_the_line_and_the_field() {
    let gateway = Gateway::start("PLAINTEXT").await;
    let ran = gateway
        .strom("produce orders -a 1 -E", "{\"id\": 7}\n{\"id\": true}\n")
        .await;
    assert_eq!((ran.code, gateway.values().len()), (ExitCode::Failed, 1));
    assert!(
        ran.err
            .contains("line 2: the value does not match orders-value: id: expected"),
        "{}",
        ran.err
    );
    let ran = gateway.strom("produce orders --value-schema other", "").await;
    assert!(
        ran.err.contains("the registry has no subject other"),
        "{}",
        ran.err
    );
}

#[tokio::test]
async fn ids_in_headers_are_read_but_not_copied() {
    let gateway = Gateway::start("PLAINTEXT").await;
    let line = json!({"value": "\u{e}", "headers": {"__value_schema_id": "\0\0\0\0\x64"}});
    gateway.produce("-J", &line.to_string()).await;
    let saved = gateway.strom("consume orders -e -d -J", "").await.out;
    gateway.produce("-J -E", &saved).await;
    let log = gateway.log.lock().unwrap();
    assert_eq!((log[1].value.as_deref(), log[1].headers.len()), (Some(SEVEN), 0));
}

#[tokio::test]
async fn records_that_cannot_be_decoded_are_printed_and_reported() {
    let gateway = Gateway::start("PLAINTEXT").await;
    // The key is a long, which only looks like a schema id.
    let lines = [
        json!({"key": "\0\0\0\x01\0\0\0\0", "value": "text"}),
        json!({"value": "\0\0\0\0\x70x"}),
    ];
    gateway
        .produce("-J", &format!("{}\n{}", lines[0], lines[1]))
        .await;
    let ran = gateway.strom("consume orders -e -d", "").await;
    assert_eq!(
        (ran.code, ran.out.as_str()),
        (ExitCode::Failed, "text\n\0\0\0\0\x70x\n")
    );
    assert_eq!(
        ran.err,
        "orders-0 at offset 1: cannot decode the value with schema 112: the registry does not have this schema\n\
         error: could not decode 1 message\n"
    );
}

#[tokio::test]
async fn a_terminal_gets_one_hint() {
    let gateway = Gateway::start("PLAINTEXT").await;
    gateway.produce("-E", "{\"id\": 7}\n{\"id\": 8}\n").await;
    let verb = parse(&gateway.broker.address, "consume orders -e");
    let ran = run_with(verb, "", None, |output| output.on_terminal(80)).await;
    assert_eq!(ran.err.matches("--decode").count(), 1, "{}", ran.err);
}
