//! End-to-end test of tiered storage (KIP-405): most records of a topic are only in a folder that serves as the object
//! store.

use std::path::{Path, PathBuf};

use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::producer::{FutureRecord, Producer};
use strom_cluster::codes::*;
use strom_cluster::librdkafka;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::{broker, elect_leaders, leader_and_isr, reassign, wait_in_sync};
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, until};
use strom_records::{BatchBuilder, NewRecord};
use strom_testkit::{Cluster, Wiring};
use tempfile::TempDir;

const TOPIC: &str = "events";
const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("local.retention.bytes", "1"),
    ("file.delete.delay.ms", "0"),
];
const TRANSACTIONS: usize = 24;
const RECORDS_IN_TRANSACTION: usize = 3;
/// The first version with all special timestamps.
const LIST_OFFSETS_WITH_UPLOADS: i16 = 11;
/// Kafka's special timestamps (`ListOffsetsRequest`).
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

async fn started(store: &TempDir) -> Cluster {
    let url = format!("file://{}", store.path().display());
    Cluster::builder()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting("remote.log.storage.system.enable", "true")
        .setting("strom.object.store.url", &url)
        .setting("remote.log.manager.task.interval.ms", "100")
        .setting("strom.trash.retention.ms", "0")
        .setting("log.retention.check.interval.ms", "100")
        .start()
        .await
}

/// Writes transactions. Every second one is aborted. Returns the keys of all records, and of the committed ones.
async fn write(bootstrap: &str) -> (Vec<String>, Vec<String>) {
    let producer = librdkafka::producer_with(bootstrap, &[("transactional.id", "writer")]);
    producer.init_transactions(PATIENCE).unwrap();
    let (mut all, mut committed) = (Vec::new(), Vec::new());
    let value = "v".repeat(100_000);
    for transaction in 0..TRANSACTIONS {
        producer.begin_transaction().unwrap();
        let keys: Vec<String> = (0..RECORDS_IN_TRANSACTION)
            .map(|n| format!("{transaction}-{n}"))
            .collect();
        for key in &keys {
            let record = FutureRecord::to(TOPIC).key(key).payload(&value);
            producer.send(record, PATIENCE).await.unwrap();
        }
        all.extend(keys.clone());
        if transaction % 2 == 0 {
            producer.commit_transaction(PATIENCE).unwrap();
            committed.extend(keys);
        } else {
            producer.abort_transaction(PATIENCE).unwrap();
        }
    }
    (all, committed)
}

fn consumer(bootstrap: &str, group: &str, isolation_level: &str) -> StreamConsumer {
    let settings = [("isolation.level", isolation_level), ("check.crcs", "true")];
    let consumer = librdkafka::consumer_with(bootstrap, group, &settings);
    consumer.subscribe(&[TOPIC]).unwrap();
    consumer
}

async fn keys(consumer: &StreamConsumer, count: usize) -> Vec<String> {
    let read = librdkafka::take(consumer, count).await;
    read.into_iter().filter_map(|record| record.key).collect()
}

/// Offset and leader epoch for a timestamp. Repeats the request while a new leader does not know the uploads yet.
async fn offset_at(cluster: &Cluster, timestamp: i64) -> (i64, i32) {
    until("the leader knows the offset", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let request = list_offsets_request(TOPIC, 0, timestamp);
        let mut reply = raw.call(LIST_OFFSETS_WITH_UPLOADS, &request).await;
        let found = reply.topics.remove(0).partitions.remove(0);
        (found.error_code == NONE).then_some((found.offset, found.leader_epoch))
    })
    .await
}

fn objects(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.flat_map(|entry| match entry.path() {
        // The markers of the store stay.
        path if path.ends_with("store") => Vec::new(),
        path if path.is_dir() => objects(&path),
        path if path.to_string_lossy().contains(".strom-folder#") => Vec::new(),
        path => vec![path],
    });
    files.collect()
}

