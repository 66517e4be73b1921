//! Changes that controllers make: the client's timeout, the result of each item, and the wait until the client can see
//! the change.

use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use strom_grpc_client::{CallError, RetrySafety, Transport};
use strom_kafka_codec::ByteStr;
use strom_metadata::Image;
use strom_proto::convert::error_code;
use strom_proto::v1::controller_client::ControllerClient;
use strom_proto::v1::security_client::SecurityClient;
use strom_proto::v1::{self, ServiceError};
use strom_types::{BrokerId, ErrorCode, MetadataOffset, MetadataPosition};
use tokio::time::{Instant, timeout};
use tonic::{Response, Status};

use super::Call;
use super::concurrent::join_all;
use crate::error_codes::{client_code, error_text, kafka};
use crate::slow_requests::{Service, timed_call};

/// For requests without a timeout of their own.
pub(super) const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Replaces a timeout of 0 or less. Some clients use it for "as soon as possible".
const ADMIN_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const ADMIN_TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// Leaders learn about a new partition shortly after this gateway. A broker that hangs delays the reply by no more than
/// this.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(1);

/// The time at which the client stops waiting.
#[derive(Clone, Copy)]
pub(super) struct Deadline(Instant);

impl Deadline {
    pub(super) fn after(limit: Duration) -> Self {
        Deadline(Instant::now() + limit.min(ADMIN_TIMEOUT_MAX))
    }

    pub(super) fn of_request(timeout_ms: i32) -> Self {
        match u64::try_from(timeout_ms) {
            Ok(0) | Err(_) => Self::after(ADMIN_TIMEOUT_MIN),
            Ok(millis) => Self::after(Duration::from_millis(millis)),
        }
    }

    pub(super) fn left(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }
}

/// Error code and message of one item, as in Kafka's class of this name. The code is NONE if the item succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ApiError {
    pub error: ErrorCode,
    pub message: Option<ByteStr>,
}

impl ApiError {
    pub(super) fn refused(error: ErrorCode, message: impl Into<String>) -> Self {
        ApiError {
            error,
            message: Some(error_text(message)),
        }
    }

    /// The result is unknown, or the change is not visible yet.
    pub(super) fn timed_out() -> Self {
        Self::refused(ErrorCode::RequestTimedOut, "The request timed out.")
    }

    pub(super) fn of_item(error: Option<&ServiceError>) -> Self {
        match error {
            None => ApiError {
                error: ErrorCode::None,
                message: None,
            },
            Some(error) => ApiError {
                error: client_code(error_code(error.code)),
                message: (!error.message.is_empty()).then(|| error_text(error.message.as_str())),
            },
        }
    }

    /// The whole call failed, and every item with it.
    pub(super) fn of_call(error: &CallError) -> Self {
        match error {
            CallError::Refused(error) => Self::of_item(Some(error)),
            _ => Self::refused(client_code(error.code()), error.to_string()),
        }
    }

    /// Returns `value` if the item succeeded.
    pub(super) fn ok<T>(self, value: T) -> Result<T, Self> {
        if self.is_ok() { Ok(value) } else { Err(self) }
    }

    pub(super) fn is_ok(&self) -> bool {
        self.error.is_none()
    }

    pub(super) fn code(&self) -> i16 {
        kafka(self.error)
    }
}

/// An error without a message.
impl From<ErrorCode> for ApiError {
    fn from(error: ErrorCode) -> Self {
        ApiError { error, message: None }
    }
}

/// A controller's reply to a change.
pub(super) trait CommittedReply {
    /// The metadata offset from which on the change is visible.
    fn metadata_offset(&self) -> u64;
    fn position(&self) -> Option<MetadataPosition>;
}

macro_rules! committed_replies {
    ($($reply:ident),+ $(,)?) => {$(
        impl CommittedReply for v1::$reply {
            fn metadata_offset(&self) -> u64 {
                self.metadata_offset
            }

            fn position(&self) -> Option<MetadataPosition> {
                self.position.map(Into::into)
            }
        }
    )+};
}

