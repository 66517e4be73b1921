//! Users, ACLs, quotas and transactional ids of the source, which a mirror does not copy.

use std::collections::BTreeSet;

use futures::future::join_all;
use strom_kafka_codec::messages::ListTransactionsRequest;
use strom_security::acl::{AclBinding, AclFilter};
use strom_types::{ErrorCode, quantity};

use crate::kafka::partition_names::named;
use crate::kafka::{Client, KafkaError};

/// What to do by hand.
pub(super) async fn tasks(source: &Client, here: &Client) -> Result<Vec<String>, KafkaError> {
    let mut tasks = Vec::new();
    let users = missing(
        "users",
        self::users(source).await,
        &self::users(here).await?,
        &mut tasks,
    );
    let acls = missing(
        "ACLs",
        self::acls(source).await,
        &self::acls(here).await?,
        &mut tasks,
    );
    let quotas = missing(
        "quotas",
        self::quotas(source).await,
        &self::quotas(here).await?,
        &mut tasks,
    );
    if !users.is_empty() {
        tasks.push(format!(
            "set the passwords of these users here, since Kafka does not return them: {}",
            named(&users)
        ));
    }
    if !acls.is_empty() || !quotas.is_empty() {
        tasks.push(format!(
            "copy {} and {}: strom apply --export --only acls,quotas",
            quantity(acls.len(), "ACL"),
            quantity(quotas.len(), "quota")
        ));
    }
    let ids = transactional_ids(source).await;
    if !ids.is_empty() {
        tasks.push(format!(
            "stop these transactional producers, promote their topics, and start them here: {}",
            named(&ids)
        ));
    }
    Ok(tasks)
}

/// What only the source has. If it cannot be read, that is a task.
fn missing<T: Clone + Ord>(
    what: &str,
    source: Result<BTreeSet<T>, KafkaError>,
    here: &BTreeSet<T>,
    tasks: &mut Vec<String>,
) -> Vec<T> {
    match source {
        Ok(source) => source.difference(here).cloned().collect(),
        Err(error) => {
            tasks.push(format!(
                "compare the {what} by hand, because they cannot be read: {error}"
            ));
            Vec::new()
        }
    }
}

async fn users(client: &Client) -> Result<BTreeSet<String>, KafkaError> {
    let users = client.describe_users(&[]).await?.into_iter();
    Ok(users.map(|credential| credential.user).collect())
}

/// Empty if the cluster has no authorizer.
async fn acls(client: &Client) -> Result<BTreeSet<AclBinding>, KafkaError> {
    match client.describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(BTreeSet::new()),
        acls => Ok(acls?.into_iter().collect()),
    }
}

/// Each limit with its entity, as text that can be compared.
async fn quotas(client: &Client) -> Result<BTreeSet<String>, KafkaError> {
    let quotas = client.describe_quotas(&Vec::new()).await?.into_iter();
    Ok(quotas
        .map(|(entity, limit, value)| format!("{entity:?} {limit} {value}"))
        .collect())
}

/// The ids with transactions now. Older clusters do not list them.
async fn transactional_ids(client: &Client) -> Vec<String> {
    let brokers = client.broker_ids().await.unwrap_or_default();
    let request = ListTransactionsRequest::default();
    let requests = brokers
        .into_iter()
        .map(|broker| client.list_transactions(broker, &request));
    let listed = join_all(requests).await.into_iter().flatten().flatten();
    let mut ids: Vec<String> = listed.map(|transaction| transaction.transactional_id).collect();
    ids.sort();
    ids.dedup();
    ids
}
