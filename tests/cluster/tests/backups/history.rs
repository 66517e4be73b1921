//! What a cluster contains, to compare it with a restored one.

use std::collections::BTreeMap;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Offset, TopicPartitionList};
use strom_cluster::raw::RawClient;
use strom_cluster::requests::{fetch, list_offset, records_of, wait_served};
use strom_cluster::{PATIENCE, librdkafka};

/// An offset with key and value. Transaction markers are included.
type StoredRecord = (i64, Option<String>, Option<String>);

/// By name, such as `orders-0`.
pub(crate) type Logs = BTreeMap<String, Vec<StoredRecord>>;

/// The log of a partition, from its first record to the high watermark.
pub(crate) async fn log(bootstrap: &str, topic: &str, partition: i32) -> Vec<StoredRecord> {
    let mut raw = RawClient::connect(bootstrap).await;
    wait_served(&mut raw, topic, partition).await;
    let mut next = list_offset(&mut raw, topic, partition, -2).await.offset;
    let end = list_offset(&mut raw, topic, partition, -1).await.offset;
    let mut log = Vec::new();
    while next < end {
        let data = fetch(&mut raw, topic, partition, next).await;
        assert_eq!(data.error_code, 0, "{topic}-{partition} at {next}");
        let text =
            |bytes: Option<bytes::Bytes>| bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let records = records_of(&data).into_iter();
        log.extend(records.map(|record| (record.offset, text(record.key), text(record.value))));
        next = log.last().map_or(end, |(offset, ..)| offset + 1);
    }
    log
}

/// The logs of these partitions.
pub(crate) async fn logs(bootstrap: &str, partitions: &[(&str, i32)]) -> Logs {
    let mut logs = BTreeMap::new();
    for (topic, partition) in partitions {
        logs.insert(
            format!("{topic}-{partition}"),
            log(bootstrap, topic, *partition).await,
        );
    }
    logs
}

/// The committed offset of a group in each partition of a topic. -1 = none.
pub(crate) fn committed(bootstrap: &str, group: &str, topic: &str, partitions: i32) -> Vec<i64> {
    let consumer: BaseConsumer = librdkafka::group_config(bootstrap, group, &[]).create().unwrap();
    let mut list = TopicPartitionList::new();
    for partition in 0..partitions {
        list.add_partition(topic, partition);
    }
    let committed = consumer.committed_offsets(list, PATIENCE).unwrap();
    let offsets = committed
        .elements()
        .into_iter()
        .map(|element| match element.offset() {
            Offset::Offset(offset) => offset,
            _ => -1,
        });
    offsets.collect()
}

/// The first value that a consumer of committed records gets from the topic's first partition.
pub(crate) async fn first_committed_value(bootstrap: &str, topic: &str) -> String {
    let consumer = librdkafka::consumer_with(bootstrap, "first", &[("isolation.level", "read_committed")]);
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&list).unwrap();
    librdkafka::take(&consumer, 1).await.remove(0).value
}
