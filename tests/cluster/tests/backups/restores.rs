//! Restores a cluster and a topic to a moment in the past.

use rdkafka::TopicPartitionList;
use rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use rdkafka::producer::{FutureRecord, Producer};
use strom_cluster::codes::NONE;
use strom_cluster::librdkafka::{self, ConsumedRecord};
use strom_cluster::raw::RawClient;
use strom_cluster::replicas::wait_in_sync;
use strom_cluster::requests::{
    TOPIC_RESOURCE, alter_config, create_topic, delete_topic, init_producer_id, now_ms, produce,
    produce_values, sequenced,
};
use strom_cluster::{PATIENCE, until};
use strom_kafka_codec::messages::DescribeTransactionsRequest;
use strom_testkit::Cluster;
use tempfile::TempDir;

use super::history::{Logs, committed, log, logs};
use super::{RESTORED_ID, backed_up, next_restore_point, url};

const ORDERS: &str = "orders";
const PARTITIONS: i32 = 3;
const GROUP: &str = "billing";
const ALL: [(&str, i32); 5] = [
    (ORDERS, 0),
    (ORDERS, 1),
    (ORDERS, 2),
    ("settings", 0),
    ("empty", 0),
];
const TRANSACTIONS: usize = 9;
/// Each transaction has a record in each partition.
const COMMITTED: usize = TRANSACTIONS / 3 * 2 * PARTITIONS as usize;
const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;

/// Writes a record to each partition in a transaction.
async fn write(producer: &librdkafka::Producer, key: &str) {
    for partition in 0..PARTITIONS {
        let record = FutureRecord::to(ORDERS)
            .partition(partition)
            .key(key)
            .payload("v");
        producer.send(record, PATIENCE).await.unwrap();
    }
}

/// Transactions, of which every third one is aborted. The committed ones also commit the offsets of a group.
async fn write_transactions(bootstrap: &str, reader: &StreamConsumer) {
    let producer = librdkafka::producer_with(bootstrap, &[("transactional.id", "shop")]);
    producer.init_transactions(PATIENCE).unwrap();
    for n in 0..TRANSACTIONS {
        producer.begin_transaction().unwrap();
        write(&producer, &format!("order {n}")).await;
        if n % 3 == 2 {
            producer.abort_transaction(PATIENCE).unwrap();
            continue;
        }
        let mut offsets = TopicPartitionList::new();
        let offset = rdkafka::Offset::Offset(i64::try_from(n).unwrap());
        offsets.add_partition_offset(ORDERS, 2, offset).unwrap();
        let group = reader.group_metadata().unwrap();
        producer
            .send_offsets_to_transaction(&offsets, &group, PATIENCE)
            .unwrap();
        producer.commit_transaction(PATIENCE).unwrap();
    }
}

/// The keys that a consumer of committed records gets, sorted.
async fn read_committed(bootstrap: &str, topic: &str, count: usize) -> Vec<(i32, Option<String>)> {
    let group = format!("reader of {topic} {}", now_ms());
    let consumer = librdkafka::consumer_with(bootstrap, &group, &[("isolation.level", "read_committed")]);
    consumer.subscribe(&[topic]).unwrap();
    let read: Vec<ConsumedRecord> = librdkafka::take(&consumer, count).await;
    let mut keys: Vec<_> = read
        .into_iter()
        .map(|record| (record.partition, record.key))
        .collect();
    keys.sort_unstable();
    keys
}

