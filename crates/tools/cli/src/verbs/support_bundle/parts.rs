//! Collects the state of the cluster with a Kafka client. It never reads messages.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::exit::Error;
use crate::kafka::admin::cluster::describe_cluster;
use crate::kafka::admin::configs::{ConfigEntry, Resource};
use crate::kafka::admin::groups::list_groups;
use crate::kafka::{Client, Deadline, KafkaError, TopicView};
use crate::verbs::{features, group, quorum};

/// Topics whose configs are fetched in one request.
const TOPICS_AT_ONCE: usize = 500;
/// Time limit for all groups, since each needs its own requests.
const GROUPS_TIME: Duration = Duration::from_secs(60);
const GROUPS_MAX: usize = 2_000;

/// Lines of JSON, so that a file that was cut off is still readable.
pub(super) type Lines = Vec<Value>;

fn line(value: impl serde::Serialize) -> Result<Value, Error> {
    serde_json::to_value(value).map_err(|error| Error::Output(error.into()))
}

pub(super) async fn cluster(client: &Client) -> Result<Lines, Error> {
    let found = describe_cluster(client).await?;
    let brokers = found.brokers.iter().map(|broker| {
        json!({
            "broker": broker.broker_id,
            "host": broker.host.as_str(),
            "port": broker.port,
            "rack": broker.rack.as_deref(),
            "fenced": broker.is_fenced,
        })
    });
    let whole = json!({"cluster": found.cluster_id.as_str(), "controller": found.controller_id});
    Ok(std::iter::once(whole).chain(brokers).collect())
}

pub(super) async fn quorum(client: &Client) -> Result<Lines, Error> {
    Ok(vec![line(quorum::status(client).await?)?])
}

pub(super) async fn features(client: &Client) -> Result<Lines, Error> {
    Ok(vec![line(features::describe(client).await?)?])
}

/// The changed settings, without secrets.
fn set(entries: &[ConfigEntry]) -> Value {
    let set = entries
        .iter()
        .filter(|entry| !entry.is_default && !entry.sensitive);
    let pairs = set.map(|entry| (entry.key.clone(), json!(entry.value)));
    Value::Object(pairs.collect::<Map<_, _>>())
}

fn configs(entries: Option<&Result<Vec<ConfigEntry>, KafkaError>>) -> Value {
    match entries {
        Some(Ok(entries)) => set(entries),
        Some(Err(error)) => json!(error.to_string()),
        None => Value::Null,
    }
}

pub(super) async fn topics(client: &Client) -> Result<Lines, Error> {
    let topics = client.all_topics().await?;
    let mut lines = Vec::with_capacity(topics.len());
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let names: Vec<String> = some.iter().map(|topic| topic.name.clone()).collect();
        let found = client.topics_configs(&names, None).await;
        let refused = found.as_ref().err().map(ToString::to_string);
        let found = found.unwrap_or_default();
        lines.extend(some.iter().map(|topic| {
            let configs = refused
                .as_ref()
                .map_or_else(|| configs(found.get(&topic.name)), |why| json!(why));
            json!({
                "topic": topic.name,
                "topic_id": topic.id,
                "configs": configs,
                "partitions": partitions(topic),
            })
        }));
    }
    Ok(lines)
}

/// The partitions in a short form, since there may be a hundred thousand.
fn partitions(topic: &TopicView) -> Vec<Value> {
    let partitions = topic.partitions.iter();
    partitions
        .map(|(index, one)| json!([index, one.leader, one.leader_epoch, one.replicas, one.isr]))
        .collect()
}

pub(super) async fn groups(client: &Client) -> Result<Lines, Error> {
    let listed = list_groups(client).await?;
    let deadline = Deadline::after(GROUPS_TIME);
    let mut lines = Vec::new();
    for (at, found) in listed.iter().enumerate() {
        let name = &found.group;
        // For further groups, add at least the name.
        let described = match at < GROUPS_MAX && !deadline.has_passed() {
            true => group::describe(client, name).await.map(line),
            false => Ok(line(found)),
        };
        lines.push(match described {
            Ok(described) => described?,
            Err(error) => json!({"group": name, "error": error.to_string()}),
        });
    }
    Ok(lines)
}

pub(super) async fn reassignments(client: &Client) -> Result<Lines, Error> {
    let found = client.reassignments().await?;
    let lines = found.iter().map(|(key, going)| {
        json!({
            "topic": key.topic.as_ref(),
            "partition": key.partition,
            "target": going.target,
            "adding": going.adding,
            "removing": going.removing,
        })
    });
    Ok(lines.collect())
}

/// The changed settings and the disk space of each broker.
pub(super) async fn brokers(client: &Client) -> Result<Lines, Error> {
    let brokers = describe_cluster(client).await?.brokers;
    let mut lines = Vec::new();
    for broker in brokers.iter().filter(|broker| !broker.is_fenced) {
        let id = broker.broker_id;
        let entries = client.describe_configs(&Resource::broker(id)).await;
        let directories = match client.log_dirs_with(id, Some(Vec::new())).await {
            Ok(found) => found
                .iter()
                .map(|dir| {
                    json!({
                        "path": dir.log_dir.as_str(),
                        "error_code": dir.error_code,
                        "total_bytes": dir.total_bytes,
                        "usable_bytes": dir.usable_bytes,
                    })
                })
                .collect(),
            Err(error) => json!(error.to_string()),
        };
        lines.push(json!({"broker": id, "configs": configs(Some(&entries)), "directories": directories}));
    }
    Ok(lines)
}