committed_replies!(
    AlterClientQuotasReply,
    AlterConfigsReply,
    AlterUserScramCredentialsReply,
    CreateAclsReply,
    DelegationTokenReply,
    DeleteAclsReply,
    AlterPartitionReassignmentsReply,
    ChangeReply,
    CreatePartitionsReply,
    CreateTopicsReply,
    DeleteTopicsReply,
    ElectLeadersReply,
);

/// A change to which the controllers have replied.
pub(super) struct CommittedChange<A> {
    pub reply: A,
    /// The client's next request to this gateway sees the change.
    is_visible: bool,
}

impl<A> CommittedChange<A> {
    /// The result of one item. A success that is not visible on this gateway yet is returned as a timeout, because the
    /// client's next request might not see the change.
    pub(super) fn outcome(&self, error: Option<&ServiceError>) -> ApiError {
        match ApiError::of_item(error) {
            outcome if outcome.is_ok() && !self.is_visible => ApiError::timed_out(),
            outcome => outcome,
        }
    }
}

/// Sends a change to the controllers and waits until it is visible on this gateway. `Err` = the whole call failed.
pub(super) async fn change<Q, A, F, R>(
    call: &Call,
    deadline: Deadline,
    safety: RetrySafety,
    request: Q,
    send: F,
) -> Result<CommittedChange<A>, ApiError>
where
    Q: Clone,
    A: CommittedReply + Send,
    F: Fn(ControllerClient<Transport>, Q) -> R,
    R: Future<Output = Result<Response<A>, Status>> + Send,
{
    let controller = call.gateway.controller();
    let reply = controller.call(deadline.left(), safety, request, send);
    let change = await_change(call, deadline, reply);
    timed_call(Service::Controller, call.gateway.clock(), change).await
}

/// Like [`change`], for the controllers' security service.
pub(super) async fn change_security<Q, A, F, R>(
    call: &Call,
    deadline: Deadline,
    safety: RetrySafety,
    request: Q,
    send: F,
) -> Result<CommittedChange<A>, ApiError>
where
    Q: Clone,
    A: CommittedReply + Send,
    F: Fn(SecurityClient<Transport>, Q) -> R,
    R: Future<Output = Result<Response<A>, Status>> + Send,
{
    let controller = call.gateway.controller();
    let reply = controller.call_security(deadline.left(), safety, request, send);
    let change = await_change(call, deadline, reply);
    timed_call(Service::Controller, call.gateway.clock(), change).await
}

async fn await_change<A: CommittedReply>(
    call: &Call,
    deadline: Deadline,
    reply: impl Future<Output = Result<A, CallError>>,
) -> Result<CommittedChange<A>, ApiError> {
    let seen = call.gateway.metadata().peek().position();
    let reply = reply.await.map_err(|error| ApiError::of_call(&error))?;
    let changed = reply.position();
    let index = changed.map_or(reply.metadata_offset(), |changed| changed.index.get());
    let is_visible = await_index(call, deadline, index).await;
    // Controllers on old disks accept changes until a broker reports newer metadata. A recovery then undoes them. This
    // gateway may have taken over their history during the wait.
    let image = call.gateway.metadata().image();
    let lineage = &image.safeguards().lineage;
    let is_of_old_disks = changed.is_some_and(|changed| lineage.lacks(changed))
        || seen.is_some_and(|seen| lineage.contradicts(seen));
    match is_visible && is_of_old_disks {
        true => Err(ApiError::timed_out()),
        false => Ok(CommittedChange { reply, is_visible }),
    }
}

