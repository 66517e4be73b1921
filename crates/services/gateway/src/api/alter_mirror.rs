//! AlterMirror (key 20000, only in Strom): creates, changes, promotes, reverts and deletes mirrors of other clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::{AlterMirrorRequest, AlterMirrorResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_proto::v1::alter_mirror_request::Action;
use strom_types::{BrokerId, ErrorCode, GROUP_METADATA_TOPIC};

use super::admin::{ApiError, Deadline, change};
use super::auto_create_topics::create_coordinator_topic;
use super::call::unary;
use super::concurrent::join_all;
use super::{Call, Start};

/// Longer than a broker waits for the source.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: AlterMirrorRequest) -> AlterMirrorResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    // Every action leads to a state, so repeating it is harmless.
    let safety = RetrySafety::Idempotent;
    let changed = change(
        &call,
        deadline,
        safety,
        command(&request),
        |mut stub, request| async move { stub.alter_mirror(request).await },
    );
    let mut outcome = changed
        .await
        .map_or_else(|failed| failed, |changed| changed.outcome(None));
    let mut source_user = None;
    // The controllers have checked the feature level and the name.
    if outcome.is_ok() && i32::from(request.action) == i32::from(Action::CheckSource) {
        let replies = check_source(&call, &request.mirror).await;
        if let Some(problem) = source_problem(&replies) {
            outcome = ApiError::refused(ErrorCode::InvalidConfig, problem);
        }
        let user = replies
            .into_iter()
            .map(|(_, reply)| reply.source_user)
            .all_equal_value();
        source_user = user.ok().filter(|user| !user.is_empty()).map(ByteStr::from);
    }
    if outcome.is_ok() && !request.groups.is_empty() && !request.validate_only {
        // Brokers can copy offsets only once it exists.
        create_coordinator_topic(&call, GROUP_METADATA_TOPIC).await;
    }
    AlterMirrorResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        source_user,
        ..Default::default()
    }
}

/// Asks each broker whether it can reach the source.
async fn check_source(call: &Call, mirror: &str) -> Vec<(BrokerId, v1::CheckSourceReply)> {
    let image = call.gateway.metadata().image();
    let brokers = image
        .live_brokers()
        .filter_map(|broker| call.gateway.brokers().get(&image, broker.id));
    let replies = brokers.map(|broker| async move {
        let request = v1::CheckSourceRequest {
            mirror: mirror.to_owned(),
        };
        let reply = broker.mirrors(CHECK_TIMEOUT, |mut stub| async move {
            stub.check_source(request).await
        });
        let reply = reply.await.unwrap_or_else(|error| v1::CheckSourceReply {
            problem: format!("it has not answered: {error}"),
            ..Default::default()
        });
        (broker.id, reply)
    });
    join_all(replies).await
}

/// `None` if all brokers have reached the same cluster.
fn source_problem(replies: &[(BrokerId, v1::CheckSourceReply)]) -> Option<String> {
    let failed: Vec<_> = replies
        .iter()
        .filter(|(_, reply)| !reply.problem.is_empty())
        .collect();
    if let Some((first, reply)) = failed.first() {
        let ids = failed.iter().map(|(id, _)| id).join(", ");
        return Some(format!(
            "Broker {first} cannot use the source cluster: {}. Affected brokers: {ids}.",
            reply.problem
        ));
    }
    let clusters = replies
        .iter()
        .map(|(id, reply)| (reply.source_cluster_id.as_str(), id));
    let clusters: BTreeMap<&str, &BrokerId> = clusters.collect();
    let reached = clusters
        .iter()
        .map(|(cluster, id)| format!("broker {id} reaches {cluster}"));
    let reached = reached.collect_vec().join(", and ");
    (clusters.len() > 1).then(|| format!("The brokers' files lead to different clusters: {reached}."))
}

/// A new mirror has regular expressions. Other actions are for topics.
fn command(request: &AlterMirrorRequest) -> v1::AlterMirrorRequest {
    let texts = |texts: &[ByteStr]| -> Vec<String> { texts.iter().map(ToString::to_string).collect() };
    let action = Action::try_from(i32::from(request.action)).unwrap_or(Action::Unspecified);
    let creates = matches!(action, Action::Create | Action::CreateStandby);
    let settings = v1::MirrorRecord {
        topics: texts(&request.topics),
        excluded_topics: texts(&request.excluded_topics),
        groups: texts(&request.groups),
        excluded_groups: texts(&request.excluded_groups),
        forwards_writes: request.forward_writes,
        copies_validation: !request.skip_validation,
        ..Default::default()
    };
    v1::AlterMirrorRequest {
        mirror: request.mirror.to_string(),
        action: action.into(),
        settings: creates.then_some(settings),
        topics: match creates {
            true => Vec::new(),
            false => texts(&request.topics),
        },
        validate_only: request.validate_only,
    }
}
