//! The balancer's metrics. Only the active controller has them, and only while the balancer is on.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use strom_telemetry::SeriesWriter;

use super::BalancerHandle;

pub(super) fn register(registry: &strom_telemetry::Metrics, balancer: BalancerHandle) {
    registry.register(|registry| registry.register_collector(Box::new(BalancerMetrics(balancer))));
}

struct BalancerMetrics(BalancerHandle);

impl fmt::Debug for BalancerMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BalancerMetrics")
    }
}

impl Collector for BalancerMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(status) = self.0.status().filter(|status| status.mode != "off") else {
            return Ok(());
        };
        let mut out = SeriesWriter::new(encoder);
        let moves = [
            ("running", status.moves_running),
            ("waiting", status.moves_waiting),
        ];
        out.gauges(
            "strom_balancer_moves",
            "Reassignments that are in progress, including manual ones, or that the balancer has yet to start",
            moves.map(|(state, count)| ([("state", state)], count)),
        )?;
        out.gauge(
            "strom_balancer_remaining_bytes",
            "Bytes that these reassignments have yet to copy",
            status.bytes_left,
        )?;
        let obstacles = status.obstacles.into_iter().map(|obstacle| {
            let broker = obstacle.broker_id.map(|id| id.to_string()).unwrap_or_default();
            ([("reason", obstacle.reason), ("broker", broker)], 1)
        });
        out.gauges(
            "strom_balancer_obstacle",
            "1 for each reason why the balancer waits, with the broker that it concerns",
            obstacles,
        )
    }
}
