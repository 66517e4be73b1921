//! Restores a tiered topic, or deletes its backup: its old records stay in the object store.

use std::collections::BTreeSet;

use rdkafka::consumer::Consumer;
use rdkafka::producer::{FutureRecord, Producer};
use strom_cli::ExitCode;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{
    alter_config, create_topic, list_offset, list_offsets_request, produce_values, wait_served,
};
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_testkit::{Cluster, ClusterBuilder};
use tempfile::TempDir;

use super::{BROKEN, INCOMPLETE, RESTORED_ID, files, next_restore_point, single, url};
use crate::command_line::strom;

const TOPIC: &str = "events";
const RECORDS: usize = 60;
const UPLOADED_MIN: usize = 20;
/// Kafka's special timestamp for the first record on the leader's disk, and the first version that has it.
const EARLIEST_LOCAL: i64 = -4;
const LIST_OFFSETS_WITH_LOCAL: i16 = 8;

async fn earliest_local(raw: &mut RawClient, topic: &str) -> i64 {
    let request = list_offsets_request(topic, 0, EARLIEST_LOCAL);
    let mut reply = raw.call(LIST_OFFSETS_WITH_LOCAL, &request).await;
    let found = reply.topics.remove(0).partitions.remove(0);
    match found.error_code {
        NONE => found.offset,
        _ => -1,
    }
}

async fn keys(bootstrap: &str, group: &str) -> Vec<Option<String>> {
    let consumer = librdkafka::consumer(bootstrap, group);
    consumer.subscribe(&[TOPIC]).unwrap();
    let read = librdkafka::take(&consumer, RECORDS).await;
    read.into_iter().map(|record| record.key).collect()
}

async fn wait_for_short_local_log(cluster: &Cluster) {
    until("old records are only in the object store", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        let start = earliest_local(&mut raw, TOPIC).await;
        (start > UPLOADED_MIN.try_into().unwrap()).then_some(())
    })
    .await;
}

/// One node with tiered storage and backups.
fn node(store: &TempDir) -> ClusterBuilder {
    single(store)
        .setting("remote.log.storage.system.enable", "true")
        .setting("remote.log.manager.task.interval.ms", "100")
        .setting("log.retention.check.interval.ms", "100")
}

async fn create(cluster: &Cluster) {
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let configs = [
        ("remote.storage.enable", "true"),
        ("segment.bytes", "1048576"),
        ("local.retention.bytes", "1"),
        ("file.delete.delay.ms", "0"),
    ];
    create_topic(&mut raw, TOPIC, 1, &configs).await;
}

/// Returns the keys once the old records have left the disk.
async fn fill(cluster: &Cluster) -> Vec<Option<String>> {
    let bootstrap = cluster.bootstrap();
    let producer = librdkafka::producer(&bootstrap);
    let value = "v".repeat(100_000);
    for n in 0..RECORDS {
        let key = n.to_string();
        let record = FutureRecord::to(TOPIC).key(&key).payload(&value);
        producer.send(record, PATIENCE).await.unwrap();
    }
    drop(producer);
    wait_for_short_local_log(cluster).await;
    let expected = keys(&bootstrap, "before").await;
    assert_eq!(expected.iter().collect::<BTreeSet<_>>().len(), RECORDS);
    expected
}

