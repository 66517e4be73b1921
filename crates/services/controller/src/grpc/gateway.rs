//! RegisterGateway: the metadata contains a gateway while its stream is open, and for a grace period after that.

use std::time::Duration;

use strom_metadata::{Command, LINKS_LEVEL, Reply};
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_raft_node::{RaftRole, RaftStatus};
use strom_tasks::{OnFailure, Shutdown};
use strom_types::{ErrorCode, Mono};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use uuid::Uuid;

use super::Service;

/// Twice the time between two registrations. Other gateways send clients to a gateway until it is removed.
const SILENCE_MAX: Duration = Duration::from_secs(4);

type Sender = mpsc::Sender<Result<v1::RegisterGatewayReply, Status>>;

impl Service {
    pub(super) fn gateway(
        &self,
        requests: Streaming<v1::RegisterGatewayRequest>,
    ) -> ReceiverStream<Result<v1::RegisterGatewayReply, Status>> {
        let (sender, replies) = mpsc::channel(1);
        let service = self.clone();
        self.inner.tasks.spawn(
            "gateway registration",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                let (mut connected, mut silent_since) = (None, None);
                tokio::select! {
                    () = stop.cancelled() => {}
                    Err(status) = service.serve_gateway(requests, &sender, &mut connected, &mut silent_since) => {
                        // Sending fails only if the gateway has gone.
                        let _ = sender.send(Err(status)).await;
                    }
                    () = sender.closed() => {}
                }
                if let Some(id) = connected {
                    let since = silent_since.unwrap_or_else(|| service.inner.clock.mono());
                    service.inner.active.gateway_disconnected(id, since).await;
                }
                Ok::<(), !>(())
            },
        );
        ReceiverStream::new(replies)
    }

    /// Handles registrations until the stream breaks or this node loses the leadership. Gateways then register with the
    /// next leader, because leases are not replicated.
    async fn serve_gateway(
        &self,
        mut requests: Streaming<v1::RegisterGatewayRequest>,
        sender: &Sender,
        connected: &mut Option<Uuid>,
        silent_since: &mut Option<Mono>,
    ) -> Result<(), Status> {
        let mut status = self.inner.raft.status();
        let term = leading_term(&status).ok_or_else(|| self.not_controller())?;
        loop {
            let (since, level) = (self.inner.clock.mono(), self.inner.log.image().feature_level());
            tokio::select! {
                biased;
                request = requests.message() => {
                    let Some(request) = request? else {
                        return Err(Status::cancelled("the gateway ended the stream"));
                    };
                    let reply = self.register(request, connected).await?;
                    if sender.send(Ok(reply)).await.is_err() {
                        return Err(Status::cancelled("the gateway has gone"));
                    }
                }
                ended = leadership_lost(&mut status, term) => {
                    ended?;
                    return Err(self.not_controller());
                }
                () = sleep(SILENCE_MAX), if level >= LINKS_LEVEL => {
                    *silent_since = Some(since);
                    return Err(Status::deadline_exceeded("the gateway has not repeated its registration"));
                }
            }
        }
    }

    async fn register(
        &self,
        request: v1::RegisterGatewayRequest,
        connected: &mut Option<Uuid>,
    ) -> Result<v1::RegisterGatewayReply, Status> {
        let id = Uuid::from_slice(&request.gateway_id).map_err(|_| {
            self.refusal(service_error(
                ErrorCode::InvalidRequest,
                "a gateway id has 16 bytes",
            ))
        })?;
        match *connected {
            None => {
                *connected = Some(id);
                self.inner.active.gateway_connected(id).await;
            }
            Some(known) if known == id => {}
            Some(_) => {
                return Err(self.refusal(service_error(
                    ErrorCode::InvalidRequest,
                    "a stream can register only one gateway",
                )));
            }
        }
        match self.submit(Command::RegisterGateway(request)).await? {
            Reply::RegisterGateway(reply) => Ok(reply),
            _ => Err(Status::internal("unexpected kind of reply")),
        }
    }
}

pub(super) fn leading_term(status: &watch::Receiver<RaftStatus>) -> Option<u64> {
    let status = status.borrow();
    (status.role == RaftRole::Leader).then_some(status.term)
}

pub(super) async fn leadership_lost(
    status: &mut watch::Receiver<RaftStatus>,
    term: u64,
) -> Result<(), Status> {
    let left = |now: &RaftStatus| now.role != RaftRole::Leader || now.term != term;
    match status.wait_for(left).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Status::unavailable("the controller is stopping")),
    }
}
