//! Fetches the facts that are expensive and change slowly, and decides for how long they are kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_diagnosis::{BrokerInventory, FeatureFacts, Inventory, RegistryFacts, ReplicationSettings};
use strom_kafka_client::admin::acls::{AclSupport, name_of};
use strom_kafka_client::admin::configs::{ConfigEntry, Resource};
use strom_kafka_client::admin::schema_registry::registry_health;
use strom_kafka_client::{Client, KafkaError, TopicView};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::{ApiVersionsRequest, ApiVersionsResponse, DescribeSchemaRegistryResponse};
use strom_tasks::Clock;
use strom_types::{ErrorCode, Mono, TRANSACTION_STATE_TOPIC};

use super::connections::REQUEST_MAX;
use super::hanging_scan::hanging_transactions;
use crate::health::MIN_ISR;
use crate::partition_names::named;

/// The facts are kept for this many times as long as it took to fetch them, within these limits.
const KEPT_FACTOR: u32 = 50;
const INCOMPLETE_KEPT_FACTOR: u32 = 4;
const KEPT_MIN: Duration = Duration::from_secs(10);
const KEPT_MAX: Duration = Duration::from_secs(300);
const UNCLEAN: &str = "unclean.leader.election.enable";
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];

/// The inventory of a cluster, and what it lacks.
#[derive(Debug, Default)]
pub struct InventoryReport {
    pub facts: Arc<Inventory>,
    pub failures: Vec<FailedCheck>,
    expires: Mono,
}

#[derive(Debug)]
pub struct FailedCheck {
    /// Its name in the doctor.
    pub check: &'static str,
    pub subject: String,
    pub error: KafkaError,
}

/// Whether the user only lacks a permission.
pub fn is_refusal(error: &KafkaError) -> bool {
    use ErrorCode as E;
    matches!(
        error.code(),
        Some(
            E::ClusterAuthorizationFailed
                | E::TopicAuthorizationFailed
                | E::GroupAuthorizationFailed
                | E::TransactionalIdAuthorizationFailed
        )
    )
}

impl InventoryReport {
    pub(super) fn has_expired(&self, now: Mono) -> bool {
        now >= self.expires
    }

    /// Whether it is too old to stand in for a report that is still being fetched.
    pub(super) fn is_outdated(&self, now: Mono) -> bool {
        now >= self.expires + KEPT_MAX
    }

    pub(super) fn gaps(&self) -> impl Iterator<Item = String> {
        let errors = self.failures.iter().map(|failure| &failure.error);
        // This refusal is about an old transaction that may hang.
        let is_doubt =
            |error: &KafkaError| error.code() == Some(ErrorCode::TransactionalIdAuthorizationFailed);
        let unexpected = errors.filter(move |error| {
            (is_doubt(error) || !is_refusal(error)) && !matches!(error, KafkaError::Unsupported { .. })
        });
        unexpected.map(ToString::to_string)
    }

    pub(super) async fn fetch(
        client: &Client,
        up: &[i32],
        topics: &[TopicView],
        clock: &Clock,
        always_scans: bool,
    ) -> Self {
        let began = clock.mono();
        let mut report = InventoryReport::default();
        // A broker that does not answer has findings of its own, and would time out again.
        let brokers = join_all(
            up.iter()
                .map(|&id| async move { Some((id, broker(client, id).await.ok()?)) }),
        )
        .await;
        let brokers = BTreeMap::from_iter(brokers.into_iter().flatten());
        // Most clusters have no transactions.
        let scans = always_scans || topics.iter().any(|topic| topic.name == TRANSACTION_STATE_TOPIC);
        let scanned: &[TopicView] = if scans { topics } else { &[] };
        let (configs, transactions, acls) = tokio::join!(
            report.topic_configs(client, topics),
            hanging_transactions(client, scanned, &brokers, clock.wall().0),
            unenforced_acls(client),
        );
        // Last, because it delays other requests while the registry's topic has no leader.
        let registry = registry_health(client).await;
        report.facts = Arc::new(Inventory {
            topics: (configs.iter())
                .map(|(topic, entries)| (topic.clone(), replication_settings(entries)))
                .collect(),
            retention: (configs.iter())
                .filter_map(|(topic, entries)| Some((topic.clone(), retention(entries)?)))
                .collect(),
            brokers,
            hanging_transactions: report.or_failure("transactions", "all", transactions),
            unenforced_acls: report.or_failure("acls", "ACLs", acls),
            registry: report
                .or_failure("schemas", "schema registry", registry)
                .as_ref()
                .map(registry_facts),
        });
        report.expires = clock.mono() + report.lifetime(clock.mono().since(began), up.len());
        report
    }

    /// Timeouts make a fetch slow, so a report with errors must not be kept for as long as that of a large cluster.
    fn lifetime(&self, took: Duration, brokers_up: usize) -> Duration {
        let lacks_schemas = self.facts.registry.iter().any(|one| one.read_error.is_some());
        let kept = if lacks_schemas || self.gaps().next().is_some() || self.facts.brokers.len() < brokers_up {
            took.saturating_mul(INCOMPLETE_KEPT_FACTOR)
        } else if self.failures.is_empty() {
            took.saturating_mul(KEPT_FACTOR)
        } else {
            // Refusals fill the audit log.
            KEPT_MAX
        };
        kept.clamp(KEPT_MIN, KEPT_MAX)
    }

