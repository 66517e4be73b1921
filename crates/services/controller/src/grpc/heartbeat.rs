//! BrokerHeartbeat: one stream per broker process. If it breaks and the broker's address refuses connections, the
//! broker is fenced at once.

use std::convert::Infallible;
use std::net::IpAddr;

use strom_proto::v1;
use strom_raft_node::{RaftRole, RaftStatus};
use strom_tasks::{OnFailure, Shutdown};
use strom_transport::Caller;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::debug;

use super::{Inner, Service};
use crate::process_check::is_dead;

const REPLIES_AHEAD: usize = 4;

type Sender = mpsc::Sender<Result<v1::BrokerHeartbeatReply, Status>>;

impl Service {
    pub(super) fn heartbeats(
        &self,
        caller: Caller,
        peer: Option<IpAddr>,
        requests: Streaming<v1::BrokerHeartbeatRequest>,
    ) -> ReceiverStream<Result<v1::BrokerHeartbeatReply, Status>> {
        let (sender, replies) = mpsc::channel(REPLIES_AHEAD);
        let inner = self.inner.clone();
        self.inner.tasks.spawn(
            "broker heartbeats",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = async {
                        if let Some((id, epoch)) = answer(&inner, &caller, requests, sender).await {
                            fence_if_dead(&inner, id, epoch, peer).await;
                        }
                    } => {}
                }
                Ok::<(), Infallible>(())
            },
        );
        ReceiverStream::new(replies)
    }
}

/// Answers heartbeats until the stream breaks. Returns the broker if its last heartbeat was accepted.
async fn answer(
    inner: &Inner,
    caller: &Caller,
    mut requests: Streaming<v1::BrokerHeartbeatRequest>,
    sender: Sender,
) -> Option<(BrokerId, BrokerEpoch)> {
    let mut broker = None;
    loop {
        match requests.message().await {
            Ok(Some(request)) => {
                let sent_by = (BrokerId(request.broker_id), BrokerEpoch(request.broker_epoch));
                let permission = caller.check_broker(sent_by.0, "BrokerHeartbeat");
                if let Err(status) = permission.and_then(|()| inner.check_cluster(&request.cluster_id)) {
                    // Sending fails only if the caller has gone.
                    let _ = sender.send(Err(status)).await;
                    return broker;
                }
                let reply = inner.active.heartbeat(request).await?;
                let mut reply = report_no_leader(&inner.raft.status().borrow(), reply);
                reply.controller_id = Some(inner.node_id.get());
                broker = (reply.error == 0).then_some(sent_by);
                if sender.send(Ok(reply)).await.is_err() {
                    return broker;
                }
            }
            Ok(None) => return broker,
            Err(status) => {
                debug!(%status, "heartbeat stream broke");
                return broker;
            }
        }
    }
}

/// Changes NOT_CONTROLLER to CONTROLLER_UNAVAILABLE if this controller knows no leader. When all controllers answer so
/// or are down, the broker knows that it was not fenced.
pub fn report_no_leader(
    status: &RaftStatus,
    mut reply: v1::BrokerHeartbeatReply,
) -> v1::BrokerHeartbeatReply {
    let knows_one = status.leader.is_some() || status.role == RaftRole::Leader;
    if reply.error == ErrorCode::NotController as i32 && !knows_one {
        reply.error = ErrorCode::ControllerUnavailable as i32;
    }
    reply
}

async fn fence_if_dead(inner: &Inner, id: BrokerId, epoch: BrokerEpoch, peer: Option<IpAddr>) {
    let image = inner.log.image();
    let Some(broker) = image
        .broker(id)
        .filter(|broker| broker.epoch == epoch && !broker.fenced)
    else {
        return;
    };
    if is_dead(&broker.endpoint, peer).await {
        inner.active.broker_died(id, epoch).await;
    }
}
