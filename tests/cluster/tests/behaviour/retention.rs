//! Retention by time and size, and consumers whose position was deleted.

use bytes::Bytes;
use rdkafka::consumer::Consumer;
use rdkafka::{Offset, TopicPartitionList};
use strom_cluster::codes::*;
use strom_cluster::raw::RawClient;
use strom_cluster::requests::*;
use strom_cluster::{librdkafka, until};
use strom_kafka_codec::messages::AlterSafeModeRequest;
use strom_records::{BatchBuilder, NewRecord};
use strom_testkit::{Cluster, Wiring};

use crate::command_line::succeeds;

in_both_wirings!(
    old_records_are_deleted_and_consumers_continue,
    a_partition_stays_within_its_retention_size,
    nothing_expires_in_safe_mode
);

const DAY_MS: i64 = 86_400_000;

fn written_at(timestamp: i64, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        timestamp,
        value: Some(value),
        ..NewRecord::default()
    };
    builder.push(&record).unwrap();
    builder.build().unwrap()
}

async fn started(wiring: Wiring) -> Cluster {
    let builder = Cluster::builder().wiring(wiring);
    builder
        .setting("log.retention.check.interval.ms", "100")
        .start()
        .await
}

/// Waits until the log start offset is at least `at_least`, and returns it.
async fn begins_at(cluster: &Cluster, topic: &str, at_least: i64) -> i64 {
    let bootstrap = cluster.bootstrap();
    until("the log start moves", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let start = list_offset(&mut raw, topic, 0, -2).await.offset;
        (start >= at_least).then_some(start)
    })
    .await
}

async fn old_records_are_deleted_and_consumers_continue(wiring: Wiring) {
    let cluster = started(wiring).await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    create_topic(&mut raw, "aged", 1, &[("retention.ms", "-1")]).await;
    for n in 0..3 {
        let old = written_at(now_ms() - 8 * DAY_MS, format!("old {n}").as_bytes());
        assert_eq!(produce(&mut raw, "aged", 0, old).await.error_code, NONE);
    }
    assert_eq!(
        read_all(&mut raw, "aged", 0, 0).await.len(),
        3,
        "without a limit nothing is deleted"
    );
    assert_eq!(
        alter_config(&mut raw, (2, "aged"), "retention.ms", "604800000").await,
        NONE
    );
    assert_eq!(begins_at(&cluster, "aged", 1).await, 3);
    assert_eq!(
        fetch(&mut raw, "aged", 0, 1).await.error_code,
        OFFSET_OUT_OF_RANGE
    );
    assert_eq!(produce_values(&mut raw, "aged", 0, &["new"]).await, 3);
    // A consumer at a deleted offset continues according to its reset policy.
    let consumer = librdkafka::consumer(&cluster.bootstrap(), "readers");
    let mut position = TopicPartitionList::new();
    position
        .add_partition_offset("aged", 0, Offset::Offset(1))
        .unwrap();
    consumer.assign(&position).unwrap();
    let next = librdkafka::take(&consumer, 1).await;
    assert_eq!((next[0].offset, next[0].value.as_str()), (3, "new"));
}

async fn a_partition_stays_within_its_retention_size(wiring: Wiring) {
    let cluster = started(wiring).await;
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    let limits = [
        ("segment.bytes", "1048576"),
        ("retention.bytes", "1048576"),
        ("file.delete.delay.ms", "0"),
    ];
    create_topic(&mut raw, "sized", 1, &limits).await;
    let value = vec![7; 200_000];
    for _ in 0..40 {
        let batch = written_at(now_ms(), &value);
        assert_eq!(produce(&mut raw, "sized", 0, batch).await.error_code, NONE);
    }
    let start = begins_at(&cluster, "sized", 30).await;
    assert!(start < 36, "more than the limit is kept: {start}");
    let left = read_all(&mut raw, "sized", 0, start).await;
    assert_eq!(i64::try_from(left.len()).unwrap(), 40 - start);
}

async fn nothing_expires_in_safe_mode(wiring: Wiring) {
    let mut cluster = started(wiring).await;
    cluster.allow_log("expiry are paused");
    let mut raw = RawClient::connect(&cluster.bootstrap()).await;
    assert_eq!(
        raw.call(0, &AlterSafeModeRequest { enabled: true })
            .await
            .error_code,
        NONE
    );
    create_topic(&mut raw, "aged", 1, &[("retention.bytes", "1")]).await;
    let old = written_at(now_ms() - 8 * DAY_MS, b"old");
    assert_eq!(produce(&mut raw, "aged", 0, old).await.error_code, NONE);
    create_topic(&mut raw, "fresh", 1, &[]).await;
    produce_values(&mut raw, "fresh", 0, &["new"]).await;
    let preview = succeeds(&cluster, "cluster safe-mode off --dry-run").await;
    let is_overdue = |line: &str| line.split_whitespace().take(2).eq(["aged", "1"]);
    assert!(
        preview.lines().any(is_overdue) && !preview.contains("fresh"),
        "{preview}"
    );
    // Nothing shows that a check has passed. On a slow machine, this only proves less.
    for _ in 0..5 {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        assert_eq!(read_all(&mut raw, "aged", 0, 0).await.len(), 1);
    }
    assert_eq!(
        raw.call(0, &AlterSafeModeRequest { enabled: false })
            .await
            .error_code,
        NONE
    );
    assert_eq!(begins_at(&cluster, "aged", 1).await, 1);
}
