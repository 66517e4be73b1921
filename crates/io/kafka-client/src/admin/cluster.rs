//! The cluster as a whole: its brokers, controllers and balancer.

mod balancer;
mod eligible_leaders;
mod moves;
mod quorum;
mod safe_mode;
mod supported_level;

use strom_kafka_codec::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::{Client, Deadline, KafkaError, Target};

pub use self::balancer::{BalancerObstacle, BalancerStatus, describe_balancer};
pub use self::eligible_leaders::eligible_leaders;
pub use self::moves::{alter_moves, describe_moves, has_controller_moves};
pub use self::quorum::{METADATA_TOPIC, describe, describe_quorum, state_of};
pub use self::safe_mode::alter_safe_mode;
pub use self::supported_level::supports_level;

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
