//! The cluster as a whole: its brokers, controllers, groups and health.

mod balancer;
mod brokers;
mod eligible_leaders;
mod group_offsets;
mod health;
mod health_report;
mod quorum;
mod unhealthy_partitions;

use strom_kafka_codec::messages::{DescribeClusterRequest, DescribeClusterResponse};

pub use self::balancer::{BalancerObstacle, BalancerStatus, describe_balancer};
pub use self::brokers::{
    BrokerSummary, LogDirs, active_brokers, describe_log_dirs, partition_sizes, summarize_brokers,
};
pub use self::eligible_leaders::eligible_leaders;
pub use self::group_offsets::{GroupOffsets, ends_of_groups, fetch_offsets, groups_at, groups_with_offsets};
pub use self::health::{ClusterHealth, QUORUM_TIMEOUT};
pub use self::health_report::{admin_addresses, health_report};
pub use self::quorum::{METADATA_TOPIC, describe, describe_quorum, silent_voters, state_of};
pub use self::unhealthy_partitions::{UnhealthyPartitions, is_under_replicated};
use super::{Client, Deadline, KafkaError, Target};

/// The topic config that decides whether a partition has too few in-sync replicas.
pub const MIN_ISR: &str = "min.insync.replicas";

/// Describes the cluster, with fenced brokers if the server supports that, and with the caller's authorized operations.
pub async fn describe_cluster(client: &Client) -> Result<DescribeClusterResponse, KafkaError> {
    let subject = "describing the cluster";
    let build = |version: i16, _: Deadline| DescribeClusterRequest {
        include_fenced_brokers: version >= 2,
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    let failure = |response: &DescribeClusterResponse| {
        KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, subject, build, failure).await
}
