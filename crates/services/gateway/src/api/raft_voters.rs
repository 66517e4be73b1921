//! AddRaftVoter (key 80) and RemoveRaftVoter (key 81): change the voters of the controllers' quorum (KIP-853).

use std::time::Duration;

use bytes::Bytes;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::v1;
use strom_proto::v1::change_quorum_request::Kind;
use uuid::Uuid;

use super::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change};
use super::call::unary;
use super::{Call, Start};

/// The controllers give up this long before the client does, so that the client gets their error message.
const REPLY_TIME: Duration = Duration::from_millis(500);

pub(super) fn add(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_add)
}

pub(super) fn remove(call: Call, body: Decoder) -> Start {
    unary(call, body, handle_remove)
}

/// The request's address is not needed: the controller registered its own when it joined.
async fn handle_add(call: Call, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    let voter = (request.voter_id, request.voter_directory_id);
    let outcome = change_quorum(&call, deadline, request.cluster_id, Kind::Add, voter).await;
    AddRaftVoterResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    }
}

async fn handle_remove(call: Call, request: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
    let deadline = Deadline::after(ADMIN_TIMEOUT);
    let voter = (request.voter_id, request.voter_directory_id);
    let outcome = change_quorum(&call, deadline, request.cluster_id, Kind::Remove, voter).await;
    RemoveRaftVoterResponse {
        error_code: outcome.code(),
        error_message: outcome.message,
        ..Default::default()
    }
}

/// A voter is identified by its node id and directory id. A zero directory id matches any.
pub(super) async fn change_quorum(
    call: &Call,
    deadline: Deadline,
    cluster_id: Option<ByteStr>,
    kind: Kind,
    (node_id, directory): (i32, Uuid),
) -> ApiError {
    let storage_id = if directory.is_nil() {
        Bytes::new()
    } else {
        Bytes::copy_from_slice(directory.as_bytes())
    };
    let limit = deadline.left().saturating_sub(REPLY_TIME);
    let request = v1::ChangeQuorumRequest {
        cluster_id: cluster_id.map(|id| id.to_string()).unwrap_or_default(),
        kind: kind.into(),
        node_id,
        storage_id,
        timeout_ms: u32::try_from(limit.as_millis()).unwrap_or(u32::MAX),
    };
    let changed = change(
        call,
        deadline,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.change_quorum(request).await },
    );
    changed
        .await
        .map_or_else(|failed| failed, |changed| changed.outcome(None))
}
