//! The metrics of a process: one registry of prometheus-client for all services.

mod certificates;
mod process;
mod rates;
mod series;

use std::fmt;
use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt, join_all};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::registry::Registry;
use strom_locks::Mutex;
use strom_tasks::Clock;

pub use certificates::CertificateExpiries;
pub use process::{BuildInfo, DiskTraffic, ProcessUsage};
pub use rates::{GrowthRate, IdleShare};
pub use series::{MetricRow, MetricValue, SeriesWriter};

use self::process::ProcessCollector;

/// Collects series asynchronously, for example from other nodes.
type AsyncCollector = Arc<dyn Fn() -> BoxFuture<'static, Box<dyn Collector>> + Send + Sync>;

/// Cheap to clone. Register counters of the hot path once. Use a `Collector`, which runs at each scrape, for series
/// whose labels change, such as those of topics and groups.
#[derive(Clone)]
pub struct Metrics(Arc<Inner>);

struct Inner {
    registry: Mutex<Registry>,
    async_collectors: Mutex<Vec<AsyncCollector>>,
    certificates: CertificateExpiries,
}

impl Metrics {
    /// Creates the registry with the metrics of the process itself and `strom_build_info`.
    pub fn new(clock: &Clock, build: BuildInfo) -> Self {
        let certificates = CertificateExpiries::default();
        let mut registry = Registry::default();
        registry.register_collector(Box::new(ProcessCollector::new(clock.wall(), build)));
        registry.register_collector(Box::new(certificates.clone()));
        Metrics(Arc::new(Inner {
            registry: Mutex::new(registry),
            async_collectors: Mutex::default(),
            certificates,
        }))
    }

    /// Registers the metrics of a service.
    pub fn register(&self, with: impl FnOnce(&mut Registry)) {
        with(&mut self.0.registry.lock());
    }

    /// Registers series that have to be waited for, for example because they come from other nodes. `ask` must limit
    /// its own time.
    pub fn register_async_collector<F>(&self, ask: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Box<dyn Collector>> + Send + 'static,
    {
        self.0
            .async_collectors
            .lock()
            .push(Arc::new(move || ask().boxed()));
    }

    /// The certificates in use, for the metric with their expiry times.
    pub fn certificates(&self) -> &CertificateExpiries {
        &self.0.certificates
    }

    /// Returns all metrics as OpenMetrics text.
    pub async fn scrape(&self) -> Result<String, fmt::Error> {
        let async_collectors = self.0.async_collectors.lock().clone();
        let answers = join_all(async_collectors.iter().map(|ask| ask())).await;
        let this = self.clone();
        // Writing the series of ten thousand partitions takes tens of milliseconds. That must not block other tasks.
        let written = tokio::task::spawn_blocking(move || this.write(answers)).await;
        written.unwrap_or(Err(fmt::Error))
    }

    /// Returns all metrics except for those that have to be waited for.
    pub fn encode(&self) -> Result<String, fmt::Error> {
        self.write(Vec::new())
    }

    fn write(&self, answers: Vec<Box<dyn Collector>>) -> Result<String, fmt::Error> {
        let mut answered = Registry::default();
        for answer in answers {
            answered.register_collector(answer);
        }
        let mut text = String::new();
        encode_registry(&mut text, &self.0.registry.lock())?;
        encode_registry(&mut text, &answered)?;
        encode_eof(&mut text)?;
        Ok(text)
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Metrics")
    }
}
