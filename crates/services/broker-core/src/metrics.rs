//! The broker's counters. Those that Kafka has, too, are exposed under Kafka's names by `exposition`. The others are
//! registered here.

mod traffic;

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use strom_log::CompactionStats;
use strom_types::{BrokerId, ErrorCode};

pub use traffic::Traffic;
use traffic::TrafficByTopic;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Code {
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Leader {
    leader: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Operation {
    operation: &'static str,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Metrics {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    kafka: KafkaCounters,
    traffic: TrafficByTopic,
    refused: Family<Code, Counter>,
    alarms: Counter,
    dropped_records: Counter,
    lease_gaps: Counter,
    flush_rounds: Counter,
    sync_seconds: SyncSeconds,
    syncs: Counter,
    sync_micros: Counter,
    isr_changes: Counter,
    replica_lag: Family<Leader, Gauge>,
    cross_rack_sent_bytes: Counter,
    scrubbed_bytes: Counter,
    scrub_damage: Counter,
    compaction_bytes: Family<Operation, Counter>,
    hold_seconds: HoldSeconds,
    backup_damage: Counter,
}

/// Counters that Kafka has, too.
#[derive(Default)]
pub struct KafkaCounters {
    pub isr_shrinks: Counter,
    pub isr_expands: Counter,
    pub replication_bytes_in: Counter,
    pub replication_bytes_out: Counter,
    pub reassigning_partitions: Gauge,
    pub reassignment_bytes_in: Counter,
    pub reassignment_bytes_out: Counter,
    pub dirtiest_log_percent: Gauge,
    pub uncleanable_logs: Gauge,
}

struct SyncSeconds(Histogram);

impl Default for SyncSeconds {
    fn default() -> Self {
        SyncSeconds(Histogram::new(exponential_buckets(0.000_25, 2.0, 16)))
    }
}

struct HoldSeconds(Histogram);

impl Default for HoldSeconds {
    fn default() -> Self {
        HoldSeconds(Histogram::new(exponential_buckets(0.000_5, 2.0, 9)))
    }
}

impl Metrics {
    pub fn new(registry: &strom_telemetry::Metrics) -> Self {
        let metrics = Metrics::default();
        registry.register(|registry| metrics.inner.register(registry));
        // So that the series exist from the start.
        metrics.compacted(&CompactionStats::default());
        metrics
    }

    pub fn kafka(&self) -> &KafkaCounters {
        &self.inner.kafka
    }

    /// The traffic of all topics together.
    pub fn traffic(&self) -> &Traffic {
        self.inner.traffic.all()
    }

    /// The traffic of one topic. The counters live as long as a caller holds them.
    pub(crate) fn traffic_of(&self, topic: &Arc<str>) -> Arc<Traffic> {
        self.inner.traffic.of(topic)
    }

    pub(crate) fn produce_refused(&self, code: ErrorCode) {
        self.inner
            .refused
            .get_or_create(&Code { code: code.name() })
            .inc();
    }

    pub fn alarm(&self) {
        self.inner.alarms.inc();
    }

    pub(crate) fn dropped_committed(&self, records: u64) {
        self.inner.dropped_records.inc_by(records);
    }

    pub(crate) fn lease_gap(&self) {
        self.inner.lease_gaps.inc();
    }

    pub(crate) fn flush_round(&self) {
        self.inner.flush_rounds.inc();
    }

    /// Records how long the disk took for a group commit.
    pub(crate) fn synced(&self, took: Duration) {
        self.inner.sync_seconds.0.observe(took.as_secs_f64());
        self.inner.syncs.inc();
        self.inner
            .sync_micros
            .inc_by(took.as_micros().try_into().unwrap_or(0));
    }

    /// The number of group commits since the start, and their time.
    pub fn sync_totals(&self) -> (u64, Duration) {
        (
            self.inner.syncs.get(),
            Duration::from_micros(self.inner.sync_micros.get()),
        )
    }

    /// Records how long high watermarks stood still for a restore point.
    pub fn held(&self, took: Duration) {
        self.inner.hold_seconds.0.observe(took.as_secs_f64());
    }

    /// Counts a check of the backup that has found missing or damaged objects.
    pub fn backup_damaged(&self) {
        self.inner.backup_damage.inc();
    }

    /// Counts a request for ISR changes.
    pub fn isr_change(&self) {
        self.inner.isr_changes.inc();
    }

    /// Counts an ISR change that the controllers granted to a leader on this broker.
    pub fn isr_changed(&self, before: usize, now: usize) {
        let kafka = &self.inner.kafka;
        if now < before {
            kafka.isr_shrinks.inc();
        } else if now > before {
            kafka.isr_expands.inc();
        }
    }

    pub(crate) fn replicated_in(&self, bytes: usize) {
        count(&self.inner.kafka.replication_bytes_in, bytes);
    }

    pub(crate) fn replicated_out(&self, bytes: usize) {
        count(&self.inner.kafka.replication_bytes_out, bytes);
    }

    pub(crate) fn replicated_to_other_rack(&self, bytes: usize) {
        count(&self.inner.cross_rack_sent_bytes, bytes);
    }

    /// All bytes of records that were replicated to other racks.
    pub fn cross_rack_total(&self) -> u64 {
        self.inner.cross_rack_sent_bytes.get()
    }

    pub(crate) fn reassigning_partitions(&self, count: usize) {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        self.inner.kafka.reassigning_partitions.set(count);
    }

    pub(crate) fn reassigned_in(&self, bytes: usize) {
        count(&self.inner.kafka.reassignment_bytes_in, bytes);
    }

    pub(crate) fn reassigned_out(&self, bytes: usize) {
        count(&self.inner.kafka.reassignment_bytes_out, bytes);
    }

    pub fn scrubbed(&self, bytes: u64) {
        self.inner.scrubbed_bytes.inc_by(bytes);
    }

    pub(crate) fn damaged_segment(&self) {
        self.inner.scrub_damage.inc();
    }

    /// `ratio` is that of the log with most to compact.
    pub fn dirtiest_log(&self, ratio: f64) {
        self.inner
            .kafka
            .dirtiest_log_percent
            .set((ratio * 100.0).round() as i64);
    }

    pub fn uncleanable_logs(&self, count: usize) {
        self.inner
            .kafka
            .uncleanable_logs
            .set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub fn compacted(&self, stats: &CompactionStats) {
        for (operation, bytes) in [
            ("read", stats.bytes_read),
            ("write", stats.bytes_written),
            ("free", stats.bytes_freed),
        ] {
            let compaction = &self.inner.compaction_bytes;
            compaction.get_or_create(&Operation { operation }).inc_by(bytes);
        }
    }

    pub(crate) fn replica_lag(&self, leader: BrokerId, records: i64) {
        let leader = Leader { leader: leader.get() };
        self.inner.replica_lag.get_or_create(&leader).set(records);
    }
}

impl Inner {
    fn register(&self, registry: &mut Registry) {
        registry.register(
            "strom_broker_produce_refused",
            "Batches rejected before anything was written, by Kafka error",
            self.refused.clone(),
        );
        registry.register(
            "strom_broker_replica_alarms",
            "Replica faults that need an operator",
            self.alarms.clone(),
        );
        registry.register(
            "strom_broker_unclean_dropped_records",
            "Committed records that replicas have truncated after unclean leader elections",
            self.dropped_records.clone(),
        );
        registry.register(
            "strom_broker_lease_gaps",
            "Times that requests had to wait for the renewal of the lease",
            self.lease_gaps.clone(),
        );
        registry.register(
            "strom_broker_flush_rounds",
            "Group commits, each of which makes everything durable that was written since the last one",
            self.flush_rounds.clone(),
        );
        registry.register(
            "strom_broker_fsync_seconds",
            "Time that the disk takes to make a group commit durable",
            self.sync_seconds.0.clone(),
        );
        registry.register(
            "strom_broker_isr_changes",
            "Requests to the controller to change in-sync replicas",
            self.isr_changes.clone(),
        );
        registry.register(
            "strom_broker_replica_lag_records_max",
            "Largest number of committed records that a follower on this broker lacks, by leader",
            self.replica_lag.clone(),
        );
        registry.register(
            "strom_broker_cross_rack_sent_bytes",
            "Bytes of records sent to followers in other racks",
            self.cross_rack_sent_bytes.clone(),
        );
        self.register_background_work(registry);
    }

    fn register_background_work(&self, registry: &mut Registry) {
        registry.register(
            "strom_broker_scrubbed_bytes",
            "Bytes of complete segments that the scrub has read and found intact",
            self.scrubbed_bytes.clone(),
        );
        registry.register(
            "strom_broker_scrub_damage",
            "Damaged segments that the scrub, the cleaner or a read has found",
            self.scrub_damage.clone(),
        );
        registry.register(
            "strom_broker_compaction_bytes",
            "Bytes that compaction has read, written and freed",
            self.compaction_bytes.clone(),
        );
        registry.register(
            "strom_broker_restore_point_hold_seconds",
            "Time for which acknowledgements waited because of a restore point",
            self.hold_seconds.0.clone(),
        );
        registry.register(
            "strom_broker_backup_failed_verifications",
            "Checks of restore points that have found missing or damaged objects",
            self.backup_damage.clone(),
        );
    }
}

fn count(counter: &Counter, bytes: usize) {
    counter.inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
}
