//! Creates the new topics of a plan with few requests.

use std::collections::BTreeMap;

use strom_kafka_client::admin::units::config_value;
use strom_kafka_client::{Client, Deadline, Target};
use strom_kafka_codec::messages::CreateTopicsRequest;
use strom_kafka_codec::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use crate::declarations::Topic;
use crate::error::Error;
use crate::plan::{Call, Plan};

const TOPICS_PER_REQUEST: usize = 100;
/// The cluster must start all partitions of a request within the time limit of one operation.
const PARTITIONS_PER_REQUEST: i32 = 1000;

/// The results of the topics that were sent in batches.
pub(crate) struct TopicBatches(BTreeMap<String, Result<(), Error>>);

impl TopicBatches {
    pub(crate) async fn send(plan: &Plan, validate_only: bool, client: &Client) -> Self {
        let mut results = BTreeMap::new();
        for topics in batches(plan).into_iter().filter(|topics| topics.len() > 1) {
            let build = |_: i16, deadline: Deadline| CreateTopicsRequest {
                topics: topics.clone(),
                timeout_ms: deadline.remaining_ms(),
                validate_only,
            };
            match client
                .request(Target::Any, "creating topics", build, |_| None)
                .await
            {
                Ok(response) => {
                    let created = response.topics.iter().filter(|topic| topic.error_code == 0);
                    results.extend(created.map(|topic| (topic.name.to_string(), Ok(()))));
                }
                // The topics may have been created, so they are not sent again.
                Err(error) => results.extend(topics.iter().map(|topic| {
                    let (message, hint) = (format!("topic {}: {error}", topic.name), error.hint());
                    (topic.name.to_string(), Err(Error::Step { message, hint }))
                })),
            }
        }
        Self(results)
    }

    /// `None` if the call needs a request of its own. That includes topics that the cluster has rejected in a batch,
    /// since the cause may be temporary, or a limit for one request.
    pub(crate) fn take_result(&mut self, call: &Call) -> Option<Result<(), Error>> {
        match call {
            Call::CreateTopic { name, .. } => self.0.remove(name),
            _ => None,
        }
    }
}

fn batches(plan: &Plan) -> Vec<Vec<CreatableTopic>> {
    let mut batches: Vec<Vec<CreatableTopic>> = Vec::new();
    let mut partitions: i32 = 0;
    for step in plan.changes.iter().flat_map(|change| &change.steps) {
        let Call::CreateTopic { name, topic } = &step.call else {
            continue;
        };
        let topic = creatable(name, topic);
        let count = topic.num_partitions.max(1);
        partitions = partitions.saturating_add(count);
        match batches.last_mut() {
            Some(batch) if batch.len() < TOPICS_PER_REQUEST && partitions <= PARTITIONS_PER_REQUEST => {
                batch.push(topic);
            }
            _ => {
                partitions = count;
                batches.push(vec![topic]);
            }
        }
    }
    batches
}

fn creatable(name: &str, topic: &Topic) -> CreatableTopic {
    let configs = topic.configs.iter().map(|(key, value)| CreatableTopicConfig {
        name: key.clone().into(),
        value: Some(config_value(key, &value.value).into_owned().into()),
    });
    CreatableTopic {
        name: name.to_owned().into(),
        num_partitions: topic
            .partitions
            .as_ref()
            .map_or(-1, |partitions| partitions.value),
        replication_factor: topic.replicas.as_ref().map_or(-1, |replicas| replicas.value),
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}
