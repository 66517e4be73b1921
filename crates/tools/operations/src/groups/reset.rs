//! Computes the new offsets when a group is reset.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_client::admin::groups::GroupView;
use strom_kafka_client::admin::groups::streams::STREAMS;
use strom_kafka_client::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, KafkaError, TopicPartition, TopicView};
use strom_types::Offset;

use super::lag::topic_names;

/// The position to reset a group to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetTo {
    Earliest,
    Latest,
    Offset(Offset),
    /// The first record at or after this time, in milliseconds.
    Time(i64),
    /// This many records after the committed offset, or before it if negative.
    Shift(i64),
}

impl ResetTo {
    /// Whether the new offset depends on the committed one.
    pub fn is_relative(self) -> bool {
        matches!(self, Self::Shift(_))
    }
}

/// Keeps only the offsets that a reset of all topics may change. The records in internal topics of Kafka Streams come
/// from the input, and reading them again would count them twice.
pub fn leave_out_internal_topics(group: &GroupView, committed: &mut Offsets) {
    if group.kind != STREAMS {
        return;
    }
    let parts = group.topology.iter();
    let inputs: BTreeSet<&str> = parts
        .flat_map(|part| &part.source_topics)
        .map(String::as_str)
        .collect();
    committed.retain(|key, _| inputs.contains(&*key.topic));
}

/// All partitions of the topics that a group has committed offsets for. Deleted topics are left out.
pub async fn partitions_of_topics(
    client: &Client,
    committed: &Offsets,
) -> Result<Vec<TopicPartition>, KafkaError> {
    let topics = client.existing_topics(&topic_names(committed.keys())).await?;
    Ok(topics.iter().flat_map(TopicView::keys).collect())
}

/// A partition's new offset, and its end offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    pub offset: Offset,
    pub end: Offset,
}

/// The new offset of each partition, limited to offsets that exist.
pub async fn reset_destinations(
    client: &Client,
    keys: &[TopicPartition],
    before: &Offsets,
    to: ResetTo,
) -> Result<BTreeMap<TopicPartition, Destination>, KafkaError> {
    let at = |timestamp: i64| {
        keys.iter()
            .map(|key| (key.clone(), timestamp))
            .collect::<OffsetSpecs>()
    };
    let starts = client.list_offsets(&at(EARLIEST), false).await?;
    let ends = client.list_offsets(&at(LATEST), false).await?;
    let by_time = match to {
        ResetTo::Time(ms) => client.list_offsets(&at(ms), false).await?,
        _ => Offsets::new(),
    };
    let destination = |key: &TopicPartition| {
        let start = starts.get(key).copied().unwrap_or(0);
        let end = ends.get(key).copied().unwrap_or(0).max(start);
        let wanted = match to {
            ResetTo::Earliest => start,
            ResetTo::Latest => end,
            ResetTo::Offset(offset) => offset,
            ResetTo::Time(_) => by_time.get(key).copied().filter(|&o| o >= 0).unwrap_or(end),
            // Without a committed offset, the shift starts at the end.
            ResetTo::Shift(by) => before.get(key).copied().unwrap_or(end).saturating_add(by),
        };
        let offset = wanted.clamp(start, end);
        (key.clone(), Destination { offset, end })
    };
    Ok(keys.iter().map(destination).collect())
}
