//! Copies of the records that a share group gives up on (KIP-1191).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::registry::Registry;
use strom_proto::convert::topic_id_bytes;
use strom_proto::splice::{self, SplicedMethods, SplicedServer};
use strom_proto::v1::{self, metadata_record};
use strom_records::{BatchBuilder, BatchIter, Codec, Compression, NewRecord, Record};
use strom_replication::Acks;
use strom_types::{ErrorCode, TopicId, TopicIdPartition};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;

use super::cluster::{Cluster, Settings, endpoint, eventually, key, new_partition, read_all, topic_record};
use super::share_groups::{Gateway, add_group};
use super::writing::{Writer, batch};

const ACCEPT: u8 = 1;
const REJECT: u8 = 3;
const TOPIC: TopicId = TopicId::from_bytes([6; 16]);
const BLOCKED: &str = "strom_share_dead_letters_blocked{consumergroup=\"g\"}";

/// Group `g` copies whole records to `dlq.g`, which does not exist yet.
fn cluster() -> Cluster {
    let cluster = Cluster::start(Settings::with_stable_isr());
    add_group(&cluster);
    configure_group(&cluster, "errors.deadletterqueue.topic.name", "dlq.g");
    configure_group(&cluster, "errors.deadletterqueue.copy.record.enable", "true");
    cluster
}

fn configure_group(cluster: &Cluster, name: &str, value: &str) {
    let record = metadata_record::Record::Config(v1::ConfigRecord {
        resource_type: v1::ConfigResourceType::Group.into(),
        resource_name: "g".into(),
        key: name.into(),
        value: Some(value.into()),
    });
    cluster.commit(|_| (vec![record], ()));
}

fn create_topic(cluster: &Cluster, leader: i32) {
    let partition = new_partition(TopicIdPartition::new(TOPIC, 0), leader, 2);
    cluster.commit(|_| (vec![topic_record(TOPIC, "dlq.g"), partition], ()));
    cluster.configure(Some("dlq.g"), "errors.deadletterqueue.group.enable", "true");
}

async fn write(cluster: &Cluster, batch: &Bytes) {
    let mut writer = Writer::new();
    writer
        .write_batch(&cluster.partition(1, 0), Acks::All, batch)
        .unwrap();
    writer.outcome().await.unwrap();
}

/// Writes `count` batches of `records` small records.
async fn write_small(cluster: &Cluster, count: usize, records: usize) {
    let values = vec![b"small".as_slice(); records];
    for _ in 0..count {
        write(cluster, &batch(&values)).await;
    }
}

/// Consumes the offsets below `end`, and rejects the multiples of `step`.
async fn reject(cluster: &Cluster, end: i64, step: i64) {
    let mut gateway = Gateway::to(cluster, 1).await;
    let mut next = 0;
    while next < end {
        for (first, last, _) in gateway.fetch(1).await {
            let types: Vec<u8> = (first..=last)
                .map(|offset| if offset % step == 0 { REJECT } else { ACCEPT })
                .collect();
            let outcome = gateway.acknowledge(1, &[(first, last, types.as_slice())]).await;
            assert_eq!(outcome, ErrorCode::None);
            next = last + 1;
        }
    }
}

async fn wait_archived(cluster: &Cluster, end: i64) {
    let start = || cluster.node(1).share_coordinator.start_offset("g", key(0));
    eventually(|| format!("archived up to {}", start()), || start() == end).await;
}

/// The batches of the dead-letter topic at broker 2.
fn dead_letters(cluster: &Cluster) -> Vec<Vec<Record>> {
    let key = TopicIdPartition::new(TOPIC, 0);
    let partition = cluster.node(2).partitions.get(key).unwrap();
    let stored = read_all(&partition, 0, partition.log().log_end_offset());
    let batches = BatchIter::new(Bytes::from(stored)).map(|batch| {
        let records = batch.unwrap().records(1 << 20).unwrap();
        records.map(Result::unwrap).collect::<Vec<_>>()
    });
    batches.collect()
}

fn header(record: &Record, name: &str) -> String {
    let found = record.headers.iter().find(|header| header.key == name);
    String::from_utf8(found.unwrap().value.unwrap().to_vec()).unwrap()
}

fn offsets(letters: &[Record]) -> Vec<i64> {
    let offsets = letters.iter().map(|letter| header(letter, "__dlq.errors.offset"));
    offsets.map(|offset| offset.parse().unwrap()).collect()
}

fn metrics(cluster: &Cluster) -> String {
    let mut registry = Registry::default();
    cluster.node(1).share_metrics.register(&mut registry);
    let mut text = String::new();
    encode_registry(&mut text, &registry).unwrap();
    text
}

async fn wait_metric(cluster: &Cluster, name: &str, value: u32) {
    let line = format!("\n{name} {value}\n");
    eventually(|| metrics(cluster), || metrics(cluster).contains(&line)).await;
}

/// Accepts produce streams, and never replies.
#[derive(Clone, Default)]
struct FrozenBroker {
    is_called: Arc<AtomicBool>,
}

impl SplicedMethods for FrozenBroker {
    const NAME: &'static str = "strom.v1.BrokerData";

