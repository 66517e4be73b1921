//! How many records the topics contain, and when the newest one was written.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use strom_kafka_client::consume::offsets::EARLIEST;
use strom_kafka_client::{Client, KafkaError, TopicView};

/// Topics whose newest timestamp is read at the same time, since this may need the disk.
const TIMESTAMPS_MAX: usize = 500;

#[derive(Debug, Default)]
pub(crate) struct Contents {
    /// Sum of the start offsets of each topic.
    pub(super) starts: HashMap<Arc<str>, i64>,
    /// In milliseconds since 1970.
    pub(super) newest: BTreeMap<Arc<str>, i64>,
    /// Topics whose newest timestamp was read. Empty ones are missing in `newest`.
    pub(super) examined: Vec<Arc<str>>,
}

impl Contents {
    /// `is_known` returns whether the newest timestamp of a topic is known.
    pub(crate) async fn fetch(client: &Client, is_known: impl Fn(&str) -> bool) -> Result<Self, KafkaError> {
        let topics = client.all_topics().await?;
        let mut starts: HashMap<Arc<str>, i64> = HashMap::new();
        for (key, start) in client.available_offsets(&topics, EARLIEST).await {
            let sum = starts.entry(key.topic).or_default();
            *sum = sum.saturating_add(start);
        }
        let unknown = topics.into_iter().filter(|topic| !is_known(&topic.name));
        let unknown: Vec<TopicView> = unknown.take(TIMESTAMPS_MAX).collect();
        Ok(Contents {
            starts,
            newest: client.newest_timestamps(&unknown).await,
            examined: unknown.iter().map(|topic| topic.name.as_str().into()).collect(),
        })
    }
}
