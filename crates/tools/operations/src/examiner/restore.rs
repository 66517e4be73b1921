//! Whether a cluster that was started from a backup still waits for its topics.

use strom_kafka_client::Client;
use strom_kafka_client::admin::configs::Resource;
use strom_kafka_client::admin::topic_changes::{NewTopic, create_topic};

const RESTORE_FROM: &str = "strom.restore.from";

/// For a cluster without topics. `false` if the user may not know.
pub(super) async fn waits_for_topics(client: &Client, brokers: &[i32]) -> bool {
    let Some(&broker) = brokers.first() else {
        return false;
    };
    let entries = client.describe_configs(&Resource::broker(broker)).await;
    let mut entries = entries.into_iter().flatten();
    let is_restored =
        entries.any(|entry| entry.key == RESTORE_FROM && entry.value.is_some_and(|value| !value.is_empty()));
    // Until it has the topics of its backup, a cluster refuses new ones.
    let probe = NewTopic {
        name: "strom-health-check",
        partitions: Some(1),
        replication_factor: Some(1),
        configs: Vec::new(),
        validate_only: true,
    };
    is_restored && create_topic(client, &probe).await.is_err()
}