#[tokio::test(flavor = "multi_thread")]
async fn old_records_of_a_tiered_topic_do_not_return_to_the_disk() {
    let store = TempDir::new().unwrap();
    let mut old = node(&store).start().await;
    create(&old).await;
    let expected = fill(&old).await;
    let time = next_restore_point(&old, &store).await;
    old.stop_all().await;
    drop(old);

    let new = node(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .allow_log("expiry are paused")
        .setting("strom.restore.from", &url(&store))
        .setting("strom.restore.time", &time)
        .start()
        .await;
    let mut raw = RawClient::connect(&new.bootstrap()).await;
    wait_served(&mut raw, TOPIC, 0).await;
    wait_for_short_local_log(&new).await;
    until("the leader knows the records in the object store", || async {
        let mut raw = RawClient::connect(&new.bootstrap()).await;
        (list_offset(&mut raw, TOPIC, 0, -2).await.offset == 0).then_some(())
    })
    .await;
    assert_eq!(keys(&new.bootstrap(), "after").await, expected);
}

/// The local log then has only the batch that skips the missing offsets. Its leader epoch must not contradict the segments.
#[tokio::test(flavor = "multi_thread")]
async fn the_segments_stay_if_all_later_records_are_missing() {
    let store = TempDir::new().unwrap();
    let mut old = node(&store).start().await;
    create(&old).await;
    old.stop_all().await;
    old.restart_all().await;
    let expected = fill(&old).await;
    let mut raw = RawClient::connect(&old.bootstrap()).await;
    let first = list_offset(&mut raw, TOPIC, 0, -2).await;
    assert!(first.leader_epoch > 0, "the restart raises the leader epoch");
    let time = next_restore_point(&old, &store).await;
    old.stop_all().await;
    drop(old);
    for file in files(&store, "increments") {
        std::fs::remove_file(file).unwrap();
    }

    let new = node(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .allow_log("expiry are paused")
        .allow_log(INCOMPLETE)
        .setting("strom.restore.from", &url(&store))
        .setting("strom.restore.time", &time)
        .setting("strom.restore.allow.missing", "true")
        .start()
        .await;
    wait_served(&mut RawClient::connect(&new.bootstrap()).await, TOPIC, 0).await;
    let consumer = librdkafka::consumer(&new.bootstrap(), "restored");
    consumer.subscribe(&[TOPIC]).unwrap();
    let read = librdkafka::take(&consumer, UPLOADED_MIN).await;
    let keys = Vec::from_iter(read.into_iter().map(|record| record.key));
    assert_eq!(keys, expected[..UPLOADED_MIN]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_commits_after_the_restore_point_is_aborted_in_all_segments() {
    let store = TempDir::new().unwrap();
    let mut old = node(&store).start().await;
    let mut raw = RawClient::connect(&old.bootstrap()).await;
    let configs = [("remote.storage.enable", "true"), ("segment.bytes", "1048576")];
    create_topic(&mut raw, TOPIC, 1, &configs).await;
    let shop = [("transactional.id", "shop")];
    let producer = librdkafka::producer_with(&old.bootstrap(), &shop);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    let value = "v".repeat(400_000);
    for _ in 0..5 {
        let record = FutureRecord::to(TOPIC).key("open").payload(&value);
        producer.send(record, PATIENCE).await.unwrap();
    }
    let time = next_restore_point(&old, &store).await;
    producer.commit_transaction(PATIENCE).unwrap();
    drop(producer);
    until("the segments of the transaction are uploaded", || async {
        let segments = files(&store, "segments").into_iter();
        let large = segments.filter(|file| file.metadata().is_ok_and(|file| file.len() > 400_000));
        (large.count() >= 2).then_some(())
    })
    .await;
    old.stop_all().await;
    drop(old);

    let new = node(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .allow_log("expiry are paused")
        .setting("strom.restore.from", &url(&store))
        .setting("strom.restore.time", &time)
        .start()
        .await;
    let mut raw = RawClient::connect(&new.bootstrap()).await;
    wait_served(&mut raw, TOPIC, 0).await;
    // The application starts again, which aborts its transaction.
    let producer = librdkafka::producer_with(&new.bootstrap(), &shop);
    producer.init_transactions(PATIENCE).unwrap();
    let offset = produce_values(&mut raw, TOPIC, 0, &["new"]).await;
    let committed = [("isolation.level", "read_committed")];
    let consumer = librdkafka::consumer_with(&new.bootstrap(), "after", &committed);
    consumer.subscribe(&[TOPIC]).unwrap();
    assert_eq!(librdkafka::take(&consumer, 1).await[0].offset, offset);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_backup_is_deleted_without_the_tiered_records() {
    let store = TempDir::new().unwrap();
    let mut cluster = node(&store).allow_log(BROKEN).start().await;
    create(&cluster).await;
    let expected = fill(&cluster).await;
    next_restore_point(&cluster, &store).await;
    // The first segment is no longer on the disk, but a cache may have it.
    let segments = files(&store, "segments").into_iter();
    let large = segments.filter(|file| file.metadata().is_ok_and(|file| file.len() > 100_000));
    let first = large.min().unwrap();
    let line = format!("backup delete --yes --from {}", url(&store));
    let (code, text) = strom(&cluster, &line).await;
    assert!(
        code == ExitCode::Failed && text.contains("still takes restore points"),
        "{text}"
    );
    assert!(!files(&store, "points").is_empty());

    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        alter_config(&mut raw, (4, ""), "strom.backup.enable", "false").await,
        NONE
    );
    // After a restart, no restore point is on its way.
    cluster.stop_all().await;
    cluster.restart_all().await;
    until("the backup is deleted", || async {
        let (code, text) = strom(&cluster, &line).await;
        (code == ExitCode::Ok).then(|| assert!(text.contains("segments of the topics stay"), "{text}"))
    })
    .await;
    assert!(files(&store, "points").is_empty() && files(&store, "increments").is_empty());
    assert!(first.exists());
    assert_eq!(keys(&cluster.bootstrap(), "after").await, expected);
}
