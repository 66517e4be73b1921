//! The planner's input: brokers, partitions with their sizes, and reassignments in progress.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_client::admin::cluster::{describe_cluster, has_controller_moves};
use strom_kafka_client::admin::log_dirs::LOG_DIRS_TIMEOUT;
use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_replica_planner::{Broker, Mobility, Partition, Plan};

use crate::brokers::{active_brokers, describe_log_dirs, partition_sizes};

/// The cluster as the planner sees it.
pub struct Survey {
    pub brokers: Vec<Broker>,
    pub partitions: Vec<Partition>,
    /// Reassignments in progress.
    pub under_way: BTreeMap<TopicPartition, Reassignment>,
}

impl Survey {
    /// Marks the pinned topics if the controller carries out the moves, so that a preview agrees with it.
    pub async fn apply_pins(&mut self, client: &Client) -> Result<(), KafkaError> {
        if !has_controller_moves(client).await? {
            return Ok(());
        }
        let mut topics: Vec<String> = self
            .partitions
            .iter()
            .map(|one| one.key.topic.to_string())
            .collect();
        topics.dedup();
        let pins = client.topics_config(&topics, "strom.balancer.pinned").await?;
        for partition in &mut self.partitions {
            if pins
                .get(&*partition.key.topic)
                .is_some_and(|value| value.eq_ignore_ascii_case("true"))
            {
                partition.mobility = Mobility::Pinned;
            }
        }
        Ok(())
    }

    /// The reassignments that already move replicas off these brokers and that `plan` does not change.
    pub fn leaving(&self, brokers: &BTreeSet<i32>, plan: &Plan) -> Vec<(&TopicPartition, &Reassignment)> {
        let planned: BTreeSet<&TopicPartition> = plan.moves.iter().map(|planned| &planned.key).collect();
        let leaves = |moving: &Reassignment| moving.removing.iter().any(|id| brokers.contains(id));
        let found = self.under_way.iter();
        let found = found.filter(|(key, moving)| leaves(moving) && !planned.contains(key));
        found.collect()
    }
}

/// Collects the planner's input. `leaving` are the brokers to drain.
pub async fn survey(client: &Client, leaving: &BTreeSet<i32>) -> Result<Survey, KafkaError> {
    let cluster = describe_cluster(client).await?;
    let active = active_brokers(&cluster);
    let log_dirs = describe_log_dirs(client, &active, LOG_DIRS_TIMEOUT).await;
    let sizes = partition_sizes(&log_dirs);
    let up: BTreeSet<i32> = active.into_iter().collect();
    // A broker that does not return its log directories gets no more replicas.
    let takes_replicas = |id: &i32| match log_dirs.get(id) {
        Some(Ok(dirs)) => dirs.iter().any(|dir| dir.error_code == 0 && !dir.is_cordoned),
        _ => false,
    };
    let under_way = client.reassignments().await?;
    let mut partitions = Vec::new();
    for topic in client.all_topics().await? {
        for (key, view) in topic.keys().zip(topic.partitions.values()) {
            let moving = under_way.get(&key);
            let is_in = |list: fn(&Reassignment) -> &Vec<i32>, id| {
                moving.is_some_and(|moving| list(moving).contains(&id))
            };
            let mut replicas = view.replicas.clone();
            replicas.retain(|id| !is_in(|moving| &moving.removing, *id));
            let mut leaving_replicas = replicas.clone();
            // Also brokers that went down before their new replica was complete.
            leaving_replicas
                .retain(|id| leaving.contains(id) || !up.contains(id) && is_in(|moving| &moving.adding, *id));
            partitions.push(Partition {
                replicas,
                leaving: leaving_replicas,
                has_leader: view.leader >= 0,
                mobility: Mobility::Free,
                bytes: sizes.get(&(&*key.topic, key.partition)).copied().unwrap_or(0),
                key,
            });
        }
    }
    let brokers = cluster.brokers.iter().map(|broker| Broker {
        id: broker.broker_id,
        rack: broker.rack.as_ref().map(|rack| rack.as_str().to_owned()),
        takes_replicas: takes_replicas(&broker.broker_id) && !leaving.contains(&broker.broker_id),
        is_last_resort: false,
        room: u64::MAX,
        reserve: 0,
    });
    Ok(Survey {
        brokers: brokers.collect(),
        partitions,
        under_way,
    })
}
