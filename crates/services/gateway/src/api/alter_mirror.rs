//! AlterMirror (key 20000, only in Strom): creates, changes, promotes, reverts and deletes mirrors of other clusters.

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::{AlterMirrorRequest, AlterMirrorResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_proto::v1::alter_mirror_request::Action;
use strom_types::GROUP_METADATA_TOPIC;

use super::admin::{Deadline, change};
use super::auto_create_topics::create_coordinator_topic;
use super::call::unary;
use super::{Call, Start};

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
    let outcome = changed
        .await
        .map_or_else(|failed| failed, |changed| changed.outcome(None));
    if outcome.is_ok() && !request.groups.is_empty() && !request.validate_only {
        // Brokers can copy offsets only once it exists.
        create_coordinator_topic(&call, GROUP_METADATA_TOPIC).await;
    }
    AlterMirrorResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    }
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
