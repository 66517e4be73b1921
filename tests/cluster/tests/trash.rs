//! End-to-end tests of the trash: deleted records return unchanged, unless they are purged.

use std::path::{Path, PathBuf};

use rdkafka::consumer::Consumer;
use rdkafka::producer::Producer;
use strom_cli::ExitCode;
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::{PREFERRED, broker, elect_leaders, wait_in_sync};
use strom_cluster::requests::*;
use strom_cluster::{PATIENCE, group, librdkafka, until};
use strom_testkit::{Cluster, ClusterBuilder, Member, Wiring};
use tempfile::TempDir;

use crate::backups::history::{committed, log};
use crate::backups::{open_transaction, transactional_producer};
use crate::command_line::{strom, succeeds};

const TOPIC: &str = "orders";
const SECRET: &str = "a value that must vanish";
const PRECIOUS: &str = "a value that must stay";
const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
/// Kafka's special timestamps (`ListOffsetsRequest`).
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;

fn single() -> ClusterBuilder {
    Cluster::builder()
        .setting("auto.create.topics.enable", "false")
        .setting("log.retention.check.interval.ms", "100")
}

fn replicated() -> ClusterBuilder {
    single()
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting("offsets.topic.num.partitions", "1")
        .setting("transaction.state.log.num.partitions", "1")
}

fn tiered(builder: ClusterBuilder, store: &TempDir) -> ClusterBuilder {
    let url = format!("file://{}", store.path().display());
    builder
        .setting("remote.log.storage.system.enable", "true")
        .setting("strom.object.store.url", &url)
        .setting("remote.log.manager.task.interval.ms", "100")
}

async fn entries(cluster: &Cluster, topic: &str) -> Vec<serde_json::Value> {
    let text = succeeds(cluster, &format!("trash list {topic} -o json")).await;
    // Notes may follow the listing.
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<serde_json::Value>();
    let listing = values.next().unwrap().unwrap();
    listing["entries"].as_array().unwrap().clone()
}

async fn wait_listed(cluster: &Cluster, topic: &str, reason: &str) {
    until("the trash has a complete entry", || async {
        let entry = entries(cluster, topic).await.into_iter().next()?;
        (entry["reason"] == reason && entry["is_complete"] == true).then_some(())
    })
    .await;
}

async fn wait_offset(cluster: &Cluster, topic: &str, timestamp: i64, offset_min: i64) {
    until("old records are deleted", || async {
        let mut raw = RawClient::connect(&cluster.bootstrap()).await;
        (list_offset(&mut raw, topic, 0, timestamp).await.offset >= offset_min).then_some(())
    })
    .await;
}

/// Writes five records, of which two fit in a small segment.
async fn fill_segments(raw: &mut RawClient, topic: &str) {
    for n in 0..5 {
        produce_values(raw, topic, 0, &[&n.to_string().repeat(400_000)]).await;
    }
}

