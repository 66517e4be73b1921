//! Joins a controller to a running quorum, and reports its new address if it has moved.

use std::time::Duration;

use strom_controller::Admission;
use strom_grpc_client::{CallError, ControllerClient, Peers, RetrySafety};
use strom_tasks::Shutdown;
use strom_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

/// Longer than an election, so that a restarted member does not send a join request.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a removed controller waits before it joins again. It is usually stopped after its removal, and would
/// otherwise remain in the quorum as an observer.
const REJOIN_DELAY: Duration = Duration::from_secs(30);
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);

/// Clients for the other controllers.
pub(crate) struct OtherControllers {
    peers: Peers,
    endpoints: Vec<String>,
    configured: ControllerClient,
    /// Uses the endpoints in this controller's metadata.
    from_metadata: ControllerClient,
}

impl OtherControllers {
    pub(crate) fn new(peers: &Peers, endpoints: &[String]) -> Self {
        let client = || ControllerClient::new(peers.clone(), endpoints.to_vec());
        OtherControllers {
            peers: peers.clone(),
            endpoints: endpoints.to_vec(),
            configured: client(),
            from_metadata: client(),
        }
    }
}

/// Keeps this node a member of the quorum. With `votes`, or if a recovery has listed it, it also becomes a voter.
///
/// A node that is removed but keeps running joins again as an observer. It does not become a voter, since an operator
/// has removed it.
pub(crate) async fn join_quorum(
    admission: Admission,
    mut others: OtherControllers,
    votes: bool,
    stop: Shutdown,
) {
    let stay_member = async {
        let mut is_new = true;
        loop {
            let timeline = admission.image().index.timeline();
            others.join(&admission).await;
            is_new |= admission.image().index.timeline() > timeline;
            if (votes && std::mem::take(&mut is_new)) || admission.may_vote().await {
                others.vote(&admission).await;
            }
            until_removed(&admission).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = stay_member => {}
    }
}

/// Returns when this node has not been a member, or has not known a leader, for [`REJOIN_DELAY`]. After a recovery, it
/// returns at once.
async fn until_removed(admission: &Admission) {
    let mut last_member = Instant::now();
    while last_member.elapsed() < REJOIN_DELAY && !admission.recovery().is_superseded() {
        sleep(CHECK_INTERVAL).await;
        if admission.join_request().await.is_none() {
            last_member = Instant::now();
        }
    }
}

impl OtherControllers {
    /// Returns when this node is a member.
    async fn join(&mut self, admission: &Admission) {
        let mut warned = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(request) = admission.join_request().await else {
                return;
            };
            self.from_metadata.follow(&admission.image());
            if let Some(coordinator) = admission.recovery().coordinator() {
                let endpoints = [&[coordinator][..], &self.endpoints].concat();
                self.from_metadata = ControllerClient::new(self.peers.clone(), endpoints);
            }
            std::mem::swap(&mut self.configured, &mut self.from_metadata);
            let call = self.configured.call(
                JOIN_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.join_quorum(request).await },
            );
            match call.await {
                Ok(reply) => admission.admitted(&reply).await,
                // While the initial voters start, there is no leader.
                Err(error) if !is_refusal(&error) => debug!(%error, "cannot reach a quorum to join yet"),
                Err(error) if warned.as_ref() == Some(&error) => {}
                Err(error) => {
                    warn!(%error, "the quorum refuses this controller as a member");
                    warned = Some(error);
                }
            }
        }
    }

    /// Returns when this node is a voter.
    async fn vote(&self, admission: &Admission) {
        let limit_ms = u32::try_from(VOTE_TIMEOUT.as_millis()).unwrap_or(0);
        while let Some(request) = admission.vote_request(limit_ms).await
            && !admission.recovery().is_superseded()
        {
            let call = self.configured.call(
                VOTE_TIMEOUT + JOIN_TIMEOUT,
                RetrySafety::Idempotent,
                request,
                |mut stub, request| async move { stub.change_quorum(request).await },
            );
            match call.await {
                Ok(_) => info!("this controller is now a voter"),
                Err(error) => {
                    debug!(%error, "this controller is not a voter yet");
                    sleep(CHECK_INTERVAL).await;
                }
            }
        }
    }
}

fn is_refusal(error: &CallError) -> bool {
    matches!(error, CallError::Refused(_))
        && !matches!(
            error.code(),
            ErrorCode::NotController | ErrorCode::ControllerUnavailable | ErrorCode::RequestTimedOut
        )
}
