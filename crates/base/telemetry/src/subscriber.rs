//! Sets up logging and the export of traces. The tracing subscriber is the only global state of a process.
//!
//! A wrong setting here never stops the process. It causes a warning, and the rest is used.

mod log_filter;
mod moved_modules;

use std::io::IsTerminal;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider;
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use strom_settings::Settings;
use thiserror::Error;
use tracing_subscriber::filter::{FilterExt, filter_fn};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

pub use log_filter::LogFilter;

use crate::collector::{Collector, Signal};
use crate::metrics_exporter::MetricsExporter;
use crate::past_traces::{PastTraces, RootSampler};
use crate::trace_context::SPANS;

/// The target of audit log events. They are always written, as one line of JSON each, whatever the filter and format of
/// the log.
pub const AUDIT: &str = "strom::audit";

/// How long sending the last traces may delay the end of the process.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The log filter if none is configured.
pub const DEFAULT_FILTER: &str = "info";
const TRACER: &str = "strom";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogFormat {
    Pretty,
    Json,
}

/// The configuration of logs and traces.
#[derive(Clone, PartialEq, Debug)]
pub struct TelemetryConfig {
    pub format: LogFormat,
    /// The log filter, in the syntax of `RUST_LOG`.
    pub filter: String,
    /// `None` disables traces.
    pub collector: Option<Collector>,
    /// Receives the metrics that clients push. `None` = they are not forwarded.
    pub metrics_collector: Option<Collector>,
    /// The fraction of the traces starting in this process that are recorded, from 0 to 1.
    pub sample_ratio: f64,
    /// The attribute `service.name`: `strom-broker`, `strom-gateway` and so on, or the name in the environment.
    pub service: String,
    pub node_id: Option<i32>,
}

#[derive(Debug, Error)]
#[error("logging is already set up")]
pub struct AlreadySet;

impl TelemetryConfig {
    /// Uses the settings and the variables in `env`. `RUST_LOG` overrides its key, `OTEL_EXPORTER_OTLP_ENDPOINT`
    /// applies if its key is not set, and `OTEL_SERVICE_NAME` overrides `service`.
    pub fn from_settings(settings: &Settings, env: &[(String, String)], service: &str) -> Self {
        let variable = |name: &str| {
            env.iter()
                .find(|(known, value)| known == name && !value.is_empty())
                .map(|(_, value)| value.clone())
        };
        let format = match settings.text("strom.log.format").as_deref() {
            Some("json") => LogFormat::Json,
            Some("pretty") => LogFormat::Pretty,
            _ if std::io::stderr().is_terminal() => LogFormat::Pretty,
            _ => LogFormat::Json,
        };
        let service_attribute = || {
            let attributes = variable("OTEL_RESOURCE_ATTRIBUTES")?;
            let mut attributes = attributes.split(',').map(str::trim);
            attributes
                .find_map(|attribute| attribute.strip_prefix("service.name="))
                .map(str::to_owned)
        };
        let service_name = variable("OTEL_SERVICE_NAME").or_else(service_attribute);
        TelemetryConfig {
            format,
            filter: variable("RUST_LOG")
                .or_else(|| settings.text("strom.log.level"))
                .unwrap_or_else(|| DEFAULT_FILTER.to_owned()),
            collector: Collector::new(Signal::Traces, settings, variable),
            metrics_collector: Collector::new(Signal::Metrics, settings, variable),
            sample_ratio: settings.double("strom.otlp.sample.ratio"),
            service: service_name.unwrap_or_else(|| service.to_owned()),
            node_id: settings.node_id(),
        }
    }
}

/// Keeps the trace export running. Sends the remaining traces when it is dropped.
#[derive(Debug)]
#[must_use = "traces stop when the guard is dropped"]
pub struct TelemetryGuard {
    traces: Option<SdkTracerProvider>,
    metrics: MetricsExporter,
    log_filter: LogFilter,
}

impl TelemetryGuard {
    pub fn log_filter(&self) -> LogFilter {
        self.log_filter.clone()
    }

    /// Returns a sender for traces that are created after the fact.
    pub fn past_traces(&self) -> PastTraces {
        let tracer = self.traces.as_ref().map(|provider| provider.tracer(TRACER));
        tracer.map(PastTraces::new).unwrap_or_default()
    }

