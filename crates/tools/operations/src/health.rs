//! Whether the cluster is healthy, and if not, why.

mod report;
mod unhealthy_partitions;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use strom_kafka_client::admin::cluster::{BalancerStatus, describe_balancer};
use strom_kafka_client::{Client, KafkaError, TopicView};
use strom_kafka_codec::messages::DescribeClusterResponse;
use strom_kafka_codec::messages::describe_quorum_response::PartitionData as QuorumState;

pub use self::report::{admin_addresses, health_report};
pub use self::unhealthy_partitions::{UnhealthyPartitions, is_under_replicated};
pub(crate) use self::voters::running_observers;
pub use self::voters::silent_voters;
use crate::partition_names::{counted, named};

/// The topic config that decides whether a partition has too few in-sync replicas.
pub const MIN_ISR: &str = "min.insync.replicas";

/// Timeout for DescribeQuorum. Without a controller, servers answer it only after their own timeout.
pub const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterHealth {
    pub healthy: bool,
    /// Descriptions of all problems.
    pub reasons: Vec<String>,
    pub cluster_id: Option<String>,
    pub controller: Option<i32>,
    pub brokers: usize,
    pub brokers_down: Vec<i32>,
    pub topics: usize,
    pub partitions: usize,
    #[serde(flatten)]
    pub unhealthy: UnhealthyPartitions,
    /// `None` if it is off or does not answer. It has no influence on `healthy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub balancer: Option<BalancerStatus>,
}

impl ClusterHealth {
    /// `min.insync.replicas` of the topics with under-replicated partitions, for
    /// [`add_partitions`](Self::add_partitions).
    pub async fn fetch_min_isr(
        client: &Client,
        topics: &[TopicView],
    ) -> Result<BTreeMap<String, String>, KafkaError> {
        let names: Vec<String> = topics
            .iter()
            .filter(|topic| topic.partitions.values().any(is_under_replicated))
            .map(|topic| topic.name.clone())
            .collect();
        client.topics_config(&names, MIN_ISR).await
    }

    pub fn add_quorum(
        &mut self,
        answer: &Result<QuorumState, KafkaError>,
        cluster: &DescribeClusterResponse,
    ) {
        match answer {
            Ok(quorum) if quorum.leader_id >= 0 => {
                self.controller = Some(quorum.leader_id);
                let silent = silent_voters(quorum).into_iter();
                self.reasons
                    .extend(silent.map(|id| format!("controller {id} is down")));
            }
            Ok(_) => self
                .reasons
                .push("the controller quorum has no leader".to_owned()),
            // A Kafka without KRaft, or a user who may not describe the quorum.
            Err(error)
                if cluster.controller_id >= 0
                    && (error.is_denied() || matches!(error, KafkaError::Unsupported { .. })) =>
            {
                self.controller = Some(cluster.controller_id);
            }
            Err(error) => self
                .reasons
                .push(format!("the active controller is unknown: {error}")),
        }
    }

    /// Call this after [`add_quorum`](Self::add_quorum). Without an active controller, nothing would answer.
    pub async fn add_balancer(&mut self, client: &Client) {
        if self.controller.is_some() {
            self.balancer = describe_balancer(client).await.ok().flatten();
        }
    }

    /// A broker is down if it is fenced, or if it has replicas but the cluster does not list it.
    pub fn add_brokers(&mut self, cluster: &DescribeClusterResponse, topics: &[TopicView]) {
        let listed: BTreeMap<i32, bool> = cluster
            .brokers
            .iter()
            .map(|broker| (broker.broker_id, broker.is_fenced))
            .collect();
        let placed = topics.iter().flat_map(|topic| topic.partitions.values());
        let mut all: BTreeSet<i32> = placed.flat_map(|p| p.replicas.iter().copied()).collect();
        all.extend(listed.keys());
        self.brokers = all.len();
        self.brokers_down = all
            .into_iter()
            .filter(|id| listed.get(id).copied().unwrap_or(true))
            .collect();
        for id in &self.brokers_down {
            let how = if listed.contains_key(id) {
                "fenced"
            } else {
                "not listed"
            };
            self.reasons.push(format!("broker {id} is down ({how})"));
        }
        if self.brokers == 0 {
            self.reasons.push("the cluster has no brokers".to_owned());
        }
    }

    pub fn add_partitions(&mut self, topics: &[TopicView], min_isr: &BTreeMap<String, String>) {
        self.topics = topics.len();
        self.partitions = topics.iter().map(|topic| topic.partitions.len()).sum();
        self.unhealthy = UnhealthyPartitions::among(topics, min_isr);
        for (list, what) in self.unhealthy.by_problem() {
            self.reasons
                .push(format!("{} {what}: {}", counted(list.len()), named(list)));
        }
    }
}
