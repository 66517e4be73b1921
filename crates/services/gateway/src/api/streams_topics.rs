//! Creates the internal topics of Kafka Streams applications: repartition topics and changelogs.

use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use tracing::{debug, info};

use super::Call;
use super::admin::{ApiError, Deadline, await_leaders};
use super::auto_create_topics::{CREATION_TIMEOUT, new_topic_id};
use super::create_topics::call_controllers;
use crate::auto_topic_creation::CreationClaim;

/// Number of failures that a reply describes.
const FAILURES_MAX: usize = 3;

/// Creates the topics in the client's name. As in Kafka, the client needs CREATE on the cluster or on each topic, and
/// otherwise none is created. Returns why topics are still missing. Topics that other requests are creating are not
/// mentioned.
pub(super) async fn create_internal_topics(
    call: &Call,
    topics: Vec<v1::StreamsInternalTopic>,
) -> Vec<String> {
    let image = call.gateway.metadata().image();
    // The coordinator may not know yet that a topic was created.
    let mut missing = topics;
    missing.retain(|topic| image.topic_by_name(&topic.name).is_none());
    if !call.may_on_cluster(Operation::Create) {
        let forbidden = missing.iter().map(|topic| topic.name.as_str());
        let forbidden = forbidden.filter(|name| !call.may(Operation::Create, ResourceType::Topic, name));
        let forbidden: Vec<&str> = forbidden.take(FAILURES_MAX).collect();
        if !forbidden.is_empty() {
            return vec![format!(
                "The client is not authorized to create topics: {}.",
                forbidden.join(", ")
            )];
        }
    }
    let creation = call.gateway.auto_topic_creation();
    let now = call.gateway.clock().mono();
    let mut failures = Vec::new();
    let mut claims: Vec<CreationClaim<'_>> = Vec::new();
    let mut new = Vec::new();
    for topic in missing {
        // Each member reports the missing topics with every heartbeat.
        if let Some(reason) = creation.recent_failure(&topic.name, now) {
            failures.push(reason);
        } else if let Some(claim) = creation.claim(&topic.name) {
            claims.push(claim);
            new.push(new_topic(topic));
        }
    }
    if !new.is_empty() {
        for (name, reason) in create(call, new).await {
            debug!(topic = %name, %reason, "cannot create an internal topic of a Kafka Streams application");
            let reason = format!("Creating {name} has failed: {reason}");
            creation.remember_failure(name, reason.clone(), call.gateway.clock().mono());
            failures.push(reason);
        }
    }
    failures.truncate(FAILURES_MAX);
    failures
}

fn new_topic(topic: v1::StreamsInternalTopic) -> v1::NewTopic {
    v1::NewTopic {
        name: topic.name,
        partitions: topic.partitions,
        // -1 = the cluster's default.
        replication_factor: match topic.replication_factor {
            0 => -1,
            factor => factor,
        },
        configs: topic.configs,
        topic_id: new_topic_id(),
        ..Default::default()
    }
}

/// Returns the topics that could not be created, with the reason.
async fn create(call: &Call, topics: Vec<v1::NewTopic>) -> Vec<(String, String)> {
    let partitions = topics
        .iter()
        .map(|topic| usize::try_from(topic.partitions).unwrap_or(1));
    call.charge_partitions(partitions.sum());
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let deadline = Deadline::after(CREATION_TIMEOUT);
    let request = v1::CreateTopicsRequest {
        topics,
        validate_only: false,
    };
    let changed = match call_controllers(call, deadline, request).await {
        Ok(changed) => changed,
        Err(failed) => {
            let reason = failed.message.unwrap_or_default().to_string();
            return names.into_iter().map(|name| (name, reason.clone())).collect();
        }
    };
    let mut failures = Vec::new();
    let mut created = Vec::new();
    for result in &changed.reply.results {
        let outcome = ApiError::of_item(result.error.as_ref());
        match outcome.error {
            strom_types::ErrorCode::None => created.push(result.name.as_str()),
            strom_types::ErrorCode::TopicAlreadyExists => {}
            _ => {
                let reason = outcome.message.unwrap_or_default().to_string();
                failures.push((result.name.clone(), reason));
            }
        }
    }
    if !created.is_empty() {
        info!(topics = ?created, "created internal topics of a Kafka Streams application");
        await_leaders(call, deadline, changed.reply.metadata_offset, &created).await;
    }
    failures
}
