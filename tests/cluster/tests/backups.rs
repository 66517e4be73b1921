//! End-to-end tests of backups. A folder serves as the object store.

mod cleanup;
mod costs;
mod deleted_records;
mod deleted_topics;
pub(crate) mod history;
mod refusals;
mod restores;
mod resumption;
mod tiered;

use std::path::PathBuf;

use rdkafka::producer::{FutureRecord, Producer};
use strom_backup_reader::Backup;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{now_ms, produce_values, try_create_topic, wait_served};
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_testkit::{Cluster, ClusterBuilder, Wiring};
use strom_types::TopicIdPartition;
use strom_types::datetime::rfc3339;
use tempfile::TempDir;

/// A valid id that differs from that of other test clusters.
const RESTORED_ID: &str = "cmVzdG9yZWQtY2x1c3Rlcg";

fn url(store: &TempDir) -> String {
    format!("file://{}", store.path().display())
}

const DAMAGED: &str = "the last restore point is missing or damaged";
const INCOMPLETE: &str = "a restore is incomplete";
const BROKEN: &str = "a restore point cannot be restored completely";

/// Allows the warnings of the test that damages restore points. They come
/// from threads that name no cluster, so they count for all tests here.
fn builder() -> ClusterBuilder {
    Cluster::builder()
        .allow_log(DAMAGED)
        .allow_log("cannot delete expired")
}

/// One node with a restore point each second.
fn single(store: &TempDir) -> ClusterBuilder {
    builder()
        .setting("strom.object.store.url", &url(store))
        .setting("strom.backup.enable", "true")
        .setting("strom.backup.interval.ms", "1000")
}

/// All files in folders of this name.
fn files(store: &TempDir, name: &str) -> Vec<PathBuf> {
    let (mut folders, mut files) = (vec![store.path().to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                folders.push(path);
            // An upload has `#` in its name until it is complete.
            } else if folder.ends_with(name) && !path.to_string_lossy().contains('#') {
                files.push(path);
            }
        }
    }
    files
}

/// Waits for a warning with this text.
async fn logged(cluster: &Cluster, text: &str) {
    let is_logged = || async {
        cluster
            .logs()
            .iter()
            .any(|line| line.text.contains(text))
            .then_some(())
    };
    until(text, is_logged).await;
}

/// Three brokers with a restore point each second.
fn backed_up(store: &TempDir) -> ClusterBuilder {
    single(store)
        .wiring(Wiring::Grpc)
        .brokers(3)
        .setting("default.replication.factor", "3")
        .setting("min.insync.replicas", "2")
        .setting(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            "500",
        )
}

/// Waits for a restore point that has everything so far, and returns its time.
async fn next_restore_point(cluster: &Cluster, store: &TempDir) -> String {
    let (now, mut raw) = (now_ms(), RawClient::connect(&cluster.bootstrap()).await);
    // A cluster without changes writes no restore points.
    let _ = try_create_topic(&mut raw, "changes", 1, &[]).await;
    wait_served(&mut raw, "changes", 0).await;
    produce_values(&mut raw, "changes", 0, &["x"]).await;
    let time = until("there is a new restore point", || async {
        let backup = Backup::open(&url(store), &[], Some(RESTORED_ID)).await.ok()?;
        let timeline = backup.timeline().await.ok()?;
        let newest = timeline.points().last()?.time;
        (newest.0 > now).then_some(newest)
    });
    rfc3339(time.await.0)
}

/// Waits for a restore point at which the topic's first partition has reached `end`, and returns its time.
async fn restore_point_with(store: &TempDir, topic: &str, end: i64) -> String {
    until("a restore point has the records", || async {
        let backup = Backup::open(&url(store), &[], None).await.ok()?;
        let point = backup.last_until(None).await.ok()?;
        let (_, metadata) = backup.metadata(point.metadata).await.ok()?;
        let key = TopicIdPartition::new(metadata.topic_by_name(topic)?.id, 0);
        (point.partitions.get(&key)?.end >= end).then(|| rfc3339(point.id.time.0))
    })
    .await
}

/// A producer that is ready for transactions.
pub(crate) fn transactional_producer(bootstrap: &str) -> librdkafka::Producer {
    let producer = librdkafka::producer_with(bootstrap, &[("transactional.id", "payer")]);
    producer.init_transactions(PATIENCE).unwrap();
    producer
}

/// Opens a transaction with one record in the topic's first partition.
pub(crate) async fn open_transaction(producer: &librdkafka::Producer, topic: &str, value: &str) {
    producer.begin_transaction().unwrap();
    let record = FutureRecord::to(topic).partition(0).key("k").payload(value);
    producer.send(record, PATIENCE).await.unwrap();
}
