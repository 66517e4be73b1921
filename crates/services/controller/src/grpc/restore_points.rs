//! RestorePoints: each broker has a stream to the active controller, on which it takes part in restore points.

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_proto::v1::restore_point_report::Report;
use strom_tasks::{OnFailure, Shutdown};
use strom_transport::Caller;
use strom_types::{BrokerEpoch, BrokerId, ErrorCode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::Service;
use super::gateway::{leadership_lost, leading_term};
use crate::active::{CommandSender, NewBrokerStream};

/// Commands that a broker may not have read yet. Each restore point has up to four.
const COMMANDS_AHEAD: usize = 16;

impl Service {
    pub(super) fn restore_point_stream(
        &self,
        caller: Caller,
        reports: Streaming<v1::RestorePointReport>,
    ) -> ReceiverStream<Result<v1::RestorePointCommand, Status>> {
        let (sender, commands) = mpsc::channel(COMMANDS_AHEAD);
        let service = self.clone();
        self.inner.tasks.spawn(
            "restore points",
            OnFailure::Log,
            move |stop: Shutdown| async move {
                let mut connected = None;
                tokio::select! {
                    () = stop.cancelled() => {}
                    Err(status) = service.follow_broker(&caller, reports, &sender, &mut connected) => {
                        // Sending fails only if the broker has gone.
                        let _ = sender.send(Err(status)).await;
                    }
                    () = sender.closed() => {}
                }
                if let Some(id) = connected {
                    service.inner.active.broker_disconnected(id, sender).await;
                }
                Ok::<(), !>(())
            },
        );
        ReceiverStream::new(commands)
    }

    /// Passes on the reports of a broker until the stream breaks or this node loses the leadership.
    async fn follow_broker(
        &self,
        caller: &Caller,
        mut reports: Streaming<v1::RestorePointReport>,
        commands: &CommandSender,
        connected: &mut Option<BrokerId>,
    ) -> Result<!, Status> {
        let mut status = self.inner.raft.status();
        let term = leading_term(&status).ok_or_else(|| self.not_controller())?;
        loop {
            let report = tokio::select! {
                report = reports.message() => report?,
                ended = leadership_lost(&mut status, term) => {
                    ended?;
                    return Err(self.not_controller());
                }
            };
            let report = report.ok_or_else(|| Status::cancelled("the broker ended the stream"))?;
            match (*connected, &report.report) {
                (None, Some(Report::Hello(hello))) => {
                    let broker = BrokerId(hello.broker_id);
                    caller.check_broker(broker, "RestorePoints")?;
                    *connected = Some(broker);
                    let stream = NewBrokerStream {
                        broker,
                        epoch: BrokerEpoch(hello.broker_epoch),
                        commands: commands.clone(),
                    };
                    self.inner.active.broker_connected(stream).await;
                }
                (Some(broker), Some(_)) => self.inner.active.restore_point_report(broker, report).await,
                _ => {
                    return Err(self.refusal(service_error(
                        ErrorCode::InvalidRequest,
                        "the first message of the stream must name the broker",
                    )));
                }
            }
        }
    }
}
