//! The sizes of topics, and the free disk space.

use std::collections::{BTreeMap, HashMap};

use futures::future::join_all;
use strom_kafka_codec::messages::describe_log_dirs_response::DescribeLogDirsResult;

use super::advice::Advice;
use crate::kafka::{Client, KafkaError};

/// The directories of all brokers that answer, and the error of another broker.
async fn directories(
    client: &Client,
) -> Result<(Vec<DescribeLogDirsResult>, Option<KafkaError>), KafkaError> {
    let brokers = client.broker_ids().await?;
    let requests = brokers.into_iter().map(|broker| client.log_dirs(broker));
    let (mut directories, mut failure) = (Vec::new(), None);
    for answer in join_all(requests).await {
        match answer {
            Ok(more) => directories.extend(more),
            Err(error) => failure = Some(error),
        }
    }
    Ok((directories, failure))
}

/// The size of one replica of each partition, by topic.
pub(super) async fn topic_bytes(
    client: &Client,
    advice: &mut Advice,
) -> Result<BTreeMap<String, u64>, KafkaError> {
    let (directories, failure) = directories(client).await?;
    if let Some(error) = failure {
        advice.unread("the sizes of the topics", &error);
    }
    // Replicas differ a little.
    let mut largest: HashMap<(&str, i32), i64> = HashMap::new();
    for topic in directories.iter().flat_map(|directory| &directory.topics) {
        for partition in topic
            .partitions
            .iter()
            .filter(|partition| !partition.is_future_key)
        {
            let known = largest
                .entry((&topic.name, partition.partition_index))
                .or_default();
            *known = partition.partition_size.max(*known);
        }
    }
    let mut sizes: BTreeMap<String, u64> = BTreeMap::new();
    for ((topic, _), bytes) in largest {
        *sizes.entry(topic.to_owned()).or_default() += u64::try_from(bytes).unwrap_or(0);
    }
    Ok(sizes)
}

/// `None` if no broker reports its free space.
pub(super) async fn free_bytes(client: &Client) -> Result<Option<u64>, KafkaError> {
    let (directories, _) = directories(client).await?;
    let free = directories
        .iter()
        .filter_map(|directory| u64::try_from(directory.usable_bytes).ok());
    Ok(free.reduce(|sum, bytes| sum + bytes))
}
