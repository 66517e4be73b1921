//! How a client fares according to its own metrics, and the most likely reason if it is slow.

use serde_json::{Value, json};

use super::otlp::{Item, OtlpError, read};

/// The prefix of all metric names (KIP-714).
const PREFIX: &str = "org.apache.kafka.";
/// Below this share of waiting time, the application spends most of its time between polls.
const POLL_IDLE_LOW: f64 = 0.5;
/// Throttling and latencies below this are normal.
const SLOW_MS: f64 = 100.0;
/// A fetch that finds no records waits for `fetch.max.wait.ms`, which is 500 ms by default.
const SLOW_FETCH_MS: f64 = 600.0;

/// Metrics of the last push. `None` = the client did not send it.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ClientHealth {
    group_id: Option<String>,
    is_consumer: bool,
    is_producer: bool,
    /// Records that the consumer has yet to read, in all of its partitions.
    lag: Option<f64>,
    lag_max: Option<f64>,
    /// Share of the time that the consumer spends waiting in `poll`, from 0 to 1.
    poll_idle: Option<f64>,
    fetch_ms: Option<f64>,
    /// Average latency of the producer's requests.
    request_ms: Option<f64>,
    throttled_ms: Option<f64>,
    queued_ms: Option<f64>,
    /// Since the push before.
    rebalances: Option<f64>,
    /// Records that could not be sent, since the push before.
    errors: Option<f64>,
}

impl ClientHealth {
    /// Reads the metrics from `MetricsData`.
    pub(super) fn of(metrics: &[u8]) -> Result<Self, OtlpError> {
        let mut health = ClientHealth::default();
        read(metrics, |item| match item {
            Item::Attribute("group_id", group_id) if health.group_id.is_none() => {
                health.group_id = Some(group_id.chars().take(250).collect());
            }
            Item::Attribute(..) => {}
            Item::Value(name, value) => health.record(name, value),
        })?;
        Ok(health)
    }

    fn record(&mut self, name: &str, value: f64) {
        let Some(name) = name.strip_prefix(PREFIX).filter(|_| value.is_finite()) else {
            return;
        };
        self.is_consumer |= name.starts_with("consumer.");
        self.is_producer |= name.starts_with("producer.");
        let highest = |known: &mut Option<f64>| *known = Some(known.map_or(value, |known| known.max(value)));
        let sum = |known: &mut Option<f64>| *known = Some(known.unwrap_or_default() + value);
        match name {
            // One value for each partition.
            "consumer.fetch.manager.records.lag" => sum(&mut self.lag),
            "consumer.fetch.manager.records.lag.max" => highest(&mut self.lag_max),
            "consumer.poll.idle.ratio.avg" => highest(&mut self.poll_idle),
            "consumer.fetch.manager.fetch.latency.avg" => highest(&mut self.fetch_ms),
            "producer.request.latency.avg" | "producer.node.request.latency.avg" => {
                highest(&mut self.request_ms);
            }
            "consumer.fetch.manager.fetch.throttle.time.avg" | "producer.produce.throttle.time.avg" => {
                highest(&mut self.throttled_ms);
            }
            "producer.record.queue.time.avg" => highest(&mut self.queued_ms),
            "consumer.coordinator.rebalance.total" => sum(&mut self.rebalances),
            "producer.record.error.total" => sum(&mut self.errors),
            _ => {}
        }
    }

    /// The lag in all partitions, or at least that of the worst one.
    fn lag(&self) -> Option<f64> {
        self.lag.or(self.lag_max)
    }

    /// What most likely limits the client, in words.
    fn explanation(&self) -> String {
        let above = |value: Option<f64>, limit: f64| value.filter(|value| *value > limit);
        if let Some(errors) = above(self.errors, 0.0) {
            return format!("{errors:.0} records could not be sent");
        }
        if let Some(throttled) = above(self.throttled_ms, SLOW_MS) {
            return format!("throttled by a quota, {throttled:.0} ms per request");
        }
        match (self.is_consumer, self.is_producer) {
            (true, _) => self.explain_consumer(),
            (false, true) => self.explain_producer(),
            (false, false) => "the subscriptions request no metrics that explain its speed".to_owned(),
        }
    }

    fn explain_consumer(&self) -> String {
        if self.rebalances.is_some_and(|count| count >= 1.0) {
            return "its group is rebalancing".to_owned();
        }
        if self.lag() == Some(0.0) {
            return "waiting for new records".to_owned();
        }
        match (self.poll_idle, self.fetch_ms) {
            (Some(idle), _) if idle < POLL_IDLE_LOW => {
                let busy = (1.0 - idle) * 100.0;
                format!("slow processing: the application is busy between polls for {busy:.0}% of the time")
            }
            (_, Some(fetch)) if fetch > SLOW_FETCH_MS => {
                format!("slow network or broker: a fetch takes {fetch:.0} ms")
            }
            (Some(_), _) if self.lag().is_none() => "waiting for records most of the time".to_owned(),
            (Some(_), _) => "catching up: it waits for fetches most of the time".to_owned(),
            (None, _) => "no metric explains its speed".to_owned(),
        }
    }

