//! What a process reports about itself: logs, traces, metrics and probes, and the admin HTTP server. See `OVERVIEW.md`.

mod admin;
mod collector;
mod metrics;
mod metrics_exporter;
mod past_traces;
mod probes;
mod subscriber;
pub mod trace_context;

pub use admin::{Admin, GatewayReports, Report};
pub use collector::Collector;
pub use metrics::{
    BuildInfo, CertificateExpiries, DiskTraffic, GrowthRate, IdleShare, MetricRow, MetricValue, Metrics,
    ProcessUsage, SeriesWriter,
};
pub use metrics_exporter::MetricsExporter;
pub use past_traces::{PastSpan, PastTraces};
pub use probes::{LivenessProbe, Probes};
pub use subscriber::{
    AUDIT, AlreadySet, DEFAULT_FILTER, LogFilter, LogFormat, TelemetryConfig, TelemetryGuard, init,
};
