//! Topics and their partitions, from metadata responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use strom_kafka_codec::messages::MetadataResponse;
use strom_kafka_codec::messages::metadata_response::MetadataResponseTopic;
use strom_types::{ErrorCode, TopicPartition};
use uuid::Uuid;

use crate::{Client, KafkaError};

/// How long to retry an unknown topic. A new topic may take a moment until all servers know it.
const UNKNOWN_TOPIC_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition's leader and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    /// -1 if there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
}

/// A topic and its partitions, by index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicView {
    pub name: String,
    pub id: Uuid,
    pub internal: bool,
    pub partitions: BTreeMap<i32, PartitionView>,
}

impl TopicView {
    fn of(topic: &MetadataResponseTopic) -> Self {
        let partitions = topic.partitions.iter().map(|partition| {
            let view = PartitionView {
                leader: partition.leader_id,
                leader_epoch: partition.leader_epoch,
                replicas: partition.replica_nodes.clone(),
                isr: partition.isr_nodes.clone(),
                offline: partition.offline_replicas.clone(),
            };
            (partition.partition_index, view)
        });
        Self {
            name: topic.name.as_deref().unwrap_or_default().to_owned(),
            id: topic.topic_id,
            internal: topic.is_internal,
            partitions: partitions.collect(),
        }
    }

    /// The keys of all partitions.
    pub fn keys(&self) -> impl Iterator<Item = TopicPartition> + '_ {
        let topic: Arc<str> = self.name.as_str().into();
        self.partitions.keys().map(move |&partition| TopicPartition {
            topic: Arc::clone(&topic),
            partition,
        })
    }

    /// The keys of the partitions that have a leader.
    pub fn led_keys(&self) -> impl Iterator<Item = TopicPartition> + '_ {
        let is_led =
            |key: &TopicPartition| self.partitions.get(&key.partition).is_some_and(|p| p.leader >= 0);
        self.keys().filter(is_led)
    }
}

fn first_error(response: &MetadataResponse) -> Option<KafkaError> {
    response.topics.iter().find_map(error_of)
}

pub(crate) fn error_of(topic: &MetadataResponseTopic) -> Option<KafkaError> {
    let name = topic.name.as_deref().unwrap_or_default();
    KafkaError::from_code(format!("topic {name}"), topic.error_code, None)
}

impl Client {
    pub(crate) async fn metadata(
        &self,
        what: &str,
        topics: Option<&[String]>,
    ) -> Result<MetadataResponse, KafkaError> {
        let deadline = self.deadline();
        let mut retries = self.retries(what, deadline);
        loop {
            match self.metadata_once(topics, deadline).await {
                Ok(response) => return Ok(response),
                Err(error) => retries.pause(error).await?,
            }
        }
    }

    /// The ids of the brokers that are up.
    pub async fn broker_ids(&self) -> Result<Vec<i32>, KafkaError> {
        let response = self.metadata("listing the brokers", Some(&[])).await?;
        let brokers = response.brokers.iter();
        Ok(brokers.map(|broker| broker.node_id).collect())
    }

    /// Every topic of the cluster, sorted by name.
    pub async fn all_topics(&self) -> Result<Vec<TopicView>, KafkaError> {
        let response = self.metadata("listing the topics", None).await?;
        let mut topics: Vec<TopicView> = response.topics.iter().map(TopicView::of).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// The named topics, in that order; an unknown one is an error.
    pub fn topics<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<Vec<TopicView>, KafkaError>> {
        Box::pin(async move {
            let deadline = self.deadline();
            let unknown_until = deadline.within(UNKNOWN_TOPIC_TIMEOUT);
            let mut retries = self.retries("looking up the topics", deadline);
            let response = loop {
                let error = match self.metadata_once(Some(names), deadline).await {
                    Ok(response) => match first_error(&response) {
                        None => break response,
                        // By now every server knows all topics, so this one does not exist.
                        Some(error) if error.is_unknown_topic() && unknown_until.has_passed() => {
                            return Err(error);
                        }
                        Some(error) => error,
                    },
                    Err(error) => error,
                };
                retries.pause(error).await?;
            };
            let mut found: BTreeMap<&str, TopicView> = BTreeMap::new();
            for topic in &response.topics {
                found.insert(topic.name.as_deref().unwrap_or_default(), TopicView::of(topic));
            }
            names
                .iter()
                .map(|name| found.get(name.as_str()).cloned().ok_or_else(|| missing(name)))
                .collect()
        })
    }

    /// The named topics that exist.
    pub async fn existing_topics(&self, names: &[String]) -> Result<Vec<TopicView>, KafkaError> {
        // The oldest servers take an empty list for all topics.
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let response = self.metadata("looking up the topics", Some(names)).await?;
        let present = response.topics.iter().filter(|topic| topic.error_code == 0);
        Ok(present.map(TopicView::of).collect())
    }

    /// One topic.
    pub async fn topic(&self, name: &str) -> Result<TopicView, KafkaError> {
        let found = self.topics(&[name.to_owned()]).await?;
        found.into_iter().next().ok_or_else(|| missing(name))
    }
}

fn missing(name: &str) -> KafkaError {
    KafkaError::Server {
        subject: format!("topic {name}"),
        code: ErrorCode::UnknownTopicOrPartition,
        message: Some("the server left it out of its reply".to_owned()),
    }
}