    /// Returns a sender for metrics that clients have pushed.
    pub fn metrics_exporter(&self) -> MetricsExporter {
        self.metrics.clone()
    }
}

impl Drop for TelemetryGuard {
    fn drop(&mut self) {
        if let Some(provider) = self.traces.take()
            && let Err(error) = provider.shutdown_with_timeout(FLUSH_TIMEOUT)
        {
            tracing::warn!(%error, "cannot send the last traces");
        }
    }
}

/// Starts logging to standard error, and sending traces if a collector is configured. With a collector, this must be
/// called within a tokio runtime.
pub fn init(config: &TelemetryConfig) -> Result<TelemetryGuard, AlreadySet> {
    let mut problems = Vec::new();
    let (layers, guard) = build(config, &mut problems);
    tracing_subscriber::registry()
        .with(layers)
        .try_init()
        .map_err(|_| AlreadySet)?;
    for problem in problems {
        tracing::warn!("{problem}");
    }
    Ok(guard)
}

type Layers = Vec<Box<dyn Layer<Registry> + Send + Sync>>;

fn build(config: &TelemetryConfig, problems: &mut Vec<String>) -> (Layers, TelemetryGuard) {
    let (filter, log_filter) = LogFilter::new(&config.filter).unwrap_or_else(|error| {
        problems.push(format!(
            "the log filter {:?} is invalid, using {DEFAULT_FILTER} instead: {error}",
            config.filter
        ));
        LogFilter::new(DEFAULT_FILTER).expect("the default filter is valid")
    });
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let log: Box<dyn Layer<Registry> + Send + Sync> = match config.format {
        LogFormat::Pretty => log
            .with_ansi(std::io::stderr().is_terminal())
            .with_filter(filter.and(filter_fn(|metadata| metadata.target() != AUDIT)))
            .boxed(),
        LogFormat::Json => log
            .json()
            .flatten_event(true)
            .with_span_list(false)
            .with_filter(filter.and(filter_fn(|metadata| metadata.target() != AUDIT)))
            .boxed(),
    };
    let audit = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .json()
        .flatten_event(true)
        .with_current_span(false)
        .with_span_list(false)
        .with_filter(filter_fn(|metadata| metadata.target() == AUDIT));
    let mut layers = vec![log, audit.boxed()];
    let provider = config.collector.as_ref().and_then(|collector| {
        problems.extend(collector.warnings());
        let exporter = collector.exporter();
        let exporter = exporter.inspect_err(|error| problems.push(format!("no traces are sent: {error}")));
        Some(tracer_provider(config, exporter.ok()?))
    });
    if let Some(provider) = &provider {
        let traces = tracing_opentelemetry::layer()
            .with_tracer(provider.tracer(TRACER))
            // The exporter's own requests must not create spans, which would cause further requests.
            .with_filter(EnvFilter::new(format!(
                "info,{SPANS}=trace,h2=off,hyper=off,tonic=off,tower=off"
            )));
        layers.push(traces.boxed());
    }
    let metrics = config.metrics_collector.as_ref().and_then(|collector| {
        if config.collector.as_ref() != Some(collector) {
            problems.extend(collector.warnings());
        }
        let exporter = collector.metrics_exporter();
        let exporter =
            exporter.inspect_err(|error| problems.push(format!("no client metrics are forwarded: {error}")));
        exporter.ok()
    });
    let guard = TelemetryGuard {
        traces: provider,
        metrics: metrics.unwrap_or_default(),
        log_filter,
    };
    (layers, guard)
}

fn tracer_provider(config: &TelemetryConfig, exporter: SpanExporter) -> SdkTracerProvider {
    let node = config
        .node_id
        .map(|id| KeyValue::new("service.instance.id", id.to_string()));
    let resource = Resource::builder()
        .with_service_name(config.service.clone())
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attributes(node)
        .build();
    let root = RootSampler(config.sample_ratio);
    SdkTracerProvider::builder()
        .with_batch_exporter(exporter)
        .with_sampler(Sampler::ParentBased(Box::new(root)))
        .with_resource(resource)
        .build()
}