    fn or_failure<T: Default>(
        &mut self,
        check: &'static str,
        subject: &str,
        fetched: Result<T, KafkaError>,
    ) -> T {
        fetched.unwrap_or_else(|error| {
            let subject = subject.to_owned();
            self.failures.push(FailedCheck {
                check,
                subject,
                error,
            });
            T::default()
        })
    }

    async fn topic_configs(
        &mut self,
        client: &Client,
        topics: &[TopicView],
    ) -> BTreeMap<String, Vec<ConfigEntry>> {
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
        let keys = [[MIN_ISR, UNCLEAN], RETENTION].concat();
        let configs = client.topics_configs(&names, Some(&keys)).await;
        let (mut settings, mut hidden, mut refusal) = (BTreeMap::new(), Vec::new(), Ok(()));
        for (topic, entries) in self.or_failure("replication", "topics", configs) {
            match entries {
                Ok(entries) => drop(settings.insert(topic, entries)),
                Err(error) => {
                    hidden.push(topic);
                    refusal = refusal.and(Err(error));
                }
            }
        }
        self.or_failure("replication", &named(&hidden), refusal);
        settings
    }
}

fn value<'a>(entries: &'a [ConfigEntry], key: &str) -> Option<&'a str> {
    entries.iter().find(|entry| entry.key == key)?.value.as_deref()
}

fn replication_settings(entries: &[ConfigEntry]) -> ReplicationSettings {
    ReplicationSettings {
        min_isr: value(entries, MIN_ISR).and_then(|text| text.parse().ok()),
        allows_unclean_elections: value(entries, UNCLEAN) == Some("true"),
    }
}

fn retention(entries: &[ConfigEntry]) -> Option<String> {
    let [ms, bytes] = RETENTION.map(|key| Some(format!("{key}={}", value(entries, key)?)));
    Some(format!("{} and {}", ms?, bytes?))
}

async fn broker(client: &Client, id: i32) -> Result<BrokerInventory, KafkaError> {
    // The doctor's long timeout is not meant for a broker that hangs.
    let deadline = client.deadline().within(REQUEST_MAX);
    let build = |_| ApiVersionsRequest {
        client_software_name: "strom".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let versions: ApiVersionsResponse = client.broker(id, deadline).await?.call(deadline, build).await?;
    let features = versions.supported_features.iter().map(|feature| {
        let finalized = versions
            .finalized_features
            .iter()
            .find(|one| one.name == feature.name);
        let facts = FeatureFacts {
            supported_max: feature.max_version,
            finalized: finalized.map(|one| one.max_version_level),
        };
        (feature.name.to_string(), facts)
    });
    let features = features.collect();
    let configs = client
        .describe_configs(&Resource::broker(id))
        .await
        .unwrap_or_default();
    Ok(BrokerInventory {
        apis: versions
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect(),
        features,
        default_replication_factor: value(&configs, "default.replication.factor")
            .and_then(|text| text.parse().ok()),
        defaults: replication_settings(&configs),
        has_restore_source: value(&configs, "strom.restore.from").is_some_and(|source| !source.is_empty()),
        backup_interval_ms: value(&configs, "strom.backup.interval.ms")
            .and_then(|text| text.parse().ok())
            .unwrap_or(0),
    })
}

async fn unenforced_acls(client: &Client) -> Result<Vec<(String, String)>, KafkaError> {
    let acls = match client.describe_acls(&Default::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => return Ok(Vec::new()),
        acls => acls?,
    };
    let support = AclSupport::fetch(client).await?;
    Ok(acls
        .iter()
        .filter_map(|acl| support.refusal(acl).map(|reason| (name_of(acl), reason)))
        .collect())
}

fn registry_facts(health: &DescribeSchemaRegistryResponse) -> RegistryFacts {
    let texts = |texts: &[ByteStr]| texts.iter().map(ToString::to_string).collect();
    RegistryFacts {
        topic: health.topic.to_string(),
        read_error: health.read_error.as_deref().map(str::to_owned),
        versions: health.versions,
        has_retention: health.has_retention,
        unreadable_records: health.unreadable_records,
        unparsable_schemas: health.unparsable_schemas,
        unparsable_examples: texts(&health.unparsable_schema_examples),
        conflicting_ids: health.conflicting_ids,
        conflict_examples: texts(&health.conflicting_id_examples),
        exposes_passwords: health.security_protocol.as_deref() == Some("SASL_PLAINTEXT"),
        read_only_reason: health
            .read_only_reason
            .as_deref()
            .filter(|_| !health.is_mirror)
            .map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_that_could_not_be_read_is_asked_again_soon() {
        for (read_error, seconds) in [(None, 250), (Some("no leader"), 20)] {
            let health = DescribeSchemaRegistryResponse {
                read_error: read_error.map(ByteStr::from_static),
                ..Default::default()
            };
            let facts = Inventory {
                registry: Some(registry_facts(&health)),
                ..Inventory::default()
            };
            let report = InventoryReport {
                facts: Arc::new(facts),
                ..InventoryReport::default()
            };
            assert_eq!(report.lifetime(Duration::from_secs(5), 0).as_secs(), seconds);
        }
    }
}
