//! DescribeHealth (key 20005, only in Strom): the status of all nodes and the progress of all groups, as far as the
//! client may see them. What does not arrive in time is left out, because tools need this request during outages.

use std::time::Duration;

use futures::future::OptionFuture;
use prost::Message;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{DescribeHealthRequest, DescribeHealthResponse};
use strom_metadata::HEALTH_LEVEL;
use strom_proto::v1;
use strom_proto::v1::client_problem::{Kind, Setting};
use strom_security::acl::{CLUSTER_NAME, Operation, ResourceType};
use strom_types::ErrorCode;

use super::call::unary;
use super::concurrent::join_all;
use super::{Call, Start};
use crate::error_codes::kafka;
use crate::gateway_state::GatewayState;

/// A gateway with slow links can still report them. If its round trips take longer than this, it steps aside.
const ANSWER_MAX: Duration = Duration::from_secs(3);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, _: DescribeHealthRequest) -> DescribeHealthResponse {
    let sees_nodes = call.may_on_cluster(Operation::Describe);
    let sees_quotas = call.may_on_cluster(Operation::DescribeConfigs);
    let sees_transactions = call.may_with_any(Operation::Describe, ResourceType::TransactionalId);
    // As for OffsetFetch. Clients that could see no offsets cause no work for the brokers.
    let sees_groups = [ResourceType::Group, ResourceType::Topic]
        .into_iter()
        .all(|resource| call.may_with_any(Operation::Describe, resource));
    // Spares most clients a check for each change of a config.
    let mut with_configs = vec![ResourceType::Cluster, ResourceType::Group, ResourceType::Topic];
    with_configs.retain(|resource| call.may_with_any(Operation::DescribeConfigs, *resource));
    if call.gateway.metadata().peek().feature_level() < HEALTH_LEVEL {
        return DescribeHealthResponse {
            error_code: kafka(ErrorCode::UnsupportedVersion),
            ..Default::default()
        };
    }
    let (nodes, of_groups) = tokio::join!(
        OptionFuture::from(sees_nodes.then(|| nodes(&call, &with_configs))),
        OptionFuture::from(sees_groups.then(|| groups(&call))),
    );
    let mut nodes = nodes.flatten();
    let mut gateway = (sees_nodes && nodes.is_none()).then(|| without_controller(&call.gateway));
    let described = nodes.iter_mut().flat_map(|reply| &mut reply.nodes);
    let own = gateway.iter_mut().flat_map(|own| &mut own.status);
    for status in described.flat_map(|node| &mut node.status).chain(own) {
        hide_client_problems(&call, status, sees_quotas, sees_transactions);
    }
    let report = v1::HealthReport {
        nodes,
        gateway,
        listener: call.connection.listener.name.clone(),
        ..of_groups.unwrap_or_default()
    };
    DescribeHealthResponse {
        report: report.encode_to_vec().into(),
        ..Default::default()
    }
}

async fn nodes(call: &Call, with_configs: &[ResourceType]) -> Option<v1::DescribeNodesReply> {
    let reply = call.gateway.controller().call(
        ANSWER_MAX,
        RetrySafety::Idempotent,
        v1::DescribeNodesRequest::default(),
        |mut stub, request| async move { stub.describe_nodes(request).await },
    );
    let mut reply = reply.await.ok()?;
    let sees = |topic: &str| topic.is_empty() || call.may(Operation::Describe, ResourceType::Topic, topic);
    reply.restore_losses.retain(|loss| sees(&loss.topic));
    reply.events.retain(|event| may_see(call, with_configs, event));
    Some(reply)
}

fn without_controller(gateway: &GatewayState) -> v1::GatewayWithoutController {
    let without_quorum = gateway.controller().links().report().borrow().without_quorum;
    v1::GatewayWithoutController {
        status: Some(v1::NodeStatus {
            machine: gateway.machine().to_owned(),
            ..gateway.client_problems().status(&gateway.clients().all())
        }),
        without_quorum_ms: without_quorum.and_then(|age| age.as_millis().try_into().ok()),
    }
}

fn hide_client_problems(
    call: &Call,
    status: &mut v1::NodeStatus,
    sees_quotas: bool,
    sees_transactions: bool,
) {
    let is_visible = |problem: &v1::ClientProblem| match problem.resource_type.parse() {
        Ok(resource @ (ResourceType::Topic | ResourceType::Group)) => {
            call.may(Operation::Describe, resource, &problem.resource)
        }
        // The id of a refused request is only a name that a client has tried.
        Ok(resource @ ResourceType::TransactionalId) if problem.kind() != Kind::MissingAcl => {
            sees_transactions && call.may(Operation::Describe, resource, &problem.resource)
        }
        _ => true,
    };
    status.client_problems.retain(is_visible);
    for problem in status.client_problems.iter_mut().filter(|_| !sees_quotas) {
        problem
            .setting
            .take_if(|setting| matches!(setting, Setting::Quota(_)));
    }
}

/// Needs the permission of the request that describes the same thing. The client may describe the cluster.
fn may_see(call: &Call, with_configs: &[ResourceType], event: &v1::ClusterEvent) -> bool {
    use v1::cluster_event::Kind;
    let (resource, name) = match (event.topic.as_str(), event.group.as_str()) {
        ("", "") => (ResourceType::Cluster, CLUSTER_NAME),
        ("", group) => (ResourceType::Group, group),
        (topic, _) => (ResourceType::Topic, topic),
    };
    let may = |operation| call.may(operation, resource, name);
    match event.kind() {
        // A newer controller may have kinds that need other permissions.
        Kind::Unknown => false,
        Kind::Acl | Kind::Credential | Kind::Node | Kind::Cluster => true,
        Kind::Config | Kind::Quota | Kind::ExpiredRecords | Kind::OldTimestamps | Kind::CompactedRecords => {
            with_configs.contains(&resource) && may(Operation::DescribeConfigs) && may(Operation::Describe)
        }
        Kind::SkippedRecords => {
            may(Operation::Describe) && call.may(Operation::Describe, ResourceType::Group, &event.group)
        }
        Kind::DroppedRecords
        | Kind::SkippedDamage
        | Kind::ReplicaAlarm
        | Kind::DeletedRecords
        | Kind::UncleanElection
        | Kind::Topic
        | Kind::Reassignment => may(Operation::Describe),
    }
}

async fn groups(call: &Call) -> v1::HealthReport {
    let mut report = v1::HealthReport::default();
    let image = call.gateway.metadata().image();
    let brokers = image
        .live_brokers()
        .filter_map(|broker| call.gateway.brokers().get(&image, broker.id));
    let replies = brokers.map(|broker| async move { (broker.id, broker.group_progress(ANSWER_MAX).await) });
    for (id, reply) in join_all(replies).await {
        match reply {
            Ok(reply) => {
                report.groups.extend(reply.groups);
                report.unsampled_groups = report.unsampled_groups.saturating_add(reply.unsampled_groups);
            }
            Err(_) => report.silent_brokers.push(id.get()),
        }
    }
    let sees = |resource, name: &str| call.may(Operation::Describe, resource, name);
    report
        .groups
        .retain(|group| sees(ResourceType::Group, &group.group_id));
    for group in &mut report.groups {
        group
            .partitions
            .retain(|partition| sees(ResourceType::Topic, &partition.topic));
        group.skips.retain(|skip| sees(ResourceType::Topic, &skip.topic));
        group.compaction_lags.retain(|lag| {
            sees(ResourceType::Topic, &lag.topic)
                && call.may(Operation::DescribeConfigs, ResourceType::Topic, &lag.topic)
        });
    }
    report
}
