//! A deleted topic is restored by its name, with all acknowledged records.

use std::sync::atomic::{AtomicUsize, Ordering};

use rdkafka::producer::Producer;
use strom_cluster::codes::{NONE, REQUEST_TIMED_OUT, UNKNOWN_TOPIC_OR_PARTITION};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{
    PRODUCE, batch, create_topic, delete_topic, describe_topic, produce, produce_request, wait_served,
};
use strom_cluster::{PATIENCE, until};
use strom_kafka_codec::messages::DescribeBackupRequest;
use strom_testkit::Cluster;
use strom_types::datetime::rfc3339;
use tempfile::TempDir;

use super::history::{first_committed_value, log};
use super::{
    BROKEN, backed_up, files, next_restore_point, open_transaction, restore_point_with, single,
    transactional_producer,
};

const TOPIC: &str = "orders";

/// Produces until the topic is gone. Returns the offsets and values that were acknowledged.
async fn produce_until_deleted(bootstrap: &str, acks: i16, count: &AtomicUsize) -> Vec<(i64, String)> {
    let mut raw = RawClient::connect(bootstrap).await;
    let (mut acknowledged, mut sent) = (Vec::new(), 0);
    loop {
        sent += 1;
        let value = format!("{sent} with acks={acks}");
        let request = produce_request(TOPIC, 0, batch(&[value.as_str()]), acks);
        let reply = raw.call(PRODUCE, &request).await;
        let partition = &reply.responses[0].partition_responses[0];
        match partition.error_code {
            0 => {
                acknowledged.push((partition.base_offset, value));
                count.fetch_add(1, Ordering::Relaxed);
            }
            UNKNOWN_TOPIC_OR_PARTITION => return acknowledged,
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_restored_with_all_acknowledged_records() {
    let store = TempDir::new().unwrap();
    let cluster = backed_up(&store).start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    wait_served(&mut raw, TOPIC, 0).await;
    next_restore_point(&cluster, &store).await;

    let counts = [AtomicUsize::new(0), AtomicUsize::new(0)];
    let delete = async {
        let are_busy = || async {
            counts
                .iter()
                .all(|count| count.load(Ordering::Relaxed) >= 20)
                .then_some(())
        };
        until("both producers are busy", are_busy).await;
        assert_eq!(delete_topic(&mut raw, TOPIC).await, 0);
    };
    let (by_all, by_leader, ()) = tokio::join!(
        produce_until_deleted(&bootstrap, -1, &counts[0]),
        produce_until_deleted(&bootstrap, 1, &counts[1]),
        delete
    );

    // First the newest restore point may still have the topic, then it does not.
    create_topic(&mut raw, "at-once", 1, &[("strom.restore.topic", TOPIC)]).await;
    next_restore_point(&cluster, &store).await;
    create_topic(&mut raw, "later", 1, &[("strom.restore.topic", TOPIC)]).await;
    // The time of the deletion selects the old topic once there is a new one.
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    next_restore_point(&cluster, &store).await;
    let backup = raw.call(0, &DescribeBackupRequest::default()).await;
    let source = format!("{TOPIC}@{}", rfc3339(backup.deleted_topics[0].deleted_ms));
    create_topic(&mut raw, "by-time", 1, &[("strom.restore.topic", &source)]).await;

    for copy in ["at-once", "later", "by-time"] {
        let restored = log(&bootstrap, copy, 0).await;
        for (offset, value) in by_all.iter().chain(&by_leader) {
            let found = restored
                .get(*offset as usize)
                .and_then(|(_, _, value)| value.as_ref());
            assert_eq!(found, Some(value), "{copy} at {offset}");
        }
    }
    a_deletion_waits_for_an_open_transaction(&cluster, &store).await;
}

async fn a_deletion_waits_for_an_open_transaction(cluster: &Cluster, store: &TempDir) {
    let (bootstrap, topic) = (cluster.bootstrap(), "payments");
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, topic, 1, &[]).await;
    let producer = transactional_producer(&bootstrap);
    open_transaction(&producer, topic, "paid").await;
    let exists = || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        describe_topic(&mut raw, topic, false).await.error_code != UNKNOWN_TOPIC_OR_PARTITION
    };
    let commit_late = async {
        until("the topic accepts no more records", || async {
            let mut raw = RawClient::connect(&bootstrap).await;
            let reply = produce(&mut raw, topic, 0, batch(&["later"])).await;
            (reply.error_code == UNKNOWN_TOPIC_OR_PARTITION).then_some(())
        })
        .await;
        // The first one would complete the deletion, and the second one leaves time for that.
        for _ in 0..2 {
            next_restore_point(cluster, store).await;
        }
        assert!(exists().await, "the transaction is still open");
        producer.commit_transaction(PATIENCE).unwrap();
    };
    let (code, ()) = tokio::join!(delete_topic(&mut raw, topic), commit_late);
    assert!([NONE, REQUEST_TIMED_OUT].contains(&code), "{code}");
    until("the topic is deleted", || async {
        (!exists().await).then_some(())
    })
    .await;
    create_topic(&mut raw, "payments-copy", 1, &[("strom.restore.topic", topic)]).await;
    assert_eq!(first_committed_value(&bootstrap, "payments-copy").await, "paid");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_waits_until_lost_increments_are_replaced() {
    let store = TempDir::new().unwrap();
    let cluster = single(&store).allow_log(BROKEN).start().await;
    let bootstrap = cluster.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, TOPIC, 1, &[]).await;
    wait_served(&mut raw, TOPIC, 0).await;
    assert_eq!(
        produce(&mut raw, TOPIC, 0, batch(&["precious"])).await.error_code,
        NONE
    );
    restore_point_with(&store, TOPIC, 1).await;
    for file in files(&store, "increments") {
        std::fs::remove_file(file).unwrap();
    }
    let code = delete_topic(&mut raw, TOPIC).await;
    assert!([NONE, REQUEST_TIMED_OUT].contains(&code), "{code}");
    until("the topic is deleted", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let code = describe_topic(&mut raw, TOPIC, false).await.error_code;
        (code == UNKNOWN_TOPIC_OR_PARTITION).then_some(())
    })
    .await;
    create_topic(&mut raw, "copy", 1, &[("strom.restore.topic", TOPIC)]).await;
    assert_eq!(first_committed_value(&bootstrap, "copy").await, "precious");
}
