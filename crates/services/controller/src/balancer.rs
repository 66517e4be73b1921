//! Runs the balancer while this controller is active. Its steps run on a blocking thread, beside the loop that answers
//! heartbeats, and its moves are commands like any others.

mod metrics;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_metadata::{Balancer, BalancerMove, Command, ControllerSettings, Image};
use strom_proto::v1;
use strom_raft_node::{RaftHandle, RaftRole, RaftStatus};
use strom_tasks::{Clock, Shutdown};
use strom_types::{BrokerId, Mono};
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tracing::{error, info, warn};

use crate::active::ActiveControllerHandle;
use crate::state_machine::MetadataLog;

/// Pause after a step has panicked.
const RESTART_PAUSE: Duration = Duration::from_secs(60);

/// The balancer's inbox and status; cheap to clone.
#[derive(Clone)]
pub(crate) struct BalancerHandle {
    /// The newest report of each broker that the balancer has not read.
    reports: Arc<Mutex<BTreeMap<i32, (v1::ReportLoadRequest, Mono)>>>,
    status: watch::Sender<Option<v1::DescribeBalancerReply>>,
}

impl BalancerHandle {
    pub(crate) fn new(registry: &strom_telemetry::Metrics) -> Self {
        let handle = BalancerHandle {
            reports: Arc::default(),
            status: watch::Sender::new(None),
        };
        metrics::register(registry, handle.clone());
        handle
    }

    pub(crate) fn report(&self, report: v1::ReportLoadRequest, now: Mono) {
        self.reports.lock().insert(report.broker_id, (report, now));
    }

    pub(crate) fn is_running(&self) -> bool {
        self.status.borrow().is_some()
    }

    /// `None` unless this controller is active.
    pub(crate) fn status(&self) -> Option<v1::DescribeBalancerReply> {
        self.status.borrow().clone()
    }

    /// Logs the obstacles that are new.
    fn publish(&self, status: &v1::DescribeBalancerReply) {
        let before = self.status.send_replace(Some(status.clone())).unwrap_or_default();
        for obstacle in &status.obstacles {
            let mut known = before.obstacles.iter();
            if !known.any(|old| (&old.reason, old.broker_id) == (&obstacle.reason, obstacle.broker_id)) {
                info!(
                    reason = obstacle.reason,
                    cause = obstacle.message,
                    "the balancer waits"
                );
            }
        }
    }
}

pub(crate) struct BalancerTask {
    pub(crate) handle: BalancerHandle,
    pub(crate) settings: ControllerSettings,
    pub(crate) raft: RaftHandle,
    pub(crate) log: MetadataLog,
    pub(crate) active: ActiveControllerHandle,
    pub(crate) clock: Clock,
}

fn active_term(status: &RaftStatus) -> Option<u64> {
    (status.role == RaftRole::Leader && status.ready_to_lead).then_some(status.term)
}

impl BalancerTask {
    pub(crate) async fn run(self, stop: Shutdown) {
        let mut status = self.raft.status();
        loop {
            let term = active_term(&status.borrow_and_update());
            let has_changed = async { status.wait_for(|now| active_term(now) != term).await.is_ok() };
            let continues = tokio::select! {
                () = stop.cancelled() => false,
                continues = has_changed => continues,
                () = self.balance_or_restart(), if term.is_some() => true,
            };
            self.handle.status.send_replace(None);
            if !continues {
                return;
            }
        }
    }

    /// A bug in the planner must not stop the controller.
    async fn balance_or_restart(&self) {
        let Err(error) = self.balance().await;
        if error.is_panic() {
            error!(%error, "the balancer has failed; it starts again");
        }
        sleep(RESTART_PAUSE).await;
    }

    async fn balance(&self) -> Result<!, JoinError> {
        let mut balancer = Balancer::new(self.settings.static_configs.clone(), self.clock.mono());
        loop {
            let reports = std::mem::take(&mut *self.handle.reports.lock());
            let (image, now) = (self.log.image(), self.clock.mono());
            let step = spawn_blocking(move || {
                reports
                    .values()
                    .for_each(|(report, at)| balancer.report(report, *at));
                let moves = balancer.step(&image, now);
                moves.iter().for_each(|planned| log_move(&image, planned));
                let command = match moves.is_empty() {
                    true => balancer.updated_record(&image).map(Command::UpdateMoves),
                    false => Some(Command::Balance(moves)),
                };
                (balancer, command)
            });
            let command;
            (balancer, command) = step.await?;
            self.handle.publish(balancer.status());
            if let Some(command) = command
                && let Err(error) = self.active.submit(command).await
            {
                warn!(error = error.message, "cannot submit the balancer's change");
            }
            sleep(balancer.pause()).await;
        }
    }
}

fn log_move(image: &Image, planned: &BalancerMove) {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.get()).collect::<Vec<_>>();
    info!(
        rule = planned.rule.name(),
        topic = image.topic(planned.key.topic_id).map(|topic| &*topic.name),
        partition = planned.key.partition,
        from = ?ids(&planned.from),
        to = ?ids(&planned.to),
        "the balancer reassigns a partition"
    );
}
