//! DeleteTopics (key 20): deletes topics by name, or from version 6 on by id.

use std::time::Duration;

use bytes::Bytes;
use itertools::Itertools;
use strom_grpc_client::RetrySafety;
use strom_kafka_codec::messages::delete_topics_request::DeleteTopicState;
use strom_kafka_codec::messages::delete_topics_response::DeletableTopicResult;
use strom_kafka_codec::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::Image;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_security::acl::{Operation, ResourceType};
use strom_types::{ErrorCode, TopicId};

use super::admin::{ApiError, Deadline, change, send_valid, wait_until};
use super::call::unary;
use super::{Call, Start};

const BY_ID_SINCE_VERSION: i16 = 6;
/// Clients handle THROTTLING_QUOTA_EXCEEDED from this version on.
const QUOTA_SINCE_VERSION: i16 = 5;
/// The wait for a restore point ends up to this much before the client's timeout, so that the client gets the reason.
const REPLY_MARGIN_MAX: Duration = Duration::from_secs(1);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let deadline = Deadline::of_request(request.timeout_ms);
    let named = if call.version >= BY_ID_SINCE_VERSION {
        request.topics
    } else {
        let by_name = |name| DeleteTopicState {
            name: Some(name),
            ..Default::default()
        };
        request.topic_names.into_iter().map(by_name).collect()
    };
    let image = call.gateway.metadata().image();
    let may_delete_all = call.may_on_cluster(Operation::Delete);
    let topics = named.iter().map(|topic| {
        if !may_delete_all {
            check(&call, &image, topic)?;
        }
        let known = match &topic.name {
            Some(name) => image.topic_by_name(name),
            None => image.topic(TopicId(topic.topic_id)),
        };
        let partitions = known.map_or(0, |topic| topic.partitions.len());
        call.admit_partitions(partitions, QUOTA_SINCE_VERSION)?;
        topic_name(topic)
    });
    let answers = send_valid(topics, |topics| delete(&call, deadline, topics)).await;
    let responses = named
        .into_iter()
        .zip(answers)
        .map(|(topic, answer)| response(topic, answer));
    DeleteTopicsResponse {
        // As in Kafka, the same error for the same topic is returned once.
        responses: responses
            .unique_by(|response| (response.name.clone(), response.topic_id, response.error_code))
            .collect(),
        ..Default::default()
    }
}

/// Permissions belong to names, so a topic that is given by id must exist to be checked.
fn check(call: &Call, image: &Image, topic: &DeleteTopicState) -> Result<(), ApiError> {
    let found = match &topic.name {
        Some(name) => call.topic_by_name(image, name, Operation::Describe).map(Some),
        None if topic.topic_id.is_nil() => Ok(None),
        None => image
            .topic(TopicId(topic.topic_id))
            .ok_or(ErrorCode::UnknownTopicId)
            .map(Some),
    };
    let allowed = found.and_then(|topic| match topic {
        Some(topic) => call.check(Operation::Delete, ResourceType::Topic, &topic.name),
        None => Ok(()),
    });
    allowed.map_err(|code| ApiError::refused(code, code.name()))
}

fn topic_name(topic: &DeleteTopicState) -> Result<v1::TopicName, ApiError> {
    let refuse = |message| Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    match (&topic.name, topic.topic_id.is_nil()) {
        (Some(_), false) => refuse("You may not specify both topic name and topic id."),
        (None, true) => refuse("Neither topic name nor id were specified."),
        (Some(name), true) => Ok(v1::TopicName {
            name: name.to_string(),
            topic_id: Bytes::new(),
        }),
        (None, false) => Ok(v1::TopicName {
            name: String::new(),
            topic_id: topic_id_bytes(TopicId(topic.topic_id)),
        }),
    }
}

/// Returns one result for each topic, in order. A success includes the name and id of the deleted topic.
async fn delete(
    call: &Call,
    deadline: Deadline,
    topics: Vec<v1::TopicName>,
) -> Result<Vec<Result<DeletedTopic, ApiError>>, ApiError> {
    let request = v1::DeleteTopicsRequest { topics };
    // A retry could delete a topic that was created again in between.
    let changed = change(
        call,
        deadline,
        RetrySafety::Once,
        request,
        |mut stub, request| async move { stub.delete_topics(request).await },
    )
    .await?;
    let results = changed.reply.results.iter();
    let accepted = results.filter(|result| result.error.is_none());
    let ids: Vec<TopicId> = accepted
        .filter_map(|result| TopicId::from_slice(&result.topic_id))
        .collect();
    // The metadata shows the end of the wait, whichever controller is active by then.
    let left = deadline.left();
    let limit = left.saturating_sub(REPLY_MARGIN_MAX.min(left / 4));
    wait_until(call, limit, |image| {
        !ids.iter().any(|id| image.is_deletion_pending(*id))
    })
    .await;
    let image = call.gateway.metadata().image();
    let deleted = |result: &v1::DeleteTopicResult| {
        let pending = TopicId::from_slice(&result.topic_id).and_then(|id| pending_deletion(&image, id));
        match (&result.error, pending) {
            (Some(error), _) => Err(ApiError::of_item(Some(error))),
            (None, Some(reason)) => Ok((
                ApiError::refused(ErrorCode::RequestTimedOut, reason),
                result.clone(),
            )),
            (None, None) => Ok((changed.outcome(None), result.clone())),
        }
    };
    Ok(changed.reply.results.iter().map(deleted).collect())
}

/// What the deletion of a topic waits for, if it is pending.
pub(super) fn pending_deletion(image: &Image, id: TopicId) -> Option<String> {
    let topic = image.topic(id).filter(|_| image.is_deletion_pending(id))?;
    let obstacle = match topic.offline_partitions().next() {
        Some(partition) => format!("That needs a leader for partition {partition}."),
        None => {
            "An open transaction in the topic has to end first. `strom cluster doctor` shows what prevents \
             restore points, or what they lack."
                .to_owned()
        }
    };
    Some(format!(
        "The topic accepts no more records, and is deleted once the backup has a restore point with all its records. \
         {obstacle} To delete it at once, set strom.backup.disable=true for the topic. The backup then lacks its \
         records since the last restore point. They are only in the trash, if that has room."
    ))
}

type DeletedTopic = (ApiError, v1::DeleteTopicResult);

fn response(topic: DeleteTopicState, answer: Result<DeletedTopic, ApiError>) -> DeletableTopicResult {
    let mut response = DeletableTopicResult {
        name: topic.name,
        topic_id: topic.topic_id,
        ..Default::default()
    };
    let outcome = match answer {
        Ok((outcome, gone)) => {
            response.name = response.name.or(Some(ByteStr::from(gone.name)));
            response.topic_id = TopicId::from_slice(&gone.topic_id).map_or(response.topic_id, |id| id.0);
            outcome
        }
        Err(refused) => refused,
    };
    response.error_code = outcome.code();
    response.error_message = outcome.message;
    response
}
