//! A simulated broker's answers to restore points. It has no logs to scan, and uploads nothing.

use strom_grpc_client::{ControllerClient, MetadataCache};
use strom_locks::Mutex;
use strom_proto::v1;
use strom_proto::v1::restore_point_command::Command;
use strom_proto::v1::restore_point_report::Report;
use strom_types::MetadataOffset;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;

use crate::period::Period;
use crate::{Error, STEP_MAX};

const SLOW_BROKER: i32 = 0;

pub(crate) struct Participant<'a> {
    pub(crate) id: i32,
    pub(crate) epoch: i64,
    pub(crate) controller: &'a ControllerClient,
    pub(crate) metadata: &'a MetadataCache,
    pub(crate) period: &'a Mutex<Period>,
}

impl Participant<'_> {
    pub(crate) async fn run(&self) -> Result<!, Error> {
        let (sender, reports) = mpsc::channel(1);
        let send = |hold, report| {
            sender.send(v1::RestorePointReport {
                hold,
                report: Some(report),
            })
        };
        let hello = v1::RestorePointHello {
            broker_id: self.id,
            broker_epoch: self.epoch,
        };
        send(0, Report::Hello(hello)).await?;
        let mut stub = self.controller.stub()?;
        let opened = stub.restore_points(ReceiverStream::new(reports)).await?;
        let (mut commands, mut held_since) = (opened.into_inner(), None);
        loop {
            let next = commands.message().await?;
            let next = next.ok_or("the controller has ended the restore points")?;
            match next.command {
                Some(Command::Prepare(prepare)) => {
                    self.wait_until_ready(prepare.metadata_index).await?;
                    send(next.hold, Report::Ready(v1::ReadyForHold {})).await?;
                }
                Some(Command::Begin(begin)) => {
                    self.wait_until_ready(begin.metadata_index).await?;
                    held_since = Some(Instant::now());
                    let held = v1::HighWatermarksHeld {
                        has_changes: true,
                        ..Default::default()
                    };
                    send(next.hold, Report::Held(held)).await?;
                }
                Some(Command::End(end)) => {
                    if let Some(since) = held_since.take() {
                        self.record_hold(next.hold, since, end.taken.is_some());
                    }
                    if end.taken.is_some_and(|taken| taken.writer == self.id) {
                        send(next.hold, Report::Stored(v1::RestorePointStored::default())).await?;
                    }
                }
                Some(Command::Stored(_)) | None => {}
            }
        }
    }

    async fn wait_until_ready(&self, metadata_index: u64) -> Result<(), Error> {
        let delay = self.period.lock().delay;
        if self.id == SLOW_BROKER && !delay.is_zero() {
            sleep(delay).await;
        }
        let index = MetadataOffset(metadata_index);
        match self.metadata.wait_for(index, STEP_MAX).await {
            true => Ok(()),
            false => Err("the metadata of a restore point has not arrived".into()),
        }
    }

    fn record_hold(&self, hold: u64, since: Instant, is_taken: bool) {
        let mut period = self.period.lock();
        let hold = period.holds.entry(hold).or_default();
        hold.pause = hold.pause.max(since.elapsed());
        hold.is_taken = is_taken;
    }
}
