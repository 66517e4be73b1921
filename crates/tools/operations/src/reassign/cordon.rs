//! Cordons brokers, which then get no replicas of new partitions (KIP-1066).

use strom_kafka_client::admin::configs::{ConfigChange, Resource};
use strom_kafka_client::{Client, KafkaError};

/// The config with the log directories that get no new replicas.
pub const CORDONED: &str = "cordoned.log.dirs";

/// Stops the placement of new replicas on a broker. Its existing replicas stay.
pub async fn cordon(client: &Client, id: i32) -> Result<(), KafkaError> {
    let all = (ConfigChange::Set, CORDONED.to_owned(), Some("*".to_owned()));
    client.alter_configs(&Resource::broker(id), &[all], false).await
}

/// Allows new replicas on a broker again, unless its static configuration cordons it.
pub async fn uncordon(client: &Client, id: i32) -> Result<(), KafkaError> {
    let none = (ConfigChange::Delete, CORDONED.to_owned(), None);
    client.alter_configs(&Resource::broker(id), &[none], false).await
}
