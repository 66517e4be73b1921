//! What a controller does without a command: the recovery that was requested while it was stopped, and the search for a
//! quorum that has replaced its own.

use std::time::Duration;

use futures::future::join_all;
use strom_metadata::recovery::RecoveryError;
use strom_proto::v1;
use strom_proto::v1::partition_risk::Kind;
use strom_tasks::Shutdown;
use strom_telemetry::Probes;
use tokio::time::{Instant, sleep};
use tracing::{error, warn};

use super::coordinator::Coordinator;
use super::survivors::RecoveryFailure;

const COMPONENT: &str = "recovery";
/// Shorter than an election timeout, so that old controllers find the new quorum before they can elect a leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PLAN_INTERVAL: Duration = Duration::from_secs(1);
/// After this time, a requested recovery does without silent brokers, if every partition keeps a replica that was in sync.
const BROKERS_WAIT: Duration = Duration::from_secs(30);
const SUPERSEDED: &str =
    "it waits for the quorum of a recovery. If that was interrupted, run strom cluster recover again";

impl Coordinator {
    pub(crate) async fn run(self, probes: Probes, stop: Shutdown) {
        let work = async {
            let mut is_reported = self.controller.is_requested();
            if is_reported {
                self.recover_as_requested(&probes).await;
            }
            loop {
                if self.controller.is_superseded() {
                    probes.set_not_ready(COMPONENT, SUPERSEDED);
                    is_reported = true;
                } else if std::mem::take(&mut is_reported) {
                    probes.set_ready(COMPONENT);
                }
                sleep(CHECK_INTERVAL).await;
                self.look_for_later_quorum().await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = work => {}
        }
    }

    async fn look_for_later_quorum(&self) {
        let (silent, survivors) = (self.controller.silent_controllers().await, self.survivors());
        let survivors = &survivors;
        let ask = |endpoint: String| async move {
            if let Some(other) = survivors
                .ask(&endpoint, false)
                .await
                .ok()
                .and_then(|reply| reply.controller)
            {
                self.controller.observe(other.timeline);
            }
        };
        join_all(silent.into_iter().map(ask)).await;
    }

    async fn recover_as_requested(&self, probes: &Probes) {
        let (began, image, mut logged) = (Instant::now(), self.controller.image(), String::new());
        while self.controller.is_superseded() {
            // Brokers need a moment to call, which shows their addresses.
            sleep(PLAN_INTERVAL).await;
            match self.confirm(began.elapsed() > BROKERS_WAIT).await {
                // Each failure uses up a timeline, so an operator has to look at it.
                Ok(request) => {
                    if let Err(error) = self.recover(&request).await {
                        return error!(%error, "the recovery has failed; run strom cluster recover");
                    }
                }
                Err(reason) if reason == logged => {}
                Err(reason) => {
                    warn!(reason, "the recovery waits");
                    probes.set_not_ready(COMPONENT, reason.clone());
                    logged = reason;
                }
            }
        }
        self.controller.forget_request(&image);
    }

    /// The request to carry out, or why the recovery has to wait.
    async fn confirm(&self, has_waited: bool) -> Result<v1::RecoverRequest, String> {
        let mut request = v1::RecoverRequest::default();
        let mut obstacle = None;
        let mut plan = self.recover(&request).await;
        if let Err(RecoveryFailure::Refused(error @ RecoveryError::SilentBrokers { silent, .. }, _)) = &plan
            && has_waited
        {
            obstacle = Some(error.to_string());
            request.lost_brokers = silent.iter().map(|id| id.get()).collect();
            plan = self.recover(&request).await;
        }
        request.confirmed = plan.map_err(|error| error.to_string())?;
        let has_known_loss = |plan: &v1::RecoveryPlan| {
            plan.lacks_metadata
                || !plan.backup_error.is_empty()
                || plan.risks.iter().any(|risk| risk.kind() != Kind::Unconfirmed)
        };
        let obstacle = obstacle.filter(|_| request.confirmed.as_ref().is_some_and(has_known_loss));
        obstacle.map_or(Ok(request), Err)
    }
}