    fn explain_producer(&self) -> String {
        match (self.request_ms, self.queued_ms) {
            (Some(request), _) if request > SLOW_MS => {
                format!("slow network or broker: a request takes {request:.0} ms")
            }
            (_, Some(queued)) if queued > SLOW_MS => {
                format!("records wait in its buffer for {queued:.0} ms")
            }
            (None, None) => "no metric explains its speed".to_owned(),
            _ => "sending without delay".to_owned(),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "group_id": self.group_id,
            "lag": self.lag(),
            "errors": self.errors,
            "throttled_ms": self.throttled_ms,
            "poll_idle_ratio": self.poll_idle,
            "fetch_ms": self.fetch_ms,
            "request_ms": self.request_ms,
            "rebalances": self.rebalances,
            "explanation": self.explanation(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explained(metrics: &[(&str, f64)]) -> String {
        let mut health = ClientHealth::default();
        for (name, value) in metrics {
            health.record(&format!("{PREFIX}{name}"), *value);
        }
        health.explanation()
    }

    const IDLE: (&str, f64) = ("consumer.poll.idle.ratio.avg", 0.95);
    const BUSY: (&str, f64) = ("consumer.poll.idle.ratio.avg", 0.1);
    const LAG: (&str, f64) = ("consumer.fetch.manager.records.lag", 40.0);
    const NO_LAG: (&str, f64) = ("consumer.fetch.manager.records.lag", 0.0);

    #[test]
    fn slow_consumers_are_explained() {
        let throttled = ("consumer.fetch.manager.fetch.throttle.time.avg", 250.0);
        let fetch = ("consumer.fetch.manager.fetch.latency.avg", 900.0);
        let rebalance = ("consumer.coordinator.rebalance.total", 1.0);
        for (metrics, wanted) in [
            (&[IDLE, NO_LAG][..], "waiting for new records"),
            (&[IDLE], "waiting for records most of the time"),
            (
                &[BUSY, LAG],
                "slow processing: the application is busy between polls for 90% of the time",
            ),
            (
                &[IDLE, LAG, throttled],
                "throttled by a quota, 250 ms per request",
            ),
            (
                &[IDLE, LAG, fetch],
                "slow network or broker: a fetch takes 900 ms",
            ),
            (&[BUSY, LAG, rebalance], "its group is rebalancing"),
            (&[IDLE, LAG], "catching up: it waits for fetches most of the time"),
            (&[LAG], "no metric explains its speed"),
        ] {
            assert_eq!(explained(metrics), wanted);
        }
    }

    #[test]
    fn slow_producers_are_explained() {
        for (metrics, wanted) in [
            (
                &[("producer.record.error.total", 3.0)][..],
                "3 records could not be sent",
            ),
            (
                &[("producer.request.latency.avg", 400.0)],
                "slow network or broker: a request takes 400 ms",
            ),
            (
                &[
                    ("producer.request.latency.avg", 4.0),
                    ("producer.record.queue.time.avg", 900.0),
                ],
                "records wait in its buffer for 900 ms",
            ),
            (&[("producer.request.latency.avg", 4.0)], "sending without delay"),
            (&[], "the subscriptions request no metrics that explain its speed"),
        ] {
            assert_eq!(explained(metrics), wanted);
        }
    }

    /// Pushes that clients with default settings have sent, compressed with zstd.
    #[test]
    fn metrics_of_real_clients_are_read() {
        let read = |push: &[u8]| {
            let metrics = strom_records::decompress(strom_records::Codec::Zstd, push, 1 << 20).unwrap();
            ClientHealth::of(&metrics).unwrap()
        };
        let java = read(include_bytes!(
            "../../tests/data/client-metrics/java-consumer.zst"
        ));
        let wanted = ClientHealth {
            group_id: Some("capg".to_owned()),
            is_consumer: true,
            lag: Some(0.0),
            lag_max: Some(0.0),
            poll_idle: Some(0.771_714_501_510_574),
            fetch_ms: Some(430.7),
            throttled_ms: Some(0.0),
            rebalances: Some(0.0),
            ..Default::default()
        };
        assert_eq!(java, wanted);
        assert_eq!(java.explanation(), "waiting for new records");
        let java = read(include_bytes!(
            "../../tests/data/client-metrics/java-producer.zst"
        ));
        assert_eq!((java.request_ms, java.errors), (Some(16.0), Some(0.0)));
        assert_eq!(java.explanation(), "records wait in its buffer for 1013 ms");
        let librdkafka = read(include_bytes!(
            "../../tests/data/client-metrics/librdkafka-consumer.zst"
        ));
        assert_eq!(
            (librdkafka.group_id.as_deref(), librdkafka.lag()),
            (Some("rg"), None)
        );
        assert!(librdkafka.explanation().starts_with("slow processing"));
        let librdkafka = read(include_bytes!(
            "../../tests/data/client-metrics/librdkafka-producer.zst"
        ));
        assert_eq!(librdkafka.explanation(), "sending without delay");
    }

    #[test]
    fn lags_of_partitions_are_added() {
        let mut health = ClientHealth::default();
        for (name, value) in [
            ("org.apache.kafka.consumer.fetch.manager.records.lag", 40.0),
            ("org.apache.kafka.consumer.fetch.manager.records.lag", 2.0),
            ("org.apache.kafka.consumer.fetch.manager.records.lag.max", 99.0),
            ("org.apache.kafka.consumer.fetch.manager.records.lag", f64::NAN),
            ("other", 7.0),
        ] {
            health.record(name, value);
        }
        assert_eq!(health.lag(), Some(42.0));
    }
}
