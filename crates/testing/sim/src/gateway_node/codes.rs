//! Error codes for failed calls, from the same table as the gateway service.

use strom_grpc_client::CallError;
use strom_grpc_client::codes::{
    coordinator_call_code, partition_call_code, producer_id_code, read_call_code,
};
use strom_proto::convert::service_error;
use strom_types::{ErrorCode, LeaderEpoch};

use crate::message::{Answer, Request};

/// The kind of a call. Each has its own column in the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CallKind {
    Produce,
    Read,
    Coordinator,
    ProducerId,
}

pub(super) fn call_kind(request: &Request) -> CallKind {
    match request {
        Request::Produce { .. } | Request::DeleteRecords { .. } | Request::Marker { .. } => CallKind::Produce,
        Request::Fetch { .. }
        | Request::Earliest { .. }
        | Request::Latest { .. }
        | Request::Share { .. }
        | Request::Metadata { .. } => CallKind::Read,
        Request::Group { .. } | Request::Transaction { .. } => CallKind::Coordinator,
        Request::ProducerId => CallKind::ProducerId,
    }
}

pub(super) fn refused(code: ErrorCode) -> CallError {
    CallError::Refused(service_error(code, String::new()))
}

pub(super) fn unreachable() -> CallError {
    CallError::Unreachable {
        target: String::new(),
        reason: String::new(),
    }
}

pub(super) fn unanswered() -> CallError {
    CallError::Indeterminate {
        target: String::new(),
        reason: String::new(),
    }
}

/// `epoch` is the leader epoch of the broker that refused the call, if a broker did.
pub(super) fn failed(kind: CallKind, error: &CallError, epoch: LeaderEpoch) -> Answer {
    let code = match kind {
        CallKind::Produce => partition_call_code(error),
        CallKind::Read => read_call_code(error),
        CallKind::Coordinator => coordinator_call_code(error),
        CallKind::ProducerId => producer_id_code(error.code()),
    };
    Answer::Error { code, epoch }
}
