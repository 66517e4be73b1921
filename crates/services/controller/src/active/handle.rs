//! A handle to the active controller, for the gRPC services.

use strom_metadata::{Command, Reply};
use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, MetadataOffset, Mono};
use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

use super::broker_streams::{CommandSender, NewBrokerStream};

pub(super) type Outcome = Result<Reply, v1::ServiceError>;
pub(super) type QuotaAnswer = Result<v1::ShareQuotasReply, v1::ServiceError>;

/// Requests to the loop.
pub(super) enum Request {
    Command(Box<Command>, oneshot::Sender<Outcome>),
    Heartbeat(
        Box<v1::BrokerHeartbeatRequest>,
        oneshot::Sender<v1::BrokerHeartbeatReply>,
    ),
    GatewayConnected(Uuid),
    /// The gateway's grace period begins at this time.
    GatewayDisconnected(Uuid, Mono),
    Quotas(v1::ShareQuotasRequest, oneshot::Sender<QuotaAnswer>),
    BrokerDied(BrokerId, BrokerEpoch),
    /// Asks whether all brokers in service have applied this index.
    SeenByBrokers(MetadataOffset, oneshot::Sender<bool>),
    BrokerConnected(NewBrokerStream),
    BrokerDisconnected(BrokerId, CommandSender),
    RestorePointReport(BrokerId, v1::RestorePointReport),
}

/// A handle to the loop; cheap to clone.
#[derive(Clone)]
pub(crate) struct ActiveControllerHandle {
    requests: mpsc::Sender<Request>,
}

impl ActiveControllerHandle {
    pub(super) fn new(requests: mpsc::Sender<Request>) -> Self {
        ActiveControllerHandle { requests }
    }

    /// Commits a change. After INDETERMINATE the change may have been written. After any other error it was not.
    pub(crate) async fn submit(&self, command: Command) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        let request = Request::Command(Box::new(command), reply);
        if self.requests.send(request).await.is_err() {
            return Err(stopping());
        }
        outcome.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// Returns `None` if the loop has ended.
    pub(crate) async fn heartbeat(
        &self,
        request: v1::BrokerHeartbeatRequest,
    ) -> Option<v1::BrokerHeartbeatReply> {
        let (reply, outcome) = oneshot::channel();
        self.requests
            .send(Request::Heartbeat(Box::new(request), reply))
            .await
            .ok()?;
        outcome.await.ok()
    }

    pub(crate) async fn gateway_connected(&self, id: Uuid) {
        self.send(Request::GatewayConnected(id)).await;
    }

    pub(crate) async fn gateway_disconnected(&self, id: Uuid, since: Mono) {
        self.send(Request::GatewayDisconnected(id, since)).await;
    }

    pub(crate) async fn share_quotas(&self, request: v1::ShareQuotasRequest) -> QuotaAnswer {
        let (reply, answer) = oneshot::channel();
        self.send(Request::Quotas(request, reply)).await;
        answer.await.unwrap_or_else(|_| Err(stopping()))
    }

    pub(crate) async fn broker_died(&self, id: BrokerId, epoch: BrokerEpoch) {
        self.send(Request::BrokerDied(id, epoch)).await;
    }

    /// Whether all brokers in service have applied `index`. False if this node does not lead.
    pub(crate) async fn is_seen_by_brokers(&self, index: MetadataOffset) -> bool {
        let (reply, seen) = oneshot::channel();
        self.send(Request::SeenByBrokers(index, reply)).await;
        seen.await.unwrap_or(false)
    }

    /// A broker can take part in restore points.
    pub(crate) async fn broker_connected(&self, stream: NewBrokerStream) {
        self.send(Request::BrokerConnected(stream)).await;
    }

    /// `commands` identifies the stream.
    pub(crate) async fn broker_disconnected(&self, broker: BrokerId, commands: CommandSender) {
        self.send(Request::BrokerDisconnected(broker, commands)).await;
    }

    pub(crate) async fn restore_point_report(&self, broker: BrokerId, report: v1::RestorePointReport) {
        self.send(Request::RestorePointReport(broker, report)).await;
    }

    async fn send(&self, request: Request) {
        // Sending fails only if the loop has ended.
        let _ = self.requests.send(request).await;
    }
}

fn stopping() -> v1::ServiceError {
    service_error(ErrorCode::ControllerUnavailable, "the controller is stopping")
}
