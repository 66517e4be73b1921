//! CreateTopics (key 19): creates topics, and replies when this gateway can serve them.

use std::time::Duration;

use itertools::Itertools;
use strom_config::{Scope, describe_topic};
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::create_topics_request::CreatableTopic;
use strom_kafka_codec::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use strom_kafka_codec::messages::{CreateTopicsRequest, CreateTopicsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};
use tokio::time::sleep;

use super::admin::{ApiError, CommittedChange, Deadline, await_leaders, change, send_valid};
use super::auto_create_topics::new_topic_id;
use super::call::unary;
use super::config_layers::Layers;
use super::{Call, Start, restored_topics};
use crate::error_codes::kafka;

/// Kafka stores its metadata in this topic. The name is reserved.
const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";
const CONFIGS_SINCE_VERSION: i16 = 5;
/// Clients handle THROTTLING_QUOTA_EXCEEDED from this version on.
const QUOTA_SINCE_VERSION: i16 = 6;
/// A request waits this long for a mirror's source to answer whether it has a topic.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The pauses between its attempts.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(400);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    let validate_only = request.validate_only;
    let names: Vec<ByteStr> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let may_create_all = call.may_on_cluster(Operation::Create);
    let image = call.gateway.metadata().image();
    let topics = request.topics.into_iter().map(|topic| {
        if !may_create_all {
            let allowed = call.check(Operation::Create, ResourceType::Topic, &topic.name);
            allowed.map_err(|code| ApiError::refused(code, "Authorization failed."))?;
        }
        let is_missing = image.topic_by_name(&topic.name).is_none();
        let count = partitions(&call, &topic);
        let topic = new_topic(topic)?;
        if is_missing && !validate_only {
            call.admit_partitions(count, QUOTA_SINCE_VERSION)?;
        }
        Ok(topic)
    });
    let answers = send_valid(topics, |topics| create(&call, deadline, topics, validate_only)).await;
    let results = names.into_iter().zip(answers).map(|(name, answer)| match answer {
        Ok(created) => CreatableTopicResult { name, ..created },
        Err(refused) => CreatableTopicResult {
            name,
            error_code: refused.code(),
            error_message: refused.message,
            ..Default::default()
        },
    });
    CreateTopicsResponse {
        // As in Kafka, the same error for the same topic is returned once.
        topics: results
            .unique_by(|result| (result.name.clone(), result.error_code))
            .collect(),
        ..Default::default()
    }
}

/// The number of partitions of the new topic.
fn partitions(call: &Call, topic: &CreatableTopic) -> usize {
    let default = || call.gateway.config().settings.size("num.partitions");
    match usize::try_from(topic.num_partitions) {
        Ok(count) => count,
        Err(_) if topic.assignments.is_empty() => default(),
        Err(_) => topic.assignments.len(),
    }
}

fn new_topic(topic: CreatableTopic) -> Result<v1::NewTopic, ApiError> {
    if topic.name == CLUSTER_METADATA_TOPIC {
        return Err(ApiError::refused(
            ErrorCode::InvalidRequest,
            "Creation of internal topic __cluster_metadata is prohibited.",
        ));
    }
    let mut configs = std::collections::BTreeMap::new();
    for config in topic.configs {
        let Some(value) = config.value else {
            return Err(ApiError::refused(
                ErrorCode::InvalidConfig,
                format!("Null value not supported for topic configs: {}", config.name),
            ));
        };
        configs.insert(String::from(config.name), String::from(value));
    }
    let assignments = topic
        .assignments
        .into_iter()
        .map(|assignment| v1::ReplicaAssignment {
            partition: assignment.partition_index,
            brokers: assignment.broker_ids,
        });
    Ok(v1::NewTopic {
        name: String::from(topic.name),
        partitions: topic.num_partitions,
        replication_factor: i32::from(topic.replication_factor),
        assignments: assignments.collect(),
        configs,
        topic_id: new_topic_id(),
    })
}

/// Whether a mirror reserves the topic's name until its source has answered.
fn is_reserved(result: &v1::CreateTopicResult) -> bool {
    let code = result.error.as_ref().map(|error| error_code(error.code));
    code == Some(ErrorCode::LeaderNotAvailable)
}

