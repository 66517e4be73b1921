//! Exposes the gateway's metrics under Kafka's names, as Strimzi's dashboards spell them.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_telemetry::SeriesWriter;

use super::Inner;
use crate::net::ConnectionCounts;

pub(super) struct KafkaMetrics(pub(super) Arc<Inner>);

impl fmt::Debug for KafkaMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KafkaMetrics")
    }
}

impl Collector for KafkaMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let gateway = &self.0;
        let mut out = SeriesWriter::new(encoder);
        out.counters(
            "kafka_network_requestmetrics_requests",
            "Requests answered, by API",
            None,
            gateway.versions.counts_by_api(),
        )?;
        out.counters(
            "kafka_network_requestmetrics_errors",
            "Error codes returned, by API, including NONE",
            None,
            gateway.errors.counts(),
        )?;
        out.counters(
            "kafka_network_requestmetrics_deprecatedrequests",
            "Requests in versions that Kafka 4 removed, by API, version and client software",
            None,
            gateway.deprecated.counts(),
        )?;
        out.gauge(
            "kafka_server_socket_server_metrics_connection_count",
            "Open client connections",
            gateway.connections.get().map_or(0, ConnectionCounts::open),
        )?;
        let accepted = gateway.connections.get().map_or(0, ConnectionCounts::accepted);
        out.gauge(
            "kafka_server_socket_server_metrics_connection_creation_rate",
            "New client connections per second",
            gateway.new_connections.at(gateway.clock.mono(), accepted as f64),
        )?;
        out.gauge(
            "kafka_server_fetchsessioncache_numincrementalfetchsessions",
            "Fetch sessions of clients",
            gateway.sessions.get().map_or(0, |sessions| sessions.len()),
        )?;
        let Some(idle) = &gateway.idle else {
            return Ok(());
        };
        out.gauge(
            "kafka_network_socketserver_networkprocessoravgidle_percent",
            "Share of time in which the gateway's threads are idle, from 0 to 1",
            idle.get(),
        )
    }
}