/// Sends the valid items, and merges their results with the errors of the invalid ones in the original order. Items
/// without a result have timed out.
pub(super) async fn send_valid<T, A, F>(
    items: impl IntoIterator<Item = Result<T, ApiError>>,
    send: impl FnOnce(Vec<T>) -> F,
) -> Vec<Result<A, ApiError>>
where
    F: Future<Output = Result<Vec<Result<A, ApiError>>, ApiError>>,
{
    let mut sent = Vec::new();
    let mut refusals = Vec::new();
    for item in items {
        refusals.push(item.map(|item| sent.push(item)).err());
    }
    let answers = if sent.is_empty() {
        Ok(Vec::new())
    } else {
        send(sent).await
    };
    let (answers, missing) = match answers {
        Ok(answers) => (answers, ApiError::timed_out()),
        Err(failed) => (Vec::new(), failed),
    };
    let mut answers = answers.into_iter();
    let mut next = || answers.next().unwrap_or_else(|| Err(missing.clone()));
    refusals
        .into_iter()
        .map(|refused| refused.map_or_else(&mut next, Err))
        .collect()
}

/// Waits up to a second until the leaders of the topics have applied the metadata up to `offset`. Clients can then
/// write to a new topic at once.
pub(super) async fn await_leaders(call: &Call, deadline: Deadline, offset: u64, topics: &[&str]) {
    let limit = Deadline::after(deadline.left().min(LEADERS_TIMEOUT));
    let states = |image: &Image| -> Vec<Option<BrokerId>> {
        let named = topics.iter().filter_map(|name| image.topic_by_name(name));
        named
            .flat_map(|topic| topic.partitions.values().map(|state| state.leader))
            .collect()
    };
    let all_led = |image: &Image| states(image).iter().all(Option::is_some);
    wait_until(call, limit.left(), all_led).await;
    let image = call.gateway.metadata().image();
    let leaders: BTreeSet<BrokerId> = states(&image).into_iter().flatten().collect();
    let waits = leaders.into_iter().map(|id| {
        let broker = call.gateway.brokers().get(&image, id);
        async move {
            let request = v1::AwaitMetadataRequest {
                metadata_offset: offset,
            };
            if let Some(broker) = broker {
                // If a broker does not answer, the client retries once.
                let _ = broker
                    .control(limit.left(), |mut stub| async move {
                        stub.await_metadata(request).await
                    })
                    .await;
            }
        }
    });
    join_all(waits).await;
}

/// Waits until this gateway has applied the metadata up to `offset`. Returns false at the deadline.
pub(super) async fn await_index(call: &Call, deadline: Deadline, offset: u64) -> bool {
    let metadata = call.gateway.metadata();
    metadata.wait_for(MetadataOffset(offset), deadline.left()).await
}

/// Waits until `holds` is true for the metadata. Returns false after `limit`.
pub(super) async fn wait_until(call: &Call, limit: Duration, holds: impl Fn(&Image) -> bool) -> bool {
    let metadata = call.gateway.metadata();
    let mut changes = metadata.changes();
    let wait = async {
        while !holds(&metadata.image()) {
            if changes.changed().await.is_err() {
                return false;
            }
        }
        true
    };
    timeout(limit, wait).await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use strom_proto::convert::service_error;

    use super::*;

    #[test]
    fn failed_calls_become_kafka_errors() {
        let lost = CallError::Indeterminate {
            target: "controller".into(),
            reason: "gone".into(),
        };
        assert_eq!(ApiError::of_call(&lost).error, ErrorCode::RequestTimedOut);
        let unsent = CallError::Unreachable {
            target: "controller".into(),
            reason: "refused".into(),
        };
        assert_eq!(ApiError::of_call(&unsent).error, ErrorCode::NotController);
        let refused = CallError::Refused(service_error(ErrorCode::PolicyViolation, "no"));
        assert_eq!(
            ApiError::of_call(&refused),
            ApiError::refused(ErrorCode::PolicyViolation, "no")
        );
        assert!(ApiError::of_item(None).is_ok());
    }

    #[test]
    fn request_timeouts_are_bounded() {
        for (asked, least, most) in [
            (i32::MIN, 0, 1),
            (-1, 0, 1),
            (0, 0, 1),
            (5_000, 4, 5),
            (i32::MAX, 299, 300),
        ] {
            let left = Deadline::of_request(asked).left();
            assert!(
                left >= Duration::from_secs(least) && left <= Duration::from_secs(most),
                "{asked}"
            );
        }
    }
}
