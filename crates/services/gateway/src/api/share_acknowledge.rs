//! ShareAcknowledge (key 79): acknowledges records of a share group (KIP-932).

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::share_acknowledge_request::AcknowledgementBatch;
use strom_kafka_codec::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use strom_kafka_codec::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use strom_metadata::{Image, SHARE_GROUPS_LEVEL};
use strom_proto::v1::ShareAcknowledgementBatch;
use strom_types::{ErrorCode, TopicId, TopicIdPartition};

use super::call::decode;
use super::coordinators::require_level;
use super::share_exchange::{ShareAnswers, ShareExchange, acknowledgement_batch, consumer, leader_of};
use super::share_fetch::end_if_lost;
use super::{Call, Start};
use crate::error_codes::kafka;
use crate::share_sessions::{SessionChange, SessionTurn, ShareConsumer};

pub(super) fn start(call: Call, body: Decoder) -> Start {
    // Sessions change in the order of the requests.
    let begun =
        decode::<ShareAcknowledgeRequest>(&call, body).map(|request| (begin(&call, &request), request));
    Start::Now(Box::pin(async move {
        let (begun, request) = begun?;
        let answered = match begun {
            Ok((consumer, turn)) => handle(&call, request, &consumer, &turn).await,
            Err(code) => Err(code),
        };
        let mut response = answered.unwrap_or_else(|code| ShareAcknowledgeResponse {
            error_code: kafka(code),
            ..Default::default()
        });
        call.frame(&mut response)
    }))
}

fn begin(call: &Call, request: &ShareAcknowledgeRequest) -> Result<(ShareConsumer, SessionTurn), ErrorCode> {
    require_level(&call.gateway.metadata().peek(), SHARE_GROUPS_LEVEL)?;
    let consumer = consumer(call, request.group_id.as_ref(), request.member_id.as_ref())?;
    let change = SessionChange {
        epoch: request.share_session_epoch,
        ..Default::default()
    };
    let number = || call.gateway.next_share_session();
    let turn = call.connection.share_sessions.begin(&consumer, change, number)?;
    Ok((consumer, turn))
}

async fn handle(
    call: &Call,
    request: ShareAcknowledgeRequest,
    consumer: &ShareConsumer,
    turn: &SessionTurn,
) -> Result<ShareAcknowledgeResponse, ErrorCode> {
    let exchange = ShareExchange {
        is_renew: request.is_renew_ack,
        acknowledgements: acknowledgements(request),
        query: None,
    };
    let image = call.gateway.metadata().image();
    let answers = exchange.send(call, &image, consumer, turn).await;
    let answers = end_if_lost(call, consumer, answers)?;
    Ok(respond(call, &image, consumer, answers))
}

fn acknowledgements(
    request: ShareAcknowledgeRequest,
) -> Vec<(TopicIdPartition, Vec<ShareAcknowledgementBatch>)> {
    let batch = |batch: AcknowledgementBatch| {
        acknowledgement_batch(batch.first_offset, batch.last_offset, &batch.acknowledge_types)
    };
    let mut all = Vec::new();
    for topic in request.topics {
        for partition in topic.partitions {
            let key = TopicIdPartition::new(TopicId(topic.topic_id), partition.partition_index);
            let batches = partition.acknowledgement_batches.into_iter().map(batch);
            all.push((key, batches.collect()));
        }
    }
    all
}

fn respond(
    call: &Call,
    image: &Image,
    consumer: &ShareConsumer,
    mut answers: ShareAnswers,
) -> ShareAcknowledgeResponse {
    let mut response = ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: answers.lock_duration_ms(call, image, &consumer.group_id),
        node_endpoints: answers
            .leaders(call, image)
            .into_iter()
            .map(|node| NodeEndpoint {
                node_id: node.id,
                host: node.host,
                port: node.port,
                rack: node.rack,
            })
            .collect(),
        ..Default::default()
    };
    for (key, answer) in std::mem::take(&mut answers.partitions) {
        let (leader_id, leader_epoch) = leader_of(&answer);
        let data = PartitionData {
            partition_index: key.partition,
            error_code: kafka(answer.acknowledge_error.unwrap_or(ErrorCode::None)),
            current_leader: LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            },
            ..Default::default()
        };
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == key.topic_id.0 => topic.partitions.push(data),
            _ => response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: key.topic_id.0,
                partitions: vec![data],
            }),
        }
    }
    response
}