    fn call(&self, _: &str, request: Request<Body>) -> Option<Response<Body>> {
        self.is_called.store(true, Ordering::Relaxed);
        let (sender, body) = splice::channel::<v1::ProduceReplyHead>(1024);
        tokio::spawn(async move {
            sender.closed().await;
            drop(request);
        });
        Some(splice::respond(body))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_go_to_the_successor_of_a_frozen_leader() {
    let cluster = cluster();
    let frozen = FrozenBroker::default();
    let mut routes = Routes::builder();
    routes.add_service(SplicedServer(frozen.clone()));
    cluster.node(1).peers.serve_local(&endpoint(3), routes.routes());
    create_topic(&cluster, 3);
    write_small(&cluster, 1, 200).await;
    reject(&cluster, 200, 2).await;
    eventually(
        || "a write waits".into(),
        || frozen.is_called.load(Ordering::Relaxed),
    )
    .await;
    cluster.change(|partition| {
        if partition.topic_id == topic_id_bytes(TOPIC) {
            partition.leader = 2;
            partition.leader_epoch += 1;
        }
    });
    wait_archived(&cluster, 200).await;
    let expected: Vec<i64> = (0..200).step_by(2).collect();
    assert_eq!(offsets(&dead_letters(&cluster).concat()), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn scattered_records_share_their_batches() {
    let cluster = cluster();
    create_topic(&cluster, 2);
    write_small(&cluster, 4, 500).await;
    reject(&cluster, 2_000, 10).await;
    wait_archived(&cluster, 2_000).await;
    let batches = dead_letters(&cluster);
    assert!(batches.len() < 10, "{} batches", batches.len());
    let expected: Vec<i64> = (0..2_000).step_by(10).collect();
    assert_eq!(offsets(&batches.concat()), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_record_has_a_dead_letter_whatever_its_size() {
    let cluster = cluster();
    create_topic(&cluster, 2);
    cluster.configure(Some("dlq.g"), "max.message.bytes", "100000");
    for (size, codec) in [
        (20_000, Codec::None),
        (90_000, Codec::None),
        (200_000, Codec::Gzip),
        (200_000, Codec::None),
    ] {
        let mut batch = BatchBuilder::new().compression(Compression { codec, level: None });
        let value = vec![b'x'; size];
        let record = NewRecord {
            timestamp: 1_700_000_000_000,
            value: Some(value.as_slice()),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
        write(&cluster, &batch.build().unwrap()).await;
    }
    write_small(&cluster, 1, 50).await;
    reject(&cluster, 54, 1).await;
    wait_archived(&cluster, 54).await;
    let letters = dead_letters(&cluster).concat();
    assert_eq!(offsets(&letters), Vec::from_iter(0..54_i64));
    let sizes = letters.iter().map(|letter| letter.value.as_ref().map(Bytes::len));
    let mut expected = vec![Some(20_000), Some(90_000), Some(200_000), None];
    expected.resize(54, Some(5));
    assert_eq!(sizes.collect::<Vec<_>>(), expected);
    assert_eq!(header(&letters[2], "__dlq.strom.record"), "copied");
    assert_eq!(header(&letters[2], "__dlq.strom.timestamp"), "1700000000000");
    assert_eq!(header(&letters[3], "__dlq.strom.record"), "too-large");
    wait_metric(&cluster, "strom_share_dead_letters_too_large_total", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn letters_name_the_ids_that_their_topic_had_in_other_clusters() {
    let cluster = cluster();
    let former = TopicId::from_bytes([3; 16]).to_string();
    cluster.configure(Some("t"), "strom.former.topic.ids", &former);
    create_topic(&cluster, 2);
    write_small(&cluster, 1, 1).await;
    reject(&cluster, 1, 1).await;
    wait_archived(&cluster, 1).await;
    let letters = dead_letters(&cluster).concat();
    assert_eq!(header(&letters[0], "__dlq.strom.former.topic.ids"), former);
}

#[tokio::test(flavor = "multi_thread")]
async fn records_wait_for_the_topic_even_if_they_are_deleted() {
    let cluster = cluster();
    write_small(&cluster, 2, 1).await;
    reject(&cluster, 2, 1).await;
    wait_metric(&cluster, BLOCKED, 2).await;
    assert_eq!(cluster.node(1).share_coordinator.start_offset("g", key(0)), 0);
    let source = cluster.partition(1, 0);
    assert!(source.delete_records(1).is_ok());
    eventually(
        || "the record is deleted".into(),
        || source.log().log_start_offset() == 1,
    )
    .await;
    create_topic(&cluster, 2);
    wait_archived(&cluster, 2).await;
    let letters = dead_letters(&cluster).concat();
    assert_eq!(offsets(&letters), [0, 1]);
    assert_eq!(header(&letters[0], "__dlq.strom.record"), "deleted");
    assert_eq!(header(&letters[1], "__dlq.strom.record"), "copied");
    eventually(|| metrics(&cluster), || !metrics(&cluster).contains(BLOCKED)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_records_are_archived_when_the_group_has_no_topic_any_more() {
    let cluster = cluster();
    write_small(&cluster, 1, 3).await;
    reject(&cluster, 3, 1).await;
    wait_metric(&cluster, BLOCKED, 3).await;
    configure_group(&cluster, "errors.deadletterqueue.topic.name", "");
    wait_archived(&cluster, 3).await;
    wait_metric(&cluster, "strom_share_dead_letters_lost_total", 3).await;
}
