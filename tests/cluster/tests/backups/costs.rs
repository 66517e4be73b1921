//! The bandwidth and the requests that backups and restores use.

use std::time::{Duration, Instant};

use rdkafka::producer::{FutureRecord, Producer};
use strom_cluster::codes::NONE;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{alter_config, create_topic, list_offset, produce_values};
use strom_cluster::{PATIENCE, librdkafka, until};
use strom_testkit::Member;
use tempfile::TempDir;

use super::{files, next_restore_point, single};

const BROKER_DEFAULTS: (i8, &str) = (4, "");

#[tokio::test(flavor = "multi_thread")]
async fn segments_and_copies_of_compacted_logs_share_the_upload_rate() {
    const RATE: u64 = 8 << 20;
    let store = TempDir::new().unwrap();
    let cluster = single(&store)
        .setting("strom.backup.enable", "false")
        .setting("remote.log.manager.copy.max.bytes.per.second", &RATE.to_string())
        .allow_log("are still to be uploaded")
        .start()
        .await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", 1, &[("segment.bytes", "33554432")]).await;
    create_topic(&mut raw, "prices", 1, &[("cleanup.policy", "compact")]).await;
    // One complete segment, and a compacted log that is too large for an increment.
    let value = "v".repeat(1_000_000);
    for topic in ["orders", "prices"].repeat(35) {
        produce_values(&mut raw, topic, 0, &[&value]).await;
    }
    let begun = Instant::now();
    let enabled = alter_config(&mut raw, BROKER_DEFAULTS, "strom.backup.enable", "true").await;
    assert_eq!(enabled, NONE);
    let uploaded = until("the segment and the copy are uploaded", || async {
        Some([files(&store, "segments").pop()?, files(&store, "copies").pop()?])
    });
    let bytes: u64 = uploaded
        .await
        .iter()
        .map(|file| file.metadata().unwrap().len())
        .sum();
    // A slow machine can only make it longer.
    assert!(
        begun.elapsed() >= Duration::from_secs(bytes / RATE),
        "{bytes} bytes in {:?}",
        begun.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_transactions_in_a_backup_are_read_once_for_all_partitions() {
    const PARTITIONS: i32 = 24;
    let store = TempDir::new().unwrap();
    let cluster = single(&store).start().await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "orders", PARTITIONS, &[]).await;
    let settings = [("transactional.id", "open"), ("transaction.timeout.ms", "900000")];
    let producer = librdkafka::producer_with(&cluster.bootstrap(), &settings);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    for partition in 0..PARTITIONS {
        let record = FutureRecord::to("orders")
            .partition(partition)
            .key("k")
            .payload("v");
        producer.send(record, PATIENCE).await.unwrap();
    }
    let source = format!("orders@{}", next_restore_point(&cluster, &store).await);
    let reads = || {
        let requests = "strom_broker_object_store_requests_total";
        cluster.metric(Member::Broker(0), requests, &[("operation", "get")])
    };
    let before = reads();
    create_topic(&mut raw, "copy", PARTITIONS, &[("strom.restore.topic", &source)]).await;
    for partition in 0..PARTITIONS {
        until("the transaction has a marker", || async {
            let mut raw = RawClient::connect(&cluster.bootstrap()).await;
            (list_offset(&mut raw, "copy", partition, -1).await.offset == 2).then_some(())
        })
        .await;
    }
    // The manifest of a partition is read twice, and its leader checks what it uploads. The other reads are for all
    // partitions together.
    let used = reads() - before;
    assert!(used / f64::from(PARTITIONS) < 9.0, "{used}");
}
