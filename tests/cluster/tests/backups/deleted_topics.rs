//! A deleted topic is restored by its name, with all acknowledged records.

use std::sync::atomic::{AtomicUsize, Ordering};

use strom_cluster::raw::RawClient;
use strom_cluster::requests::{PRODUCE, batch, create_topic, delete_topic, produce_request, wait_served};
use strom_cluster::until;
use strom_kafka_codec::messages::DescribeBackupRequest;
use strom_types::datetime::rfc3339;
use tempfile::TempDir;

use super::history::log;
use super::{backed_up, next_restore_point};

const TOPIC: &str = "orders";
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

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
}
