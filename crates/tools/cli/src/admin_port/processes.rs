//! Reads what the admin ports of nodes show about their processes, for the diagnosis.

use std::time::Duration;

use serde::Deserialize;
use strom_diagnosis::ProcessFacts;
use strom_http_clients::admin::AdminReply;
use strom_proto::v1::CertificateExpiry;

use super::servers::{AdminServers, NodeReply, Sample, samples, value};

/// Enough for the metrics of more than ten thousand partitions.
const METRICS_BYTES_MAX: usize = 64 << 20;
const STATUS_BYTES_MAX: usize = 64 << 10;

/// The response of `/status`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    process_id: String,
    not_live: Vec<String>,
    not_ready: Vec<String>,
    degraded: Vec<String>,
}

#[derive(Default)]
pub(crate) struct AdminReports {
    /// Includes those that have returned their status, but no metrics.
    pub(crate) processes: Vec<ProcessFacts>,
    /// One for each server that could not be read.
    pub(crate) failures: Vec<NodeReply>,
}

impl AdminReports {
    pub(crate) async fn fetch(servers: &AdminServers, limit: Duration) -> Self {
        let (mut servers, mut reports) = (servers.clone(), Self::default());
        let mut statuses = servers.fetch("/status", STATUS_BYTES_MAX, limit).await;
        reports
            .failures
            .extend(statuses.extract_if(.., |status| successful(status).is_none()));
        servers.addresses = statuses.iter().map(|status| status.address.clone()).collect();
        let metrics = servers.fetch("/metrics", METRICS_BYTES_MAX, limit).await;
        for (status, metrics) in statuses.iter().zip(metrics) {
            // The status alone can explain an outage.
            let text = successful(&metrics).map(|reply| reply.body.as_str());
            let facts = successful(status).map(|reply| process(status, reply, text.unwrap_or_default()));
            reports.processes.extend(facts);
            if text.is_none() {
                reports.failures.push(metrics);
            }
        }
        reports
    }
}

fn successful(node: &NodeReply) -> Option<&AdminReply> {
    node.reply.as_ref().ok().filter(|reply| reply.is_success())
}

fn process(node: &NodeReply, reply: &AdminReply, metrics: &str) -> ProcessFacts {
    let status: Status = serde_json::from_str(&reply.body).unwrap_or_default();
    let count = |name| value(metrics, name).map(|value| value as u64);
    let certificate = |sample: Sample<'_>| {
        Some(CertificateExpiry {
            name: sample.label("certificate")?.to_owned(),
            expires_ms: (sample.number()? * 1000.0) as i64,
        })
    };
    // Release 0.4 has only the resident memory.
    let used = count("strom_memory_used_bytes").or_else(|| count("process_resident_memory_bytes"));
    ProcessFacts {
        address: node.address.to_string(),
        id: status.process_id,
        ahead_ms: reply
            .date_ms
            .map(|date_ms| date_ms.saturating_sub(node.received.0)),
        version: samples(metrics, "strom_build_info")
            .find_map(|info| info.label("version"))
            .map(str::to_owned),
        not_ready: [status.not_live, status.not_ready].concat(),
        degraded: status.degraded,
        files: count("process_open_fds").zip(count("process_max_fds")),
        memory: used.zip(count("strom_memory_limit_bytes")),
        partitions: count("kafka_server_replicamanager_partitioncount"),
        connections: count("kafka_server_socket_server_metrics_connection_count"),
        certificates: samples(metrics, "strom_tls_certificate_expiry_timestamp_seconds")
            .filter_map(certificate)
            .collect(),
        restore_point_age_ms: count("strom_controller_restore_point_age_seconds")
            .map(|seconds| seconds.saturating_mul(1000)),
    }
}
