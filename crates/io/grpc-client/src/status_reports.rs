//! Reports the status of a broker or a gateway to the active controller.

use std::pin::pin;
use std::time::Duration;

use strom_metadata::HEALTH_LEVEL;
use strom_proto::v1;
use strom_settings::machine_name;
use strom_tasks::{Clock, Shutdown, random_id};
use strom_telemetry::CertificateExpiries;
use strom_types::Mono;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::WatchStream;
use tracing::debug;

use crate::controller::classify;
use crate::{ControllerClient, MetadataCache};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The last report must not delay the shutdown.
const LAST_REPORT_MAX: Duration = Duration::from_millis(200);

pub struct StatusReporter {
    controller: ControllerClient,
    metadata: MetadataCache,
    certificates: CertificateExpiries,
    clock: Clock,
    started: Mono,
}

impl StatusReporter {
    pub fn new(
        controller: ControllerClient,
        metadata: MetadataCache,
        certificates: CertificateExpiries,
        clock: Clock,
    ) -> Self {
        StatusReporter {
            started: clock.mono(),
            controller,
            metadata,
            certificates,
            clock,
        }
    }

    /// Reports what `status` returns, with the fields that all nodes have. Returns soon after `shutdown`.
    pub async fn run(self, mut status: impl FnMut() -> v1::NodeStatus, shutdown: Shutdown) {
        let (machine, incarnation) = (machine_name(), random_id());
        let mut complete = |is_stopping| v1::NodeStatus {
            machine: machine.clone(),
            incarnation: incarnation.as_bytes().to_vec().into(),
            uptime_ms: self.clock.mono().ms_since(self.started),
            is_stopping,
            certificates: self.certificates(),
            link_problems: self.controller.links().report().borrow().problems.clone(),
            ..status()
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

    fn certificates(&self) -> Vec<v1::CertificateExpiry> {
        let expiry = |(name, seconds): (String, i64)| v1::CertificateExpiry {
            name,
            expires_ms: seconds.saturating_mul(1000),
        };
        self.certificates.all().into_iter().map(expiry).collect()
    }
}
