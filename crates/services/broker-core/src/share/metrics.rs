//! Metrics of share groups, with Kafka's names where it has them.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use strom_share_partitions::AcknowledgeRequest;

/// The names of Kafka's acknowledge types in metrics. Gaps and renewals do not count.
const COUNTED_TYPES: [(i8, &str); 3] = [(1, "accept"), (2, "release"), (3, "reject")];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AcknowledgeType {
    ack_type: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    consumergroup: String,
}

/// Cheap to clone. The totals are gauges, since counters would get another name than in Kafka.
#[derive(Clone)]
pub struct ShareMetrics {
    pub(super) sessions: Gauge,
    acknowledgements: Gauge,
    acknowledged_records: Family<AcknowledgeType, Gauge>,
    dead_letters_blocked: Family<GroupLabel, Gauge>,
    dead_letters_lost: Counter,
    dead_letters_too_large: Counter,
    delivery_limit_reached: Counter,
    reordered_deliveries: Counter,
    load_seconds: Histogram,
}

impl Default for ShareMetrics {
    fn default() -> Self {
        ShareMetrics {
            sessions: Gauge::default(),
            acknowledgements: Gauge::default(),
            acknowledged_records: Family::default(),
            dead_letters_blocked: Family::default(),
            dead_letters_lost: Counter::default(),
            dead_letters_too_large: Counter::default(),
            delivery_limit_reached: Counter::default(),
            reordered_deliveries: Counter::default(),
            load_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
        }
    }
}

impl ShareMetrics {
    /// The group coordinators have the same counter of lost dead letters.
    pub fn new(dead_letters_lost: Counter) -> Self {
        ShareMetrics {
            dead_letters_lost,
            ..ShareMetrics::default()
        }
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "kafka_server_sharesessioncache_sharesessionscount",
            "Open share sessions on this broker",
            self.sessions.clone(),
        );
        registry.register(
            "kafka_server_share_group_metrics_share_acknowledgement_count",
            "Partitions that consumers of share groups have acknowledged records of, counted once for each request",
            self.acknowledgements.clone(),
        );
        registry.register(
            "kafka_server_share_group_metrics_record_acknowledgement_count",
            "Acknowledgements of share groups, by type. One for several consecutive records can count once",
            self.acknowledged_records.clone(),
        );
        registry.register(
            "strom_share_dead_letters_blocked",
            "Records that wait because a share group cannot write to its dead-letter topic",
            self.dead_letters_blocked.clone(),
        );
        registry.register(
            "strom_share_dead_letters_lost",
            "Records that share groups have dropped while they waited for the dead-letter topic",
            self.dead_letters_lost.clone(),
        );
        registry.register(
            "strom_share_delivery_limit_reached",
            "Records that share groups have given up after share.delivery.count.limit deliveries",
            self.delivery_limit_reached.clone(),
        );
        registry.register(
            "strom_share_dead_letters_too_large",
            "Dead letters without a copy, because the record exceeds max.message.bytes of the dead-letter topic",
            self.dead_letters_too_large.clone(),
        );
        registry.register(
            "strom_share_reordered_deliveries",
            "Records that share groups with key order have delivered after a later record with the same key",
            self.reordered_deliveries.clone(),
        );
        registry.register(
            "strom_share_partition_load_seconds",
            "Time until a share partition was loaded from its group's coordinator, after the first fetch or a change of leader",
            self.load_seconds.clone(),
        );
        for (_, ack_type) in COUNTED_TYPES {
            // So that the series exist from the start.
            drop(
                self.acknowledged_records
                    .get_or_create(&AcknowledgeType { ack_type }),
            );
        }
    }

    pub(super) fn loaded(&self, took: Duration) {
        self.load_seconds.observe(took.as_secs_f64());
    }

    /// A group has a series only while records are blocked.
    pub(super) fn dead_letters_blocked(&self, group_id: &str, records: usize) {
        let label = GroupLabel {
            consumergroup: group_id.to_owned(),
        };
        if records == 0 {
            self.dead_letters_blocked.remove(&label);
        } else {
            let records = i64::try_from(records).unwrap_or(i64::MAX);
            self.dead_letters_blocked.get_or_create(&label).set(records);
        }
    }

    pub(super) fn dead_letters_lost(&self, count: usize) {
        self.dead_letters_lost.inc_by(u64::try_from(count).unwrap_or(0));
    }

    pub(super) fn delivery_limit_reached(&self, records: u64) {
        self.delivery_limit_reached.inc_by(records);
    }

    pub(super) fn dead_letters_too_large(&self, count: usize) {
        self.dead_letters_too_large
            .inc_by(u64::try_from(count).unwrap_or(0));
    }

    pub(super) fn reordered(&self, deliveries: u64) {
        self.reordered_deliveries.inc_by(deliveries);
    }

    /// As in Kafka, a type that applies to several records counts once.
    pub(super) fn acknowledged(&self, request: &AcknowledgeRequest) {
        self.acknowledgements.inc();
        let types = request.batches.iter().flat_map(|batch| &batch.acknowledge_types);
        let mut counts = [0_i64; COUNTED_TYPES.len()];
        for id in types {
            for ((counted, _), count) in COUNTED_TYPES.iter().zip(&mut counts) {
                *count += i64::from(counted == id);
            }
        }
        for ((_, ack_type), count) in COUNTED_TYPES.into_iter().zip(counts) {
            if count > 0 {
                let label = AcknowledgeType { ack_type };
                self.acknowledged_records.get_or_create(&label).inc_by(count);
            }
        }
    }
}