/// Repeats the request while mirrors reserve names. The gateway chooses the topic ids, so a retry creates nothing twice.
pub(super) async fn call_controllers(
    call: &Call,
    deadline: Deadline,
    request: v1::CreateTopicsRequest,
) -> Result<CommittedChange<v1::CreateTopicsReply>, ApiError> {
    let (patience, mut pause) = (Deadline::after(RESERVATION_TIMEOUT), PAUSE_MIN);
    loop {
        let changed = change(
            call,
            deadline,
            RetrySafety::Idempotent,
            request.clone(),
            |mut stub, request| async move { stub.create_topics(request).await },
        )
        .await?;
        // The last attempt needs time, too.
        let is_last = deadline.left().min(patience.left()) < pause + PAUSE_MAX;
        if is_last || !changed.reply.results.iter().any(is_reserved) {
            return Ok(changed);
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// Returns one result for each topic, in order.
async fn create(
    call: &Call,
    deadline: Deadline,
    topics: Vec<v1::NewTopic>,
    validate_only: bool,
) -> Result<Vec<Result<CreatableTopicResult, ApiError>>, ApiError> {
    let request = v1::CreateTopicsRequest {
        topics: topics.clone(),
        validate_only,
    };
    let (changed, topics) = match topics.iter().any(restored_topics::is_restored) {
        true => Box::pin(restored_topics::call_controllers(call, deadline, request)).await?,
        false => (call_controllers(call, deadline, request).await?, topics),
    };
    let results = &changed.reply.results;
    if !validate_only {
        let created = results.iter().filter(|result| result.error.is_none());
        let created: Vec<&str> = created.map(|result| result.name.as_str()).collect();
        await_leaders(call, deadline, changed.reply.metadata_offset, &created).await;
    }
    let image = call.gateway.metadata().image();
    let layers = Layers::in_force(call, &image).await;
    let answers = topics.iter().zip(results).map(|(topic, result)| {
        let mut outcome = changed.outcome(result.error.as_ref());
        if is_reserved(result) {
            // CreateTopics has no other error that clients retry.
            outcome.error = ErrorCode::RequestTimedOut;
        }
        outcome
            .ok(())
            .map(|()| created_topic(call, &layers, topic, result))
    });
    Ok(answers.collect())
}

fn created_topic(
    call: &Call,
    layers: &Layers,
    topic: &v1::NewTopic,
    created: &v1::CreateTopicResult,
) -> CreatableTopicResult {
    let names = topic.configs.keys().map(String::as_str);
    call.gateway
        .ignored_configs()
        .warn_of_ignored(Scope::Topic, names);
    let id = TopicId::from_slice(&created.topic_id).unwrap_or(TopicId::ZERO);
    if !call.may(Operation::DescribeConfigs, ResourceType::Topic, &topic.name) {
        return CreatableTopicResult {
            topic_id: id.0,
            topic_config_error_code: kafka(ErrorCode::TopicAuthorizationFailed),
            error_message: None,
            ..Default::default()
        };
    }
    CreatableTopicResult {
        topic_id: id.0,
        error_message: None,
        num_partitions: created.partitions,
        replication_factor: i16::try_from(created.replication_factor).unwrap_or(-1),
        configs: Some(configs(call, layers, topic, id)),
        ..Default::default()
    }
}

fn configs(call: &Call, layers: &Layers, topic: &v1::NewTopic, id: TopicId) -> Vec<CreatableTopicConfigs> {
    if call.version < CONFIGS_SINCE_VERSION {
        return Vec::new();
    }
    let image = call.gateway.metadata().image();
    let entries = match image.topic(id) {
        Some(created) => layers.describe_topic(&image, created),
        None => describe_topic(&topic.configs, layers.view()),
    };
    entries
        .into_iter()
        .map(|entry| CreatableTopicConfigs {
            name: ByteStr::from(entry.name),
            value: entry.value.map(ByteStr::from),
            read_only: entry.read_only,
            config_source: entry.source.wire_id(),
            is_sensitive: entry.sensitive,
        })
        .collect()
}
