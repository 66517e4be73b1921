//! Calls to the controller quorum: finds the leader, follows hints to it, and repeats a call with an unknown outcome
//! only if the caller has marked it as idempotent.

use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use strom_links::Topology;
use strom_locks::Mutex;
use strom_metadata::Image;
use strom_proto::status::from_status;
use strom_proto::v1::controller_client::ControllerClient as Stub;
use strom_proto::v1::security_client::SecurityClient as SecurityStub;
use strom_types::NodeId;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, ConnectError, Response, Status};

use crate::attempts::{Attempts, RetrySafety};
use crate::known_controllers::KnownControllers;
use crate::leader_search::LeaderSearch;
use crate::{CallError, Peers, SharedLinks, Transport, WrongNode};

/// Maximum size of replies and watch messages.
const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Client of the controller quorum. It begins with the configured endpoints, and later uses those in the metadata.
/// Cheap to clone.
#[derive(Clone)]
pub struct ControllerClient {
    peers: Peers,
    quorum: Arc<Mutex<Quorum>>,
}

struct Quorum {
    controllers: KnownControllers,
    search: LeaderSearch,
    /// The controller in this process and its local endpoint.
    local: Option<(NodeId, String)>,
}

impl ControllerClient {
    /// `endpoints` must not be empty.
    pub fn new(peers: Peers, endpoints: Vec<String>) -> Self {
        ControllerClient {
            peers,
            quorum: Arc::new(Mutex::new(Quorum {
                search: LeaderSearch::new(endpoints.clone()),
                controllers: KnownControllers::configured(endpoints),
                local: None,
            })),
        }
    }

    /// Sets the ids of the configured controllers. They apply until the metadata has the controllers.
    pub fn with_ids(self, ids: Vec<(NodeId, String)>) -> Self {
        self.quorum.lock().controllers.ids = ids;
        self
    }

    /// Calls the controller in this process, `node`, at the local `endpoint`, and not at the one in the metadata.
    pub fn with_local_controller(self, node: NodeId, endpoint: &str) -> Self {
        self.quorum.lock().local = Some((node, endpoint.to_owned()));
        self
    }

    /// What this process knows about its links.
    pub fn links(&self) -> &SharedLinks {
        self.peers.links()
    }

    /// The endpoints of all members, in the order in which they are tried.
    pub fn endpoints(&self) -> Vec<String> {
        self.quorum.lock().controllers.members.clone()
    }

    /// The members' endpoints if they are known from the metadata, otherwise none.
    pub fn members(&self) -> Vec<String> {
        let quorum = self.quorum.lock();
        let published = Some(&quorum.controllers).filter(|controllers| controllers.published);
        published
            .map(|controllers| controllers.members.clone())
            .unwrap_or_default()
    }

    /// The endpoints of all members that may lead.
    pub fn voters(&self) -> Vec<String> {
        self.quorum.lock().controllers.voters.clone()
    }

    /// See [`KnownControllers::wrong_node`].
    pub fn wrong_node(&self, endpoint: &str, replier: Option<NodeId>) -> Option<WrongNode> {
        self.quorum.lock().controllers.wrong_node(endpoint, replier)
    }

    /// Updates the addresses of the nodes, and those of the controllers if the metadata has them.
    pub fn follow(&self, image: &Image) {
        let mut quorum = self.quorum.lock();
        if let Some(controllers) = KnownControllers::of(image, quorum.local.as_ref()) {
            quorum.search.follow(controllers.members.clone());
            quorum.controllers = controllers;
        }
        self.peers
            .follow(Topology::new(image, quorum.controllers.with_ids()));
    }

    /// The endpoint to call next: the last known leader, or the next controller to try.
    pub fn target(&self) -> String {
        self.quorum.lock().search.target().to_owned()
    }

    /// A stub for the current target, for streams that the caller supervises itself.
    pub fn stub(&self) -> Result<Stub<Transport>, CallError> {
        self.stub_at(&self.target())
    }

    /// A stub for one controller.
    pub fn stub_at(&self, endpoint: &str) -> Result<Stub<Transport>, CallError> {
        Ok(Stub::new(self.peers.controller(endpoint)?).max_decoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Switches to another controller after a failure: to the one in the hint, or else to the next in the list.
    pub fn switch_controller(&self, failed: &str, hint: &str) {
        self.quorum.lock().search.switch(failed, hint);
    }

    /// See [`LeaderSearch::failed`].
    pub(crate) fn failed(&self, called: &str, error: &CallError) {
        self.quorum.lock().search.failed(called, error);
    }

    /// Calls the leader within `limit`. `call` gets a stub and the request, and may be called again as `safety`
    /// allows.
    pub async fn call<Q, A, F, R>(
        &self,
        limit: Duration,
        safety: RetrySafety,
        request: Q,
        call: F,
    ) -> Result<A, CallError>
    where
        Q: Clone,
        A: Send,
        F: Fn(Stub<Transport>, Q) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let call =
            |target: &str, request| -> Result<R, CallError> { Ok(call(self.stub_at(target)?, request)) };
        self.call_leader(limit, safety, request, call).await
    }

    /// The same for the leader's `Security` service.
    pub async fn call_security<Q, A, F, R>(
        &self,
        limit: Duration,
        safety: RetrySafety,
        request: Q,
        call: F,
    ) -> Result<A, CallError>
    where
        Q: Clone,
        A: Send,
        F: Fn(SecurityStub<Transport>, Q) -> R,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let call = |target: &str, request| -> Result<R, CallError> {
            let stub = SecurityStub::new(self.peers.controller(target)?);
            Ok(call(stub.max_decoding_message_size(MESSAGE_BYTES_MAX), request))
        };
        self.call_leader(limit, safety, request, call).await
    }