/// The files at or below `path` that contain the value.
fn files_with(path: &Path, value: &str) -> Vec<PathBuf> {
    if let Ok(children) = std::fs::read_dir(path) {
        return children
            .flatten()
            .flat_map(|child| files_with(&child.path(), value))
            .collect();
    }
    let content = std::fs::read(path).unwrap_or_default();
    Vec::from_iter(
        String::from_utf8_lossy(&content)
            .contains(value)
            .then(|| path.to_owned()),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_returns_with_its_transactions_and_offsets_across_restarts() {
    let mut cluster = replicated().allow_log("a restore is incomplete").start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 2, &[]).await;
    let producer = transactional_producer(&bootstrap);
    open_transaction(&producer, TOPIC, "committed").await;
    producer.commit_transaction(PATIENCE).unwrap();
    open_transaction(&producer, TOPIC, "aborted").await;
    producer.abort_transaction(PATIENCE).unwrap();
    open_transaction(&producer, TOPIC, "open").await;
    drop(producer);
    group::wait_coordinator(&mut raw, "billing").await;
    assert_eq!(
        group::Member::new("billing").commit(&mut raw, TOPIC, 2, "").await,
        NONE
    );
    let original = records_of(&fetch(&mut raw, TOPIC, 0, 0).await);
    assert_eq!(original.len(), 5, "three records and two markers");

    assert_eq!(delete_topic(&mut raw, TOPIC).await, NONE);
    wait_listed(&cluster, TOPIC, "deleted").await;
    cluster.stop_all().await;
    cluster.restart_all().await;
    wait_listed(&cluster, TOPIC, "deleted").await;
    let report = succeeds(&cluster, "trash restore orders").await;
    assert!(report.contains("transaction"), "{report}");

    for restarts in [false, true] {
        if restarts {
            cluster.stop_all().await;
            cluster.restart_all().await;
        }
        wait_in_sync(&cluster, TOPIC, 3).await;
        raw = RawClient::connect(&bootstrap).await;
        wait_served(&mut raw, TOPIC, 0).await;
        let restored = records_of(&fetch(&mut raw, TOPIC, 0, 0).await);
        assert_eq!(restored.len(), 6, "one more marker");
        // The batches differ, because a restore replaces their producer ids.
        assert_eq!(restored[..5], original[..]);
        assert!(log(&bootstrap, TOPIC, 1).await.is_empty());
        until("the group has its offset", || async {
            (committed(&bootstrap, "billing", TOPIC, 2) == [2, -1]).then_some(())
        })
        .await;
    }
    produce_values(&mut raw, TOPIC, 0, &["new"]).await;
    let consumer = librdkafka::consumer_with(&bootstrap, "reader", &[("isolation.level", "read_committed")]);
    consumer.subscribe(&[TOPIC]).unwrap();
    let read = librdkafka::take(&consumer, 2).await;
    assert_eq!(
        [read[0].value.as_str(), read[1].value.as_str()],
        ["committed", "new"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_and_expired_records_return_under_another_name() {
    let cluster = single().start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    for topic in ["cut", "aged"] {
        create_topic(&mut raw, topic, 1, &[SMALL_SEGMENTS]).await;
        fill_segments(&mut raw, topic).await;
    }
    let original = log(&bootstrap, "cut", 0).await;
    // This offset is in the middle of a segment.
    assert_eq!(delete_records(&mut raw, "cut", 0, 3).await, (3, NONE));
    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, "aged"), "retention.ms", "1").await,
        NONE
    );
    for (topic, start) in [("cut", 3), ("aged", 5)] {
        wait_offset(&cluster, topic, EARLIEST, start).await;
        wait_listed(&cluster, topic, "expired").await;
        let copy = format!("{topic}-copy");
        succeeds(&cluster, &format!("trash restore {topic} --to {copy}")).await;
        let restored = log(&bootstrap, &copy, 0).await;
        assert!(restored == original, "{copy} has {} records", restored.len());
        assert_eq!(list_offset(&mut raw, topic, 0, EARLIEST).await.offset, start);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_transaction_returns_although_it_overlaps_an_open_one() {
    let cluster = single()
        .setting("offsets.topic.num.partitions", "1")
        .setting("transaction.state.log.num.partitions", "1")
        .allow_log("a restore is incomplete")
        .start()
        .await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    produce_values(&mut raw, TOPIC, 0, &["expired"]).await;
    let first = transactional_producer(&bootstrap);
    let second = librdkafka::producer_with(&bootstrap, &[("transactional.id", "other")]);
    second.init_transactions(PATIENCE).unwrap();
    open_transaction(&first, TOPIC, "committed").await;
    open_transaction(&second, TOPIC, "open").await;
    first.commit_transaction(PATIENCE).unwrap();
    until("the log has the marker", || async {
        (log(&bootstrap, TOPIC, 0).await.len() == 4).then_some(())
    })
    .await;
    produce_values(&mut raw, TOPIC, 0, &["last"]).await;
    assert_eq!(delete_records(&mut raw, TOPIC, 0, 1).await, (1, NONE));
    wait_listed(&cluster, TOPIC, "expired").await;

    let report = succeeds(&cluster, "trash restore orders --to copy").await;
    assert!(!report.contains("offset 1 is aborted"), "{report}");
    let consumer = librdkafka::consumer_with(&bootstrap, "reader", &[("isolation.level", "read_committed")]);
    consumer.subscribe(&["copy"]).unwrap();
    let read = librdkafka::take(&consumer, 3).await;
    let values: Vec<&str> = read.iter().map(|record| record.value.as_str()).collect();
    assert_eq!(values, ["expired", "committed", "last"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tiered_topic_returns_from_the_object_store_and_the_disk() {
    let store = TempDir::new().unwrap();
    let cluster = tiered(single(), &store).start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(
        &mut raw,
        TOPIC,
        1,
        &[SMALL_SEGMENTS, ("remote.storage.enable", "true")],
    )
    .await;
    fill_segments(&mut raw, TOPIC).await;
    let original = read_all(&mut raw, TOPIC, 0, 0).await;
    assert_eq!(
        alter_config(&mut raw, (TOPIC_RESOURCE, TOPIC), "local.retention.bytes", "1").await,
        NONE
    );
    wait_offset(&cluster, TOPIC, EARLIEST_LOCAL, 4).await;

    assert_eq!(delete_topic(&mut raw, TOPIC).await, NONE);
    // Without a backup, this command uses the trash, too.
    succeeds(&cluster, "topic restore orders").await;
    let consumer = librdkafka::consumer_with(&bootstrap, "reader", &[("check.crcs", "true")]);
    consumer.subscribe(&[TOPIC]).unwrap();
    let restored = librdkafka::take(&consumer, 5).await;
    assert!(
        restored
            .into_iter()
            .map(|record| (record.offset, record.value))
            .eq(original)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn records_of_a_tiered_topic_return_from_a_follower_if_the_leader_never_had_them() {
    let store = TempDir::new().unwrap();
    let mut cluster = tiered(replicated(), &store).start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 1, &[("remote.storage.enable", "true")]).await;
    let preferred = wait_in_sync(&cluster, TOPIC, 3).await;
    produce_values(&mut raw, TOPIC, 0, &["first"]).await;
    cluster.stop(broker(preferred)).await;
    wait_in_sync(&cluster, TOPIC, 2).await;
    wait_offset(&cluster, TOPIC, EARLIEST, 0).await;
    produce_values(&mut raw, TOPIC, 0, &["missed"]).await;
    produce_values(&mut raw, TOPIC, 0, &["last"]).await;
    let original = log(&bootstrap, TOPIC, 0).await;
    assert_eq!(delete_records(&mut raw, TOPIC, 0, 3).await, (3, NONE));
    cluster.restart(broker(preferred)).await;
    until("the preferred replica leads again", || async {
        elect_leaders(&cluster, PREFERRED).await;
        (wait_in_sync(&cluster, TOPIC, 3).await == preferred).then_some(())
    })
    .await;

    let expired = until("the trash has the deleted records", || async {
        let mut listed = entries(&cluster, TOPIC).await.into_iter();
        listed.find(|entry| entry["reason"] == "expired" && entry["is_complete"] == true)
    })
    .await;
    let id = expired["id"].as_str().unwrap();
    succeeds(&cluster, &format!("trash restore orders --entry {id} --to copy")).await;
    assert!(original.len() == 3 && log(&bootstrap, "copy", 0).await == original);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_leaves_no_bytes_even_on_a_broker_that_was_stopped() {
    let mut cluster = replicated().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let dirs = [0, 1, 2].map(|id| cluster.data_dir(Member::Broker(id)).join("broker"));
    for (topic, value) in [(TOPIC, SECRET), ("other", PRECIOUS)] {
        create_topic(&mut raw, topic, 1, &[]).await;
        wait_in_sync(&cluster, topic, 3).await;
        produce_values(&mut raw, topic, 0, &[value]).await;
        assert_eq!(delete_topic(&mut raw, topic).await, NONE);
        until("each broker's trash has the record", || async {
            dirs.iter()
                .all(|dir| !files_with(&dir.join("trash.deleted"), value).is_empty())
                .then_some(())
        })
        .await;
    }
    cluster.stop_broker(2).await;
    let report = succeeds(&cluster, "trash purge orders --yes --wait-timeout 60s").await;
    assert!(report.contains("when they start: 2"), "{report}");
    for dir in &dirs[..2] {
        assert_eq!(files_with(dir, SECRET), Vec::<PathBuf>::new());
    }

    cluster.restart_all().await;
    assert!(entries(&cluster, TOPIC).await.is_empty());
    until("the last broker has removed the bytes", || async {
        files_with(&dirs[2], SECRET).is_empty().then_some(())
    })
    .await;
    succeeds(&cluster, "trash restore other").await;
    assert_eq!(
        log(&cluster.bootstrap(), "other", 0).await[0].2.as_deref(),
        Some(PRECIOUS)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_can_opt_out() {
    let cluster = single().start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, TOPIC, 1, &[("strom.trash.retention.ms", "0")]).await;
    create_topic(&mut raw, "other", 1, &[]).await;
    for (topic, value) in [(TOPIC, SECRET), ("other", PRECIOUS)] {
        produce_values(&mut raw, topic, 0, &[value]).await;
        assert_eq!(delete_topic(&mut raw, topic).await, NONE);
    }
    let trash = cluster.data_dir(Member::Broker(0)).join("broker/trash.deleted");
    until("the later deletion is in the trash", || async {
        files_with(&trash, PRECIOUS).pop()
    })
    .await;
    assert_eq!(files_with(&trash, SECRET), Vec::<PathBuf>::new());
    assert!(entries(&cluster, TOPIC).await.is_empty());
    let (code, text) = strom(&cluster, "trash restore orders").await;
    assert!(
        code == ExitCode::Failed && text.contains("has no records"),
        "{text}"
    );
}
