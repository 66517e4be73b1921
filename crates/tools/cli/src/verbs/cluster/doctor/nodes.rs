//! Reads the admin ports of nodes for the diagnosis, and reports those that this machine cannot read.

use std::time::Duration;

use serde::Deserialize;
use strom_diagnosis::{Facts, ProcessFacts, processes, unknown_processes};
use strom_http_clients::admin::AdminReply;
use strom_operations::partition_names::named;
use strom_proto::v1::CertificateExpiry;

use super::{Findings, Verdict};
use crate::admin_port::servers::{AdminServers, NodeReply, Sample, samples, value};

/// Enough for the metrics of more than ten thousand partitions.
const METRICS_BYTES_MAX: usize = 64 << 20;
const STATUS_BYTES_MAX: usize = 64 << 10;
const UNAUTHORIZED: u16 = 401;

const SHOW_TOKEN: &str = "set --admin-token-file to a file with its strom.admin.token";
const NO_ANSWER: &str =
    "check that the node is up, and that strom.admin.listener accepts connections from this machine";
const LOOK: &str = "the log of the node has more details";

/// The response of `/status`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    process_id: String,
    not_live: Vec<String>,
    not_ready: Vec<String>,
    degraded: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct AdminReports {
    pub(super) processes: Vec<ProcessFacts>,
    pub(super) unread: Findings,
}

impl AdminReports {
    pub(super) async fn fetch(servers: &AdminServers, limit: Duration) -> Self {
        let (mut servers, mut reports) = (servers.clone(), Self::default());
        let mut statuses = servers.fetch("/status", STATUS_BYTES_MAX, limit).await;
        statuses.retain(|status| reports.usable(status).is_some());
        servers.addresses = statuses.iter().map(|status| status.address.clone()).collect();
        let metrics = servers.fetch("/metrics", METRICS_BYTES_MAX, limit).await;
        for (status, metrics) in statuses.iter().zip(&metrics) {
            if let (Ok(reply), Some(metrics)) = (&status.reply, reports.usable(metrics)) {
                reports.processes.push(process(status, reply, &metrics.body));
            }
        }
        reports
    }

    /// Returns a successful reply, and adds a result for all others.
    fn usable<'a>(&mut self, node: &'a NodeReply) -> Option<&'a AdminReply> {
        let (verdict, reason, advice) = match &node.reply {
            Ok(reply) if reply.is_success() => return Some(reply),
            Ok(reply) if reply.status == UNAUTHORIZED => (
                Verdict::Warning,
                "it requires a token (--admin-token-file)".to_owned(),
                SHOW_TOKEN,
            ),
            Ok(AdminReply { status, reason, .. }) => (
                Verdict::Failed,
                format!("its admin server replied with status {status} {reason}"),
                LOOK,
            ),
            Err(error) => (
                Verdict::Failed,
                format!("its admin server does not reply: {error}"),
                NO_ANSWER,
            ),
        };
        self.unread.add(
            verdict,
            "nodes",
            &node.address.to_string(),
            format!("not checked: {reason}"),
        );
        self.unread.advise(advice);
        None
    }
}

impl Findings {
    /// Names what the doctor cannot know without `--admin`.
    pub(super) fn unread_admin_ports(&mut self, facts: &Facts) {
        const CHECKS: &str = "clocks, memory, open files, certificates and versions";
        let left_out = match unknown_processes(facts).as_slice() {
            _ if processes(facts).is_empty() => format!("{CHECKS} of each node"),
            [] => "the versions of nodes, and controllers that run by themselves".to_owned(),
            unknown => format!(
                "{CHECKS} of {}, and of controllers that run by themselves",
                named(unknown)
            ),
        };
        let detail = format!("not checked: {left_out} (--admin)");
        self.add(Verdict::Skipped, "nodes", "admin servers", detail);
    }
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
