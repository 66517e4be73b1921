//! Reports the status of a broker or a gateway to the active controller.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use strom_metadata::HEALTH_LEVEL;
use strom_proto::v1;
use strom_proto::v1::node_problem::Kind;
use strom_settings::machine_name;
use strom_tasks::{Clock, Shutdown, random_id};
use strom_telemetry::{CertificateExpiries, Probes, ProcessUsage};
use strom_types::Mono;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::WatchStream;
use tracing::debug;

use crate::controller::classify;
use crate::{ControllerClient, MetadataCache};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const USAGE_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Without the last report, a shutdown looks like a crash. A controller that hangs delays the shutdown by this time.
const LAST_REPORT_MAX: Duration = Duration::from_secs(1);

pub struct StatusReporter {
    controller: ControllerClient,
    metadata: MetadataCache,
    certificates: CertificateExpiries,
    probes: Probes,
    clock: Clock,
    started: Mono,
}

impl StatusReporter {
    pub fn new(
        controller: ControllerClient,
        metadata: MetadataCache,
        certificates: CertificateExpiries,
        probes: Probes,
        clock: Clock,
    ) -> Self {
        StatusReporter {
            started: clock.mono(),
            controller,
            metadata,
            certificates,
            probes,
            clock,
        }
    }

    /// Reports what `status` returns, with the fields that all nodes have. Returns soon after `shutdown`.
    pub async fn run(self, mut status: impl FnMut() -> v1::NodeStatus, shutdown: Shutdown) {
        let (machine, incarnation) = (machine_name(), random_id());
        let mut starts = ProblemStarts::default();
        let (measured, usage) = watch::channel(ProcessUsage::now());
        let mut measuring = pin!(measure_usage(measured));
        let mut complete = |is_stopping| {
            let mut own = status();
            own.problems.extend(probe_problems(&self.probes));
            v1::NodeStatus {
                machine: machine.clone(),
                incarnation: incarnation.as_bytes().to_vec().into(),
                uptime_ms: self.clock.mono().ms_since(self.started),
                is_stopping,
                certificates: self.certificates(),
                link_problems: self.controller.links().report().borrow().problems.clone(),
                process: Some(self.process(*usage.borrow())),
                ..starts.add_durations(self.clock.mono(), own)
            }
        };
        let (sender, reports) = watch::channel(complete(false));
        let mut sending = pin!(async {
            while !shutdown.is_triggered() {
                self.send(reports.clone()).await;
                let _ = timeout(RETRY_PAUSE, shutdown.cancelled()).await;
            }
        });
        loop {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                () = &mut sending => return,
                never = &mut measuring => match never {},
                () = sleep(REPORT_INTERVAL) => drop(sender.send_replace(complete(false))),
            }
        }
        sender.send_replace(complete(true));
        drop(sender);
        let _ = timeout(LAST_REPORT_MAX, sending).await;
    }

    /// Sends reports until the stream ends. It stays open when other calls fail, because its end would look like a crash.
    async fn send(&self, reports: watch::Receiver<v1::NodeStatus>) {
        if self.metadata.peek().feature_level() < HEALTH_LEVEL {
            return;
        }
        let target = self.controller.target();
        let outcome = match self.controller.stub_at(&target) {
            Ok(mut stub) => {
                let reply = stub.report_status(WatchStream::new(reports)).await;
                reply.map_err(|status| classify(&target, &status))
            }
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            debug!(controller = target, %error, "the reports of the status have ended");
            self.controller.failed(&target, &error);
        }
    }

    fn process(&self, usage: ProcessUsage) -> v1::ProcessStatus {
        let of = |(used, limit)| v1::ResourceUsage { used, limit };
        v1::ProcessStatus {
            id: self.probes.process_id().to_owned(),
            time_ms: self.clock.wall().0,
            memory: usage.memory_bytes.map(|used| of((used, usage.memory_bytes_max))),
            files: usage.files.zip(usage.files_max).map(of),
        }
    }

    fn certificates(&self) -> Vec<v1::CertificateExpiry> {
        let expiry = |(name, seconds): (String, i64)| v1::CertificateExpiry {
            name,
            expires_ms: seconds.saturating_mul(1000),
        };
        self.certificates.all().into_iter().map(expiry).collect()
    }
}

/// Runs apart from the reports, because counting many open files can be slow.
async fn measure_usage(usage: watch::Sender<ProcessUsage>) -> ! {
    loop {
        sleep(USAGE_INTERVAL).await;
        if let Ok(measured) = spawn_blocking(ProcessUsage::now).await {
            usage.send_replace(measured);
        }
    }
}

fn probe_problems(probes: &Probes) -> impl Iterator<Item = v1::NodeProblem> {
    let failed = [probes.live(), probes.ready()]
        .into_iter()
        .filter_map(Result::err);
    let not_ready = failed.flatten().map(|reason| (Kind::NotReady, reason));
    let degraded = probes
        .degraded()
        .into_iter()
        .map(|reason| (Kind::Degraded, reason));
    not_ready.chain(degraded).map(|(kind, detail)| v1::NodeProblem {
        kind: kind.into(),
        detail,
        ..v1::NodeProblem::default()
    })
}

/// When each problem of the last report was first reported, by kind and path.
#[derive(Default)]
struct ProblemStarts(BTreeMap<(i32, String), Mono>);

impl ProblemStarts {
    fn add_durations(&mut self, now: Mono, mut status: v1::NodeStatus) -> v1::NodeStatus {
        let earlier = std::mem::take(&mut self.0);
        for problem in &mut status.problems {
            let key = (problem.kind, problem.path.clone());
            let start = earlier.get(&key).copied().unwrap_or(now);
            problem.lasted_ms = Some(now.ms_since(start));
            self.0.insert(key, start);
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_the_probes_are_problems() {
        let probes = Probes::new(Clock::system());
        probes.set_started();
        assert_eq!(probe_problems(&probes).count(), 0);
        probes.set_degraded("broker", "a disk is full");
        probes.set_not_ready("gateway", "no broker is live");
        let problems = probe_problems(&probes).map(|one| format!("{:?} {}", one.kind(), one.detail));
        assert_eq!(
            Vec::from_iter(problems),
            [
                "NotReady gateway: no broker is live",
                "Degraded broker: a disk is full"
            ]
        );
    }

    #[test]
    fn a_problem_lasts_until_a_report_lacks_it() {
        let mut starts = ProblemStarts::default();
        let mut durations = |seconds, paths: &[&str]| {
            let problem = |path: &&str| v1::NodeProblem {
                path: (*path).to_owned(),
                detail: format!("measured at {seconds} s"),
                ..v1::NodeProblem::default()
            };
            let status = v1::NodeStatus {
                problems: paths.iter().map(problem).collect(),
                ..v1::NodeStatus::default()
            };
            let status = starts.add_durations(Mono(0) + Duration::from_secs(seconds), status);
            Vec::from_iter(status.problems.iter().filter_map(|problem| problem.lasted_ms))
        };
        assert_eq!(durations(2, &["/a"]), [0]);
        assert_eq!(durations(4, &["/a", "/b"]), [2_000, 0]);
        assert_eq!(durations(6, &["/b"]), [2_000]);
        assert_eq!(durations(8, &["/a", "/b"]), [0, 4_000]);
    }
}
