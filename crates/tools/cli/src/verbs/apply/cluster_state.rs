//! The existing topics, users, ACLs and quotas of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use strom_security::acl::{AclBinding, AclFilter};
use strom_types::ErrorCode;
use uuid::Uuid;

use super::declarations::{Declarations, Limits};
use crate::kafka::quotas::QuotaEntity;
use crate::kafka::users::Credential;
use crate::kafka::{Client, KafkaError, TopicView};

/// A type of resources for `--export`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ExportedKind {
    /// Topics with their configs
    Topics,
    /// Users with a password, without the password
    Users,
    /// ACLs
    Acls,
    /// Quotas of clients
    Quotas,
}

#[derive(Debug, Default)]
pub(super) struct ClusterState {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) credentials: BTreeSet<Credential>,
    pub(super) acls: BTreeSet<AclBinding>,
    pub(super) quotas: BTreeMap<QuotaEntity, Limits>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    pub(super) id: Uuid,
    /// Kafka's internal topics, and topics whose names start with two underscores, where tools store their state.
    pub(super) is_internal: bool,
    pub(super) partitions: usize,
    /// The largest number of replicas of a partition.
    pub(super) replicas: usize,
    /// The configs that are set for this topic.
    pub(super) configs: BTreeMap<String, String>,
}

impl Topic {
    fn of(view: &TopicView, configs: BTreeMap<String, String>) -> Self {
        let replicas = view.partitions.values().map(|partition| partition.replicas.len());
        Topic {
            id: view.id,
            is_internal: view.internal || view.name.starts_with("__"),
            partitions: view.partitions.len(),
            replicas: replicas.max().unwrap_or(0),
            configs,
        }
    }
}

impl ClusterState {
    /// Fetches only the types of resources that are declared, since not every cluster has users and ACLs.
    pub(super) async fn fetch(client: &Client, declared: &Declarations) -> Result<Self, KafkaError> {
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
    pub(super) async fn fetch_all(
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
}

/// Fetches all topics, and the configs of some.
pub(super) async fn topics(
    client: &Client,
    with_configs: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Topic>, KafkaError> {
    let all = client.all_topics().await?;
    let names: Vec<String> = all
        .iter()
        .map(|topic| topic.name.clone())
        .filter(|name| with_configs(name))
        .collect();
    let mut configs = client.topics_own_configs(&names).await?;
    let topic = |view: &TopicView| {
        let own = configs.remove(&view.name).unwrap_or_default();
        (view.name.clone(), Topic::of(view, own))
    };
    Ok(all.iter().map(topic).collect())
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
