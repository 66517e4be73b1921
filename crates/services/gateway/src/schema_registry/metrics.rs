//! The metrics of the schema registry and of schema validation.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use strom_locks::Mutex;
use strom_types::Mono;

use super::topic::SchemaTopic;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Status {
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ValidatedTopic {
    topic: String,
    action: &'static str,
}

#[derive(Default)]
pub(crate) struct SchemaMetrics {
    responses: Family<Status, Counter>,
    invalid_records: Family<ValidatedTopic, Counter>,
    /// When an invalid record of each topic was last logged.
    logged: Mutex<BTreeMap<String, Mono>>,
}

impl SchemaMetrics {
    pub(crate) fn register(&self, registry: &mut Registry, topic: Arc<SchemaTopic>) {
        registry.register(
            "strom_schema_registry_responses",
            "Responses of the schema registry, by HTTP status",
            self.responses.clone(),
        );
        registry.register(
            "strom_schema_validation_invalid_records",
            "Records that do not match their topic's schemas",
            self.invalid_records.clone(),
        );
        registry.register_collector(Box::new(RegistrySize(topic)));
    }

    pub(crate) fn count_response(&self, status: u16) {
        self.responses.get_or_create(&Status { status }).inc();
    }

    pub(crate) fn count_invalid(&self, topic: &str, rejects: bool, records: u64) {
        let labels = ValidatedTopic {
            topic: topic.to_owned(),
            action: if rejects { "reject" } else { "report" },
        };
        self.invalid_records.get_or_create(&labels).inc_by(records);
    }

    /// Whether an invalid record of the topic is logged, and not only counted.
    pub(crate) fn may_log(&self, topic: &str, now: Mono) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, at| now.since(*at) < LOG_INTERVAL);
        !logged.contains_key(topic) && logged.insert(topic.to_owned(), now).is_none()
    }
}

/// Reports nothing until the topic has been read.
struct RegistrySize(Arc<SchemaTopic>);

impl fmt::Debug for RegistrySize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistrySize")
    }
}

impl Collector for RegistrySize {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(snapshot) = self.0.snapshot() else {
            return Ok(());
        };
        let registry = &snapshot.registry;
        let gauges = [
            (
                "strom_schema_registry_versions",
                "Versions in all subjects",
                registry.version_count(),
            ),
            (
                "strom_schema_registry_bytes",
                "Size of all schemas and configs",
                registry.bytes(),
            ),
            (
                "strom_schema_registry_unreadable_records",
                "Records of the registry's topic that were skipped",
                registry.unreadable_records(),
            ),
            (
                "strom_schema_registry_conflicting_ids",
                "Ids that another registry has given to different schemas",
                registry.conflicting_ids().len(),
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)?;
        }
        Ok(())
    }
}