    /// `call` gets the leader's endpoint. This is compiled for each call, so it leaves the work to functions without
    /// type parameters.
    async fn call_leader<Q, A, F, R>(
        &self,
        limit: Duration,
        safety: RetrySafety,
        request: Q,
        call: F,
    ) -> Result<A, CallError>
    where
        Q: Clone,
        A: Send,
        F: Fn(&str, Q) -> Result<R, CallError>,
        R: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let began = Instant::now();
        let mut attempts = Attempts::new(limit, safety);
        loop {
            let (target, mut reply) = (self.target(), None);
            let error = match call(&target, request.clone()) {
                Ok(attempt) => {
                    run_until(began + limit, Box::pin(async { reply = Some(attempt.await) })).await;
                    match reply {
                        Some(Ok(response)) => return Ok(response.into_inner()),
                        Some(Err(status)) => classify(&target, &status),
                        None => deadline_exceeded(&target),
                    }
                }
                Err(error) => error,
            };
            self.prepare_retry(&mut attempts, began, &target, error).await?;
        }
    }

    /// Selects the next controller and pauses. `Err` = the outcome of the call, which is not repeated.
    async fn prepare_retry(
        &self,
        attempts: &mut Attempts,
        began: Instant,
        target: &str,
        error: CallError,
    ) -> Result<(), CallError> {
        self.failed(target, &error);
        sleep(attempts.failed(began.elapsed(), error)?).await;
        Ok(())
    }
}

async fn run_until(deadline: Instant, attempt: Pin<Box<dyn Future<Output = ()> + Send + '_>>) {
    let _ = timeout_at(deadline, attempt).await;
}

fn deadline_exceeded(target: &str) -> CallError {
    CallError::Indeterminate {
        target: target.to_owned(),
        reason: "deadline exceeded".into(),
    }
}

/// Distinguishes a refusal, a connection that was never made, and an unknown outcome.
pub(crate) fn classify(target: &str, status: &Status) -> CallError {
    if !status.details().is_empty() {
        return CallError::of_service(target, from_status(status));
    }
    let reason = status.message().to_owned();
    match status.code() {
        // Refused by the listener before the call reached its service, or by an older version without the method.
        Code::PermissionDenied | Code::Unimplemented => CallError::Refused(from_status(status)),
        Code::Unavailable if sources(status).any(|e| e.is::<ConnectError>()) => CallError::Unreachable {
            target: target.to_owned(),
            reason,
        },
        _ => CallError::Indeterminate {
            target: target.to_owned(),
            reason,
        },
    }
}

/// Why no connection was made. Errors of an established connection do not count, since a firewall can cause the same
/// errors there.
pub fn connect_error(status: &Status) -> Option<io::ErrorKind> {
    sources(status)
        .skip_while(|error| !error.is::<ConnectError>())
        .find_map(|error| error.downcast_ref::<io::Error>())
        .map(io::Error::kind)
}

/// The errors that caused a status, outermost first.
fn sources(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(status.source(), |&error| error.source())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use strom_proto::convert::service_error;
    use strom_proto::status::to_status;
    use strom_proto::v1::DescribeQuorumRequest;
    use strom_types::ErrorCode;

    use super::*;

    // With a paused clock, no timeout elapses while a task can run.
    #[tokio::test(start_paused = true)]
    async fn a_refused_connection_is_unreachable_and_every_controller_is_tried() {
        let client = ControllerClient::new(
            Peers::new(),
            vec![
                "unix:///nonexistent/1.sock".into(),
                "unix:///nonexistent/2.sock".into(),
            ],
        );
        let error = client
            .call(
                Duration::from_millis(300),
                RetrySafety::Once,
                DescribeQuorumRequest {},
                |mut stub, request| async move { stub.describe_quorum(request).await },
            )
            .await
            .unwrap_err();
        assert!(matches!(error, CallError::Unreachable { .. }), "{error:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_with_a_lost_reply_stays_unknown_after_refused_retries() {
        let client = ControllerClient::new(Peers::new(), vec!["127.0.0.1:1".into(), "local:nobody".into()]);
        let calls = AtomicU32::new(0);
        let outcome = client.call(
            Duration::from_millis(300),
            RetrySafety::Idempotent,
            DescribeQuorumRequest {},
            |_, _| {
                let first = calls.fetch_add(1, Ordering::Relaxed) == 0;
                let status = if first {
                    Status::unavailable("the connection broke")
                } else {
                    to_status(&service_error(ErrorCode::NotController, "ask another"))
                };
                async move { Err::<Response<()>, _>(status) }
            },
        );
        let error = outcome.await.unwrap_err();
        assert!(matches!(error, CallError::Indeterminate { .. }), "{error:?}");
        assert!(calls.load(Ordering::Relaxed) > 1, "the call was retried");
    }
}
