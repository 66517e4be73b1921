//! DescribeHealth (key 20005, only in Strom): the status of all nodes and the progress of all groups, as far as the
//! client may see them. What does not arrive in time is left out, because tools need this request during outages.

use std::time::Duration;

use futures::future::join_all;
use prost::Message;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{DescribeHealthRequest, DescribeHealthResponse};
use strom_metadata::HEALTH_LEVEL;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::{Call, Start};
use crate::error_codes::kafka;

const ANSWER_MAX: Duration = Duration::from_secs(2);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, _: DescribeHealthRequest) -> DescribeHealthResponse {
    let sees_nodes = call.may_on_cluster(Operation::Describe);
    let sees_groups = [ResourceType::Group, ResourceType::Topic]
        .into_iter()
        .all(|resource| call.may_with_any(Operation::Describe, resource));
    if call.gateway.metadata().peek().feature_level() < HEALTH_LEVEL {
        return DescribeHealthResponse {
            error_code: kafka(ErrorCode::UnsupportedVersion),
            ..Default::default()
        };
    }
    let nodes = async { if sees_nodes { nodes(&call).await } else { None } };
    let groups = async {
        if sees_groups {
            groups(&call).await
        } else {
            Vec::new()
        }
    };
    let (nodes, mut groups) = tokio::join!(nodes, groups);
    // OffsetFetch needs the same permissions.
    groups.retain(|group| call.may(Operation::Describe, ResourceType::Group, &group.group_id));
    for group in &mut groups {
        let may_see = |topic: &str| call.may(Operation::Describe, ResourceType::Topic, topic);
        group.partitions.retain(|partition| may_see(&partition.topic));
    }
    DescribeHealthResponse {
        report: v1::HealthReport { nodes, groups }.encode_to_vec().into(),
        ..Default::default()
    }
}

async fn nodes(call: &Call) -> Option<v1::DescribeNodesReply> {
    let reply = call.gateway.controller().call(
        ANSWER_MAX,
        RetrySafety::Idempotent,
        v1::DescribeNodesRequest {},
        |mut stub, request| async move { stub.describe_nodes(request).await },
    );
    reply.await.ok()
}

async fn groups(call: &Call) -> Vec<v1::GroupProgress> {
    let image = call.gateway.metadata().image();
    let brokers = image
        .live_brokers()
        .filter_map(|broker| call.gateway.brokers().get(&image, broker.id));
    let brokers = Vec::from_iter(brokers);
    let replies = join_all(brokers.iter().map(|broker| broker.group_progress(ANSWER_MAX))).await;
    replies
        .into_iter()
        .flatten()
        .flat_map(|reply| reply.groups)
        .collect()
}
