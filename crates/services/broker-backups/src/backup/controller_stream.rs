//! The stream on which this broker takes part in the restore points of the active controller.

use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_tasks::Shutdown;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tracing::{debug, info};

use super::Backup;
use super::error::BackupError;

/// The heartbeats find the active controller.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// How often to check whether backups are enabled.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// If the controller does not end a hold in this time, compaction and retention go on.
const IDLE_MAX: Duration = Duration::from_secs(60);
const REPORTS_AHEAD: usize = 16;

/// Reports on one stream.
#[derive(Clone)]
struct Reports(mpsc::Sender<v1::RestorePointReport>);

impl Reports {
    async fn send(&self, hold: u64, report: Report) {
        let report = v1::RestorePointReport {
            hold,
            report: Some(report),
        };
        // If the stream has ended, the controllers have given up this restore point.
        let _ = self.0.send(report).await;
    }

    async fn failed(&self, hold: u64, error: &BackupError) {
        self.send(hold, Report::Obstacle(error.to_string())).await;
    }
}

impl Backup {
    /// Takes part in restore points until the broker stops. Run this where heartbeats run, because all acknowledgements
    /// wait for a restore point.
    pub async fn run(self, stop: Shutdown) {
        let follow = async {
            loop {
                if !self.usage().is_enabled {
                    sleep(CHECK_INTERVAL).await;
                    continue;
                }
                if let Err(reason) = self.follow_controller().await {
                    debug!(%reason, "the stream for restore points broke");
                }
                self.drop_held();
                sleep(RECONNECT_PAUSE).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = follow => {}
            () = self.follow_frozen_backup() => {}
            () = self.pin_while_restoring() => {}
        }
    }

    async fn follow_controller(&self) -> Result<(), String> {
        let stub = self.inner.broker.controller().stub();
        let mut stub = stub.map_err(|error| error.to_string())?;
        let (sender, outgoing) = mpsc::channel(REPORTS_AHEAD);
        let reports = Reports(sender);
        let hello = v1::RestorePointHello {
            broker_id: self.inner.broker.id().get(),
            broker_epoch: self.inner.broker.epoch().get(),
        };
        reports.send(0, Report::Hello(hello)).await;
        let opened = timeout(ANSWER_MAX, stub.restore_points(ReceiverStream::new(outgoing))).await;
        let opened = opened.map_err(|_| "no answer".to_owned())?;
        let mut commands = opened.map_err(|status| status.to_string())?.into_inner();
        loop {
            let Ok(next) = timeout(IDLE_MAX, commands.message()).await else {
                self.drop_held();
                continue;
            };
            let next = next.map_err(|status| status.to_string())?;
            let command = next.ok_or("the controller ended it")?;
            match command.command {
                Some(Command::Prepare(prepare)) => match self.prepare_hold(prepare).await {
                    Ok(()) => {
                        reports
                            .send(command.hold, Report::Ready(v1::ReadyForHold {}))
                            .await;
                    }
                    Err(error) => reports.failed(command.hold, &error).await,
                },
                Some(Command::Begin(begin)) => match self.hold(command.hold, begin).await {
                    Ok(held) => reports.send(command.hold, Report::Held(held)).await,
                    Err(error) => reports.failed(command.hold, &error).await,
                },
                Some(Command::End(end)) => self.end_hold(command.hold, end.taken, &reports).await,
                Some(Command::Stored(id)) => self.inner.state.lock().participant.note_stored(id.into()),
                None => {}
            }
        }
    }

    fn drop_held(&self) {
        let held = self.inner.state.lock().held.take();
        drop(held);
    }

    /// Lets the high watermarks go on, and stores this broker's part of the restore point in the background.
    async fn end_hold(&self, hold: u64, taken: Option<v1::TakenRestorePoint>, reports: &Reports) {
        let held = self.release(hold).await;
        self.begin_due_copies();
        let Some(taken) = taken else {
            return self.abort_upload();
        };
        let (Some(held), Ok(store)) = (held, self.store()) else {
            return reports.failed(hold, &BackupError::HoldTooShort).await;
        };
        let (this, reports) = (self.clone(), reports.clone());
        let upload = store.runtime.spawn(async move {
            match this.store_part(&taken, held).await {
                Ok(Some(stored)) => reports.send(hold, Report::Stored(stored)).await,
                Ok(None) => {}
                Err(error) => {
                    info!(%error, "cannot store a restore point");
                    reports.failed(hold, &error).await;
                }
            }
        });
        self.inner.state.lock().upload = Some(upload.abort_handle());
    }
}