/// Removes the markers that were written after the restore point.
fn up_to(found: &Logs, expected: &Logs) -> Logs {
    let cut = found.iter().map(|(name, log)| {
        let length = expected.get(name).map_or(0, Vec::len);
        (name.clone(), log.iter().take(length).cloned().collect())
    });
    cut.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_and_its_topics_are_restored_to_a_moment() {
    let store = TempDir::new().unwrap();
    let mut old = backed_up(&store).start().await;
    let bootstrap = old.bootstrap();
    let mut raw = RawClient::connect(&bootstrap).await;
    create_topic(&mut raw, ORDERS, PARTITIONS, &[("retention.ms", "3600000")]).await;
    create_topic(&mut raw, "settings", 1, &[("cleanup.policy", "compact")]).await;
    create_topic(&mut raw, "empty", 1, &[]).await;
    create_topic(&mut raw, "single", 1, &[]).await;
    let producer = init_producer_id(&mut raw).await;
    assert_eq!(produce_first(&mut raw, "single", producer).await, 0);
    produce_values(&mut raw, "settings", 0, &["a", "b", "c"]).await;
    let reader = librdkafka::consumer(&bootstrap, GROUP);
    reader.subscribe(&[ORDERS]).unwrap();
    write_transactions(&bootstrap, &reader).await;
    let seen = librdkafka::take(&reader, 4).await;
    assert_eq!(seen.len(), 4);
    reader.commit_consumer_state(CommitMode::Sync).unwrap();
    drop(reader);
    let open = librdkafka::producer_with(&bootstrap, &[("transactional.id", "open")]);
    open.init_transactions(PATIENCE).unwrap();
    open.begin_transaction().unwrap();
    write(&open, "open").await;

    let (records, offsets) = (
        logs(&bootstrap, &ALL).await,
        committed(&bootstrap, GROUP, ORDERS, PARTITIONS),
    );
    assert!(offsets.iter().any(|offset| *offset >= 0), "{offsets:?}");
    let old_producer = init_producer_id(&mut raw).await.0;
    let time = next_restore_point(&old, &store).await;

    // What happens later is not part of the restore point.
    open.commit_transaction(PATIENCE).unwrap();
    produce_values(&mut raw, ORDERS, 0, &["later"]).await;
    assert_eq!(delete_topic(&mut raw, "settings").await, NONE);
    let altered = alter_config(&mut raw, (TOPIC_RESOURCE, ORDERS), "retention.ms", "1000000").await;
    assert_eq!(altered, NONE);
    next_restore_point(&old, &store).await;

    restore_topics(&bootstrap, &records, &time).await;
    // The same producer writes its first batch to the copy. It must not be taken for the one in the backup.
    let source = format!("single@{time}");
    create_topic(&mut raw, "single-copy", 1, &[("strom.restore.topic", &source)]).await;
    assert_eq!(produce_first(&mut raw, "single-copy", producer).await, 1);
    old.stop_all().await;
    drop(old);

    let new = backed_up(&store)
        .setting("strom.cluster.id", RESTORED_ID)
        .allow_log("expiry are paused")
        .setting(
            "strom.restore.from",
            &format!("{}/{}", url(&store), cluster_id(&store)),
        )
        .setting("strom.restore.time", &time)
        .allow_log("cannot be created yet")
        .start()
        .await;
    check_restored_cluster(&new, &records, &offsets, old_producer).await;
}

/// Writes the first batch of an idempotent producer, and returns its offset.
async fn produce_first(raw: &mut RawClient, topic: &str, (id, epoch): (i64, i16)) -> i64 {
    let produced = produce(raw, topic, 0, sequenced(id, epoch, 0, &["first"])).await;
    assert_eq!(produced.error_code, NONE);
    produced.base_offset
}

/// The only cluster in the backup so far.
fn cluster_id(store: &TempDir) -> String {
    let mut entries = std::fs::read_dir(store.path()).unwrap().flatten();
    let folder = entries.find(|entry| entry.path().is_dir()).unwrap();
    folder.file_name().into_string().unwrap()
}

async fn restore_topics(bootstrap: &str, records: &Logs, time: &str) {
    let mut raw = RawClient::connect(bootstrap).await;
    // A copy beside the live topic. The transaction that was open is aborted there, although it was committed later.
    let source = format!("{ORDERS}@{time}");
    create_topic(&mut raw, "copy", -1, &[("strom.restore.topic", &source)]).await;
    for partition in 0..PARTITIONS {
        let (copy, old) = (
            log(bootstrap, "copy", partition).await,
            &records[&format!("{ORDERS}-{partition}")],
        );
        assert_eq!(&copy[..old.len()], &old[..], "partition {partition}");
    }
    let read = read_committed(bootstrap, "copy", COMMITTED).await;
    assert!(
        read.iter().all(|(_, key)| key.as_deref() != Some("open")),
        "{read:?}"
    );
    produce_values(&mut raw, "copy", 0, &["new"]).await;
    let read = read_committed(bootstrap, "copy", COMMITTED + 1).await;
    assert!(
        read.iter().all(|(_, key)| key.as_deref() != Some("open")),
        "{read:?}"
    );

    // A deleted topic under its own name.
    let source = format!("settings@{time}");
    create_topic(&mut raw, "settings", 1, &[("strom.restore.topic", &source)]).await;
    assert_eq!(log(bootstrap, "settings", 0).await, records["settings-0"]);
}

async fn check_restored_cluster(new: &Cluster, records: &Logs, offsets: &[i64], old_producer: i64) {
    let bootstrap = new.bootstrap();
    let mut raw = until("the topics exist", || async {
        let mut raw = RawClient::connect(&bootstrap).await;
        let topic = strom_cluster::requests::describe_topic(&mut raw, ORDERS, false).await;
        (topic.error_code == NONE).then_some(raw)
    })
    .await;
    let restored = logs(&bootstrap, &ALL).await;
    assert_eq!(&up_to(&restored, records), records);
    assert_eq!(committed(&bootstrap, GROUP, ORDERS, PARTITIONS), offsets);
    let read = read_committed(&bootstrap, ORDERS, COMMITTED).await;
    assert!(
        read.iter().all(|(_, key)| key.as_deref() != Some("open")),
        "{read:?}"
    );

    // The new cluster is complete: its replicas are in sync, and the same applications continue.
    wait_in_sync(new, ORDERS, 3).await;
    assert!(init_producer_id(&mut raw).await.0 > old_producer + (1 << 40));
    let producer = librdkafka::producer_with(&bootstrap, &[("transactional.id", "shop")]);
    producer.init_transactions(PATIENCE).unwrap();
    producer.begin_transaction().unwrap();
    write(&producer, "new").await;
    producer.commit_transaction(PATIENCE).unwrap();
    until("a surviving producer has no transaction to commit", || async {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec!["open".to_owned().into()],
        };
        let reply = RawClient::connect(&bootstrap).await.call(0, &request).await;
        (reply.transaction_states[0].error_code == TRANSACTIONAL_ID_NOT_FOUND).then_some(())
    })
    .await;
    // Also behind the transaction that was open.
    let read = read_committed(&bootstrap, ORDERS, COMMITTED + 3).await;
    assert_eq!(
        read.iter()
            .filter(|(_, key)| key.as_deref() == Some("new"))
            .count(),
        3
    );
}
