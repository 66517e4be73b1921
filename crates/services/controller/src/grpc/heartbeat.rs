//! BrokerHeartbeat: one stream per broker process. If it breaks and the broker's address refuses connections, the
//! broker is fenced at once.

use std::net::IpAddr;
use std::pin::pin;

use futures::StreamExt;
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
                Ok::<(), !>(())
            },
        );
        ReceiverStream::new(replies)
    }
}

/// Answers heartbeats until the stream breaks. Returns the broker if its last heartbeat was accepted.
async fn answer(
    inner: &Inner,
    caller: &Caller,
    requests: Streaming<v1::BrokerHeartbeatRequest>,
    sender: Sender,
) -> Option<(BrokerId, BrokerEpoch)> {
    let handle = |request: Result<v1::BrokerHeartbeatRequest, Status>| async move {
        let request = request.inspect_err(|status| debug!(%status, "heartbeat stream broke"))?;
        let sent_by = (BrokerId(request.broker_id), BrokerEpoch(request.broker_epoch));
        caller.check_broker(sent_by.0, "BrokerHeartbeat")?;
        inner.check_cluster(&request.cluster_id)?;
        inner
            .recovery
            .check_broker(request.broker_id, &request.endpoint, request.timeline)?;
        Ok((sent_by, inner.active.heartbeat(request).await))
    };
    // A confirmation can take longer than the time between two heartbeats.
    let mut replies = pin!(requests.map(handle).buffered(REPLIES_AHEAD));
    let mut broker = None;
    while let Some(outcome) = replies.next().await {
        let reply = match outcome {
            Ok((sent_by, reply)) => {
                let mut reply = report_no_leader(&inner.raft.status().borrow(), reply?);
                reply.controller_id = Some(inner.node_id.get());
                broker = (reply.error == 0).then_some(sent_by);
                Ok(reply)
            }
            Err(status) => Err(status),
        };
        let is_last = reply.is_err();
        if sender.send(reply).await.is_err() || is_last {
            break;
        }
    }
    broker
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
