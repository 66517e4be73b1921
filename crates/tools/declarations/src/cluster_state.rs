//! The existing topics, users, ACLs and quotas of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use strom_config::{Scope, SourceConfig, registry};
use strom_kafka_client::admin::configs::ConfigEntry;
use strom_kafka_client::admin::quotas::QuotaEntity;
use strom_kafka_client::admin::replica_counts::ReplicaCounts;
use strom_kafka_client::admin::users::Credential;
use strom_kafka_client::{Client, KafkaError, TopicView};
use strom_security::acl::{AclBinding, AclFilter};
use strom_types::ErrorCode;
use uuid::Uuid;

use crate::declarations::{Declarations, Limits};

/// Names the backup that a topic was restored from. It cannot be changed.
pub(crate) const RESTORE_TOPIC: &str = "strom.restore.topic";

/// A type of resources that can be fetched and exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportedKind {
    /// Topics with their configs.
    Topics,
    /// Users with a password, without the password.
    Users,
    Acls,
    Quotas,
}

/// What a cluster has, or the part of it that was fetched.
#[derive(Debug, Default)]
pub struct ClusterState {
    pub topics: BTreeMap<String, TopicState>,
    pub credentials: BTreeSet<Credential>,
    pub acls: BTreeSet<AclBinding>,
    pub quotas: BTreeMap<QuotaEntity, Limits>,
}

/// An existing topic.
#[derive(Clone, Debug, Default)]
pub struct TopicState {
    pub id: Uuid,
    /// Whether the cluster creates the topic for itself.
    pub is_internal: bool,
    pub partitions: usize,
    /// The replication factor once the running reassignments end.
    pub replicas: usize,
    /// Set if `replicas` is an estimate, because the user may not list reassignments.
    pub possible_replicas: Option<RangeInclusive<usize>>,
    /// The configs that are set for this topic.
    pub configs: BTreeMap<String, String>,
    /// Configs of older Kafka versions that the cluster does not report, even after it has accepted them.
    pub retired_configs: BTreeSet<&'static str>,
}

impl TopicState {
    pub(crate) fn may_have_replicas(&self, count: usize) -> bool {
        count == self.replicas
            || self
                .possible_replicas
                .as_ref()
                .is_some_and(|range| range.contains(&count))
    }

    fn of(view: &TopicView, counts: &ReplicaCounts, entries: &[ConfigEntry]) -> Self {
        let own = entries
            .iter()
            .map(SourceConfig::from)
            .filter(|config| config.is_own);
        let retired = registry().all_retired().filter(|key| key.scope == Scope::Topic);
        let is_reported = |name: &str| entries.iter().any(|entry| entry.key == name);
        TopicState {
            id: view.id,
            is_internal: view.internal,
            partitions: view.partitions.len(),
            replicas: counts.factor(view),
            possible_replicas: counts.possible_factors(view),
            configs: own
                .filter_map(|config| Some((config.key.to_owned(), config.value?.to_owned())))
                .collect(),
            retired_configs: retired
                .map(|key| key.name)
                .filter(|name| !is_reported(name))
                .collect(),
        }
    }
}

impl ClusterState {
    /// Fetches only the types of resources that are declared, since not every cluster has users and ACLs.
    pub async fn fetch(client: &Client, declared: &Declarations) -> Result<Self, KafkaError> {
        let mut current = ClusterState::default();
        if !declared.topics.is_empty() {
            current.topics = topics(client, |name| declared.topics.contains_key(name)).await?;
        }
        if !declared.users.is_empty() {
            current.credentials = client.describe_users(&[]).await?.into_iter().collect();
        }
        if !declared.acls.is_empty() {
            current.acls = acls(client).await?;
        }
        if !declared.quotas.is_empty() {
            current.quotas = quotas(client).await?;
        }
        Ok(current)
    }

    /// Fetches all resources of some types.
    pub async fn fetch_all(
        client: &Client,
        wants: impl Fn(ExportedKind) -> bool,
    ) -> Result<Self, KafkaError> {
        let mut current = ClusterState::default();
        if wants(ExportedKind::Topics) {
            current.topics = topics(client, |_| true).await?;
        }
        if wants(ExportedKind::Users) {
            current.credentials = client.describe_users(&[]).await?.into_iter().collect();
        }
        if wants(ExportedKind::Acls) {
            current.acls = match acls(client).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => BTreeSet::new(),
                other => other?,
            };
        }
        if wants(ExportedKind::Quotas) {
            current.quotas = quotas(client).await?;
        }
        Ok(current)
    }

    /// Fetches all topics, and the configs of some.
    pub async fn fetch_topics(
        client: &Client,
        with_configs: impl Fn(&str) -> bool,
    ) -> Result<Self, KafkaError> {
        Ok(ClusterState {
            topics: topics(client, with_configs).await?,
            ..ClusterState::default()
        })
    }
}

async fn topics(
    client: &Client,
    with_configs: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, TopicState>, KafkaError> {
    let earlier = client.all_topics().await?;
    let counts = ReplicaCounts::fetch(client).await?;
    let mut all = client.all_topics().await?;
    ignore_new_moves(&mut all, &earlier);
    let names: Vec<String> = all
        .iter()
        .map(|topic| topic.name.clone())
        .filter(|name| with_configs(name))
        .collect();
    let mut configs = client.topics_configs(&names, None).await?;
    let topic = |view: &TopicView| {
        let entries = configs
            .remove(&view.name)
            .and_then(Result::ok)
            .unwrap_or_default();
        (view.name.clone(), TopicState::of(view, &counts, &entries))
    };
    Ok(all.iter().map(topic).collect())
}

/// A move that began after the reassignments were listed would count as a replica. The earlier metadata lacks it.
fn ignore_new_moves(topics: &mut [TopicView], earlier: &[TopicView]) {
    let earlier: BTreeMap<_, _> = earlier
        .iter()
        .map(|topic| ((topic.id, topic.name.clone()), topic))
        .collect();
    for topic in topics {
        let Some(before) = earlier.get(&(topic.id, topic.name.clone())) else {
            continue;
        };
        for (now, before) in topic.partitions.values_mut().zip(before.partitions.values()) {
            if before.replicas.len() < now.replicas.len() {
                now.clone_from(before);
            }
        }
    }
}

async fn acls(client: &Client) -> Result<BTreeSet<AclBinding>, KafkaError> {
    Ok(client
        .describe_acls(&AclFilter::default())
        .await?
        .into_iter()
        .collect())
}

async fn quotas(client: &Client) -> Result<BTreeMap<QuotaEntity, Limits>, KafkaError> {
    let mut quotas: BTreeMap<QuotaEntity, Limits> = BTreeMap::new();
    for (entity, limit, value) in client.describe_quotas(&Vec::new()).await? {
        quotas.entry(entity).or_default().insert(limit, value);
    }
    Ok(quotas)
}
