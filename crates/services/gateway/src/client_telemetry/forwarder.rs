//! Forwards the metrics of clients to the OpenTelemetry collector. Clients never wait for it: if the queue is full, the
//! metrics are dropped and counted.

use std::future::pending;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use strom_locks::Mutex;
use strom_telemetry::MetricsExporter;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use tonic_types::StatusExt;
use tracing::{info, warn};

const KIB: usize = 1024;
/// Memory for metrics that wait for the collector.
const QUEUE_KIB: usize = 16 * KIB;
/// Collectors accept 4 MiB by default.
const REQUEST_BYTES_MAX: usize = 2 * KIB * KIB;
const REQUESTS_JOINED_MAX: usize = 1_000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Metrics that the collector has not accepted after this time are dropped.
const RETRIED_FOR: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Reason {
    reason: &'static str,
}

/// Counters of pushes.
#[derive(Clone, Debug, Default)]
struct Counters {
    forwarded: Counter,
    dropped: Family<Reason, Counter>,
}

impl Counters {
    /// Counts pushes that were sent together.
    fn record(&self, sent: &Result<(), Status>, pushes: usize) {
        match sent {
            Ok(()) => {
                self.forwarded.inc_by(pushes as u64);
            }
            Err(_) if is_refused(sent) => self.drop("refused", pushes),
            Err(_) => self.drop("unreachable", pushes),
        }
    }

    fn drop(&self, reason: &'static str, pushes: usize) {
        self.dropped
            .get_or_create(&Reason { reason })
            .inc_by(pushes as u64);
    }
}

/// An encoded `ExportMetricsServiceRequest`. Several of them form one when they are appended.
struct QueuedPush {
    metrics: Bytes,
    _memory: OwnedSemaphorePermit,
}

pub(super) struct Forwarder {
    exporter: MetricsExporter,
    queue: UnboundedSender<QueuedPush>,
    /// Taken by the task that sends the metrics.
    queued: Mutex<Option<UnboundedReceiver<QueuedPush>>>,
    /// One permit for each KiB, at least one for each push.
    memory: Arc<Semaphore>,
    counters: Counters,
}

impl Forwarder {
    pub(super) fn new(exporter: MetricsExporter, registry: &strom_telemetry::Metrics) -> Self {
        let (queue, queued) = unbounded_channel();
        let counters = Counters::default();
        registry.register(|registry| {
            registry.register(
                "strom_gateway_client_metrics_forwarded",
                "Pushes of client metrics that the OpenTelemetry collector has accepted",
                counters.forwarded.clone(),
            );
            registry.register(
                "strom_gateway_client_metrics_dropped",
                "Pushes of client metrics that were not forwarded, by reason",
                counters.dropped.clone(),
            );
        });
        Forwarder {
            exporter,
            queue,
            queued: Mutex::new(Some(queued)),
            memory: Arc::new(Semaphore::new(QUEUE_KIB)),
            counters,
        }
    }

    pub(super) fn has_collector(&self) -> bool {
        self.exporter.has_collector()
    }

    pub(super) fn forward(&self, metrics: Vec<u8>) {
        let kib = u32::try_from(metrics.len() / KIB + 1).unwrap_or(u32::MAX);
        let Ok(memory) = self.memory.clone().try_acquire_many_owned(kib) else {
            self.counters.drop("queue_full", 1);
            return;
        };
        let push = QueuedPush {
            metrics: metrics.into(),
            _memory: memory,
        };
        if self.queue.send(push).is_err() {
            self.counters.drop("stopped", 1);
        }
    }

    /// Sends queued metrics to the collector.
    pub(super) async fn run(&self) -> ! {
        let queued = self.queued.lock().take();
        let Some(mut queued) = queued.filter(|_| self.has_collector()) else {
            pending::<!>().await;
        };
        let mut is_failing = false;
        loop {
            let Some(first) = queued.recv().await else {
                pending::<!>().await;
            };
            let mut bytes = first.metrics.len();
            let mut pushes = vec![first];
            while bytes < REQUEST_BYTES_MAX
                && pushes.len() < REQUESTS_JOINED_MAX
                && let Ok(next) = queued.try_recv()
            {
                bytes += next.metrics.len();
                pushes.push(next);
            }
            let sent = self.deliver(&pushes).await;
            match &sent {
                Ok(()) if is_failing => info!("the collector accepts the metrics of clients again"),
                Err(status) if !is_failing => {
                    let (code, error) = (status.code(), status.message());
                    warn!(
                        ?code,
                        error, "dropping the metrics of clients, because the collector does not accept them"
                    );
                }
                _ => {}
            }
            is_failing = sent.is_err();
        }
    }

    /// Sends pushes together, and counts them. The collector refuses all of them if a single one is invalid. Then they
    /// are sent one by one. Returns the first error.
    async fn deliver(&self, pushes: &[QueuedPush]) -> Result<(), Status> {
        let sent = self.send(pushes).await;
        if pushes.len() == 1 || !is_refused(&sent) {
            self.counters.record(&sent, pushes.len());
            return sent;
        }
        let mut all = Ok(());
        for (index, push) in pushes.iter().enumerate() {
            let sent = self.send(slice::from_ref(push)).await;
            if sent.is_err() && !is_refused(&sent) {
                // The collector is down. Waiting for it again with each push would take hours.
                self.counters.record(&sent, pushes.len() - index);
                return sent;
            }
            self.counters.record(&sent, 1);
            all = all.and(sent);
        }
        all
    }

    /// Sends one request until the collector accepts or refuses it, or the time is over.
    async fn send(&self, pushes: &[QueuedPush]) -> Result<(), Status> {
        let mut request = BytesMut::with_capacity(pushes.iter().map(|push| push.metrics.len()).sum());
        for push in pushes {
            request.extend_from_slice(&push.metrics);
        }
        let request = request.freeze();
        let deadline = Instant::now() + RETRIED_FOR;
        loop {
            let sent = self.exporter.send(request.clone()).await;
            let pause = sent.as_ref().err().and_then(retry_pause);
            match pause {
                Some(pause) if Instant::now() < deadline => sleep(pause).await,
                _ => return sent,
            }
        }
    }
}

fn is_refused(sent: &Result<(), Status>) -> bool {
    sent.as_ref().is_err_and(|status| retry_pause(status).is_none())
}

/// After which time OpenTelemetry clients try again. `None` = never.
fn retry_pause(status: &Status) -> Option<Duration> {
    let requested = status.get_details_retry_info().map(|info| {
        let pause = info.retry_delay.unwrap_or_default();
        pause.clamp(RETRY_PAUSE, RETRIED_FOR)
    });
    match status.code() {
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => Some(requested.unwrap_or(RETRY_PAUSE)),
        // The request may also be too large. A collector that can recover says when.
        Code::ResourceExhausted => requested,
        _ => None,
    }
}

#[cfg(test)]
mod tests;