/// Writes two segments. Topics whose names have six letters differ only in their values. Returns the value and the first segment's object.
async fn uploaded_log(raw: &mut RawClient, store: &Path, topic: &str, timestamp: i64) -> (String, PathBuf) {
    create_topic(raw, topic, 1, &TIERED[..2]).await;
    let value = topic.repeat(100_000);
    for _ in 0..2 {
        let mut batch = BatchBuilder::new();
        let record = NewRecord {
            timestamp,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        };
        batch.push(&record).unwrap();
        let produced = produce(raw, topic, 0, batch.build().unwrap()).await;
        assert_eq!(produced.error_code, NONE);
    }
    let has_value = |path: &PathBuf| {
        let bytes = std::fs::read(path).unwrap_or_default();
        !path.to_string_lossy().contains('#') && String::from_utf8_lossy(&bytes).contains(&value)
    };
    let object = until("the segment is uploaded", || async {
        objects(store).into_iter().find(has_value)
    })
    .await;
    (value, object)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_segment_stays_until_its_object_has_the_same_records() {
    let store = TempDir::new().unwrap();
    let mut cluster = started(&store).await;
    cluster.allow_log("cannot verify a segment");
    cluster.allow_log("the object store has lost objects");
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let timestamp = now_ms();
    let (_, foreign) = uploaded_log(&mut raw, store.path(), "orders", timestamp).await;
    let (value, object) = uploaded_log(&mut raw, store.path(), TOPIC, timestamp).await;
    std::fs::copy(foreign, object).unwrap();

    let altered = alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), "local.retention.bytes", "1").await;
    assert_eq!(altered, NONE);
    until("the local segment is deleted", || async {
        (offset_at(&cluster, EARLIEST_LOCAL).await.0 == 1).then_some(())
    })
    .await;
    let read = read_all(&mut raw, TOPIC, 0, 0).await;
    assert!(
        read == [(0, value.clone()), (1, value)],
        "other records were read"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_read_records_that_are_only_in_the_object_store() {
    let store = TempDir::new().unwrap();
    let mut cluster = started(&store).await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 1, &TIERED).await;
    let (all, committed) = write(&bootstrap).await;
    let half = i64::try_from(all.len() / 2).unwrap();
    until("local retention deletes most segments", || async {
        (offset_at(&cluster, EARLIEST_LOCAL).await.0 > half).then_some(())
    })
    .await;

    // Both isolation levels, from the beginning.
    let uncommitted = consumer(&bootstrap, "uncommitted", "read_uncommitted");
    assert_eq!(keys(&uncommitted, all.len()).await, all);
    let reader = consumer(&bootstrap, "committed", "read_committed");
    let (first, rest) = committed.split_at(5);
    assert_eq!(keys(&reader, first.len()).await, first);

    // The next leader finds the uploads of this one.
    let leader = wait_in_sync(&cluster, TOPIC, 3).await;
    // Its reads end with errors.
    cluster.allow_log("was cancelled");
    cluster.allow_log("the process is stopping");
    cluster.kill(broker(leader)).await;
    assert_eq!(keys(&reader, rest.len()).await, rest);
    let late = consumer(&bootstrap, "late", "read_committed");
    assert_eq!(keys(&late, committed.len()).await, committed);
    let newest = until("the next leader takes records", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let produced = produce(&mut raw, TOPIC, 0, batch(&["newest"])).await;
        (produced.error_code == NONE).then_some(produced.base_offset)
    })
    .await;

    let (first_epoch, last_epoch) = (offset_at(&cluster, EARLIEST).await, offset_at(&cluster, -1).await);
    assert_eq!(first_epoch.0, 0);
    assert!(first_epoch.1 < last_epoch.1, "{first_epoch:?}, {last_epoch:?}");
    assert_eq!(offset_at(&cluster, 1).await.0, 0, "by time");
    assert_eq!(offset_at(&cluster, MAX_TIMESTAMP).await.0, newest);
    let uploaded = offset_at(&cluster, LATEST_TIERED).await.0;
    assert_eq!(offset_at(&cluster, EARLIEST_PENDING_UPLOAD).await.0, uploaded + 1);
    assert!(offset_at(&cluster, EARLIEST_LOCAL).await.0 <= uploaded + 1);

    // DeleteRecords into the remote part, up to the third transaction.
    let mut raw = RawClient::connect(&bootstrap).await;
    assert_eq!(delete_records(&mut raw, TOPIC, 0, 8).await, (8, NONE));
    assert_eq!(offset_at(&cluster, EARLIEST).await.0, 8);
    assert_eq!(fetch(&mut raw, TOPIC, 0, 7).await.error_code, OFFSET_OUT_OF_RANGE);
    let first = until("the other records are left", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let data = fetch(&mut raw, TOPIC, 0, 8).await;
        assert_eq!((data.error_code, data.log_start_offset), (NONE, 8));
        records_of(&data).first().map(|record| record.offset)
    })
    .await;
    assert_eq!(first, 8);

    assert!(!objects(store.path()).is_empty());
    assert_eq!(delete_topic(&mut raw, TOPIC).await, NONE);
    until("the topic's objects are deleted", || async {
        objects(store.path()).is_empty().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_fell_behind_the_leaders_disk_recognizes_duplicates() {
    let store = TempDir::new().unwrap();
    let mut cluster = started(&store).await;
    cluster.allow_log("was cancelled");
    cluster.allow_log("the process is stopping");
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 1, &TIERED).await;
    let leader = wait_in_sync(&cluster, TOPIC, 3).await;
    let replicas = describe_topic(&mut raw, TOPIC, false)
        .await
        .partitions
        .remove(0)
        .replica_nodes;
    let follower = *replicas.iter().find(|id| **id != leader).unwrap();
    produce_values(&mut raw, TOPIC, 0, &["first"]).await;
    cluster.kill(broker(follower)).await;
    wait_in_sync(&cluster, TOPIC, 2).await;

    let (id, epoch) = init_producer_id(&mut raw).await;
    let once = sequenced(id, epoch, 0, &["once"]);
    assert_eq!(produce(&mut raw, TOPIC, 0, once.clone()).await.base_offset, 1);
    for _ in 0..2 {
        produce_values(&mut raw, TOPIC, 0, &[&"v".repeat(600_000)]).await;
    }
    until("the batch leaves the leader's disk", || async {
        (offset_at(&cluster, EARLIEST_LOCAL).await.0 > 1).then_some(())
    })
    .await;

    cluster.restart(broker(follower)).await;
    wait_in_sync(&cluster, TOPIC, 3).await;
    assert_eq!(
        reassign(&cluster, TOPIC, 0, Some(&[follower, leader])).await,
        NONE
    );
    until("the follower leads", || async {
        elect_leaders(&cluster, 0).await;
        (leader_and_isr(&cluster, TOPIC).await.0 == follower).then_some(())
    })
    .await;
    wait_served(&mut raw, TOPIC, 0).await;
    let repeated = produce(&mut raw, TOPIC, 0, once).await;
    assert_eq!((repeated.error_code, repeated.base_offset), (NONE, 1));
}
