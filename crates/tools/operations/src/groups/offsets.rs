//! All groups with the offsets that they have committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use futures::{StreamExt, stream};
use strom_kafka_client::admin::groups::{ListedGroup, list_groups_at};
use strom_kafka_client::admin::share_groups::stored_offsets;
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, KafkaError, TopicPartition};

use super::lag::{lag_between, topic_names};

/// How many groups' offsets are fetched at the same time.
const CONCURRENT_FETCHES: usize = 16;

#[derive(Debug)]
pub struct GroupOffsets {
    pub group: ListedGroup,
    /// `None` if the coordinator did not return them.
    pub committed: Option<Offsets>,
}

/// The groups that these brokers coordinate, by id. Fails only if no group could be listed because of an error.
pub async fn groups_with_offsets(
    client: &Client,
    brokers: &[i32],
) -> Result<BTreeMap<String, GroupOffsets>, KafkaError> {
    Ok(fetch_offsets(client, groups_at(client, brokers).await?.into_iter()).await)
}

/// Like [`groups_with_offsets`], without the offsets.
pub async fn groups_at(client: &Client, brokers: &[i32]) -> Result<Vec<ListedGroup>, KafkaError> {
    let lists = join_all(brokers.iter().map(|&id| list_groups_at(client, id))).await;
    let (mut listed, mut failure) = (BTreeMap::new(), None);
    for list in lists {
        match list {
            Ok(groups) => listed.extend(groups.into_iter().map(|group| (group.group.clone(), group))),
            Err(error) => failure = Some(error),
        }
    }
    if let Some(error) = failure.filter(|_| listed.is_empty()) {
        return Err(error);
    }
    Ok(listed.into_values().collect())
}

/// These groups with their offsets, by id.
pub async fn fetch_offsets(
    client: &Client,
    groups: impl Iterator<Item = ListedGroup>,
) -> BTreeMap<String, GroupOffsets> {
    let fetches = stream::iter(groups).map(|group| async move {
        let committed = stored_offsets(client, &group.group, &group.kind).await.ok();
        (group.group.clone(), GroupOffsets { group, committed })
    });
    fetches.buffer_unordered(CONCURRENT_FETCHES).collect().await
}

/// The end offsets of all partitions of the topics that these groups have committed offsets for, as far as their leaders
/// answer.
pub async fn ends_of_groups(
    client: &Client,
    groups: &BTreeMap<String, GroupOffsets>,
) -> Result<Offsets, KafkaError> {
    let offsets = groups.values().filter_map(|group| group.committed.as_ref());
    let topics = client
        .existing_topics(&topic_names(offsets.flat_map(BTreeMap::keys)))
        .await?;
    Ok(client.available_end_offsets(&topics).await)
}

impl GroupOffsets {
    /// The lag in all topics, or `None` if the group's offsets are unknown.
    pub fn lag(&self, ends: &Offsets) -> Option<i64> {
        self.lag_by_topic(ends).as_ref().map(Self::total_lag)
    }

    /// The sum of the result of [`Self::lag_by_topic`].
    pub fn total_lag(lag_by_topic: &BTreeMap<Arc<str>, i64>) -> i64 {
        lag_by_topic.values().copied().fold(0, i64::saturating_add)
    }

    /// The number of partitions of the group's topics that have had records, and have no committed offset. The lag leaves
    /// them out.
    pub fn uncommitted_partitions(&self, ends: &Offsets) -> usize {
        let Some(committed) = &self.committed else {
            return 0;
        };
        let of_topic = |topic: String| {
            ends.range(TopicPartition::new(&topic, 0)..=TopicPartition::new(&topic, i32::MAX))
        };
        let partitions = topic_names(committed.keys()).into_iter().flat_map(of_topic);
        partitions
            .filter(|(key, end)| **end > 0 && !committed.contains_key(key))
            .count()
    }

    /// The lag in each topic that the group has committed offsets for, or `None` if its offsets are unknown. Partitions
    /// that are missing in `ends` count as 0.
    pub fn lag_by_topic(&self, ends: &Offsets) -> Option<BTreeMap<Arc<str>, i64>> {
        let mut lags: BTreeMap<Arc<str>, i64> = BTreeMap::new();
        for (key, &offset) in self.committed.as_ref()? {
            let lag = lag_between(Some(offset), ends.get(key).copied()).unwrap_or(0);
            let sum = lags.entry(Arc::clone(&key.topic)).or_default();
            *sum = sum.saturating_add(lag);
        }
        Some(lags)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_with_records_and_without_a_commit_are_counted() {
        let offsets = |offsets: &[(&str, i32, i64)]| -> Offsets {
            let entry = |&(topic, index, offset)| (TopicPartition::new(topic, index), offset);
            offsets.iter().map(entry).collect()
        };
        let group = GroupOffsets {
            group: ListedGroup::default(),
            committed: Some(offsets(&[("a", 1, 4)])),
        };
        let ends = offsets(&[("a", 0, 7), ("a", 1, 9), ("a", 2, 0), ("b", 0, 7)]);
        assert_eq!(
            (group.lag(&ends), group.uncommitted_partitions(&ends)),
            (Some(5), 1)
        );
    }
}
