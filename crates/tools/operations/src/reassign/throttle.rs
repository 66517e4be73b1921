//! A throttle for moving replicas, which is set in the same way as by `kafka-reassign-partitions.sh`.

use std::collections::BTreeSet;

use strom_kafka_client::admin::configs::{Alteration, ConfigChange, Resource};
use strom_kafka_client::{Client, KafkaError};

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// A throttle that stays in force until [`Throttle::end`] removes it.
pub struct Throttle {
    brokers: BTreeSet<i32>,
    topics: BTreeSet<String>,
}

fn set(keys: [&str; 2], value: &str) -> Vec<Alteration> {
    let set = |key: &str| (ConfigChange::Set, key.to_owned(), Some(value.to_owned()));
    keys.map(set).to_vec()
}

fn delete(keys: [&str; 2]) -> Vec<Alteration> {
    keys.map(|key| (ConfigChange::Delete, key.to_owned(), None))
        .to_vec()
}

impl Throttle {
    /// Limits what each broker sends and receives for replicas that are not in sync.
    pub async fn begin(
        client: &Client,
        brokers: BTreeSet<i32>,
        bytes_per_second: usize,
    ) -> Result<Self, KafkaError> {
        for id in &brokers {
            let rates = set(RATES, &bytes_per_second.to_string());
            client
                .alter_configs(&Resource::broker(*id), &rates, false)
                .await?;
        }
        Ok(Self {
            brokers,
            topics: BTreeSet::new(),
        })
    }

    /// The throttle that an interrupted command has left.
    pub async fn left_behind(client: &Client, brokers: BTreeSet<i32>) -> Result<Self, KafkaError> {
        let all = client.all_topics().await?.into_iter().map(|topic| topic.name);
        let limited = client
            .topics_config(&all.collect::<Vec<_>>(), REPLICAS[0])
            .await?;
        let topics = limited.into_iter().filter(|(_, value)| value == "*");
        Ok(Self {
            brokers,
            topics: topics.map(|(name, _)| name).collect(),
        })
    }

    /// Applies the throttle to a topic.
    pub async fn cover(&mut self, client: &Client, topic: &str) -> Result<(), KafkaError> {
        if self.topics.insert(topic.to_owned()) {
            alter_topic(client, topic, set(REPLICAS, "*")).await?;
        }
        Ok(())
    }

    pub async fn end(self, client: &Client) -> Result<(), KafkaError> {
        for id in &self.brokers {
            client
                .alter_configs(&Resource::broker(*id), &delete(RATES), false)
                .await?;
        }
        for topic in &self.topics {
            alter_topic(client, topic, delete(REPLICAS)).await?;
        }
        Ok(())
    }
}

async fn alter_topic(client: &Client, topic: &str, alterations: Vec<Alteration>) -> Result<(), KafkaError> {
    match client
        .alter_configs(&Resource::topic(topic), &alterations, false)
        .await
    {
        // The topic was deleted in the meantime.
        Err(error) if error.is_unknown_topic() => Ok(()),
        other => other,
    }
}
