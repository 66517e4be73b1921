//! Produce (key 0): sends record batches unchanged to their leaders, in the order of the client's requests.

mod leader_hints;
mod message_sets;
mod partition_reply;
mod request_rules;
mod schema_validation;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use leader_hints::{add_leader_hints, drop_leader_hints};
use message_sets::ConvertedSets;
use partition_reply::{Slot, failed, partition_name, partition_reply, set_error, slot_mut};
use schema_validation::{Refusal, RefusedBatches};
use strom_grpc_client::ProduceCall;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::produce_request::PartitionProduceData;
use strom_kafka_codec::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use strom_kafka_codec::messages::{ProduceRequest, ProduceResponse};
use strom_metadata::{Image, TopicImage};
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::splice::Payload;
use strom_proto::v1::{ProduceHead, ProducePartition, ProduceReplyHead};
use strom_records::BatchHeader;
use strom_security::acl::Operation;
use strom_security::quota::QuotaKey;
use strom_types::{BrokerId, ErrorCode, ProducerBatch, TopicId, TopicIdPartition, is_internal_topic};
use tokio::time::timeout;
use uuid::Uuid;

use super::call::decode;
use super::{Call, Reply, ReplyFuture, RequestFailure, Start};
use crate::brokers::{Broker, LeaderRequest};
use crate::error_codes::produce_stream_code;
use crate::metrics::Direction;
use crate::produce_order::{InFlightBatch, ProducerPartition};
use crate::slow_requests::LeaderTimes;

/// zstd is allowed from Produce version 7 on (KIP-110).
const ZSTD_SINCE_VERSION: i16 = 7;
/// From this version on, batches add their partitions to the transaction (KIP-890).
const ADDS_PARTITIONS_SINCE_VERSION: i16 = 12;
const TOPIC_IDS_SINCE_VERSION: i16 = 13;
const LEADER_HINTS_SINCE_VERSION: i16 = 10;
/// The broker replies within the client's timeout. If it is later than that by this margin, the stream is considered
/// broken.
const REPLY_MARGIN: Duration = Duration::from_secs(5);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    Start::InOrder(Box::pin(async move {
        let mut request = decode::<ProduceRequest>(&call, body)?;
        let acks = request.acks;
        if acks == 0 {
            call.connection.activity.record_produce_without_acks();
        }
        let converted = match call.version >= message_sets::RECORD_BATCHES_SINCE_VERSION {
            true => ConvertedSets::default(),
            false => Box::pin(message_sets::convert(&call, &mut request)).await,
        };
        let pending = submit(&call, request, &converted).await;
        let reply: ReplyFuture = Box::pin(async move {
            let _memory = converted.memory;
            finish(call, acks, pending).await
        });
        Ok(reply)
    }))
}

/// The records of one partition.
struct PartitionBatch {
    slot: Slot,
    key: TopicIdPartition,
    records: Bytes,
    batch: Option<SequencedBatch>,
}

/// A batch of an idempotent producer, whose order must be kept.
type SequencedBatch = (ProducerPartition, ProducerBatch);

struct SentRequest {
    call: ProduceCall,
    leader: LeaderRequest,
    parts: Vec<SentPartition>,
}

struct SentPartition {
    slot: Slot,
    in_flight: Option<InFlightBatch>,
}

struct PendingReply {
    response: ProduceResponse,
    sent: Vec<SentRequest>,
    wait_max: Duration,
    /// Size of the records, for the client's quota.
    bytes: usize,
}

/// The batches of a request by leader.
type BatchesByBroker = BTreeMap<BrokerId, (Broker, Vec<PartitionBatch>)>;

/// Splits the request by leader, and sends each leader its batches.
async fn submit(call: &Call, request: ProduceRequest, converted: &ConvertedSets) -> PendingReply {
    let wait_max = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)) + REPLY_MARGIN;
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let bytes = partitions.flat_map(|data| &data.records).map(Bytes::len).sum();
    let image = call.gateway.metadata().image();
    let allowed = request_rules::check(call, &image, &request);
    let mut refused = match allowed.is_ok() && schema_validation::is_needed(call, &image, &request) {
        true => Box::pin(schema_validation::validate(call, &image, &request)).await,
        false => RefusedBatches::default(),
    };
    let head = ProduceHead {
        acks: i32::from(request.acks),
        timeout_ms: u32::try_from(request.timeout_ms).unwrap_or(0),
        zstd_allowed: call.version >= ZSTD_SINCE_VERSION,
        transactional_id: request.transactional_id.map(String::from).unwrap_or_default(),
        adds_partitions: call.version >= ADDS_PARTITIONS_SINCE_VERSION,
        ..Default::default()
    };
    let mut batches_by_broker = BatchesByBroker::new();
    let mut response = ProduceResponse::default();
    for (topic_index, topic) in request.topic_data.into_iter().enumerate() {
        let found = if call.version >= TOPIC_IDS_SINCE_VERSION {
            call.topic_by_id(&image, TopicId(topic.topic_id), Operation::Write)
        } else {
            call.topic_by_name(&image, &topic.name, Operation::Write)
        };
        let found = found.and_then(|topic| match image.awaits_whole_copy(topic.id) {
            true => Err(ErrorCode::NotLeaderOrFollower),
            false => Ok(topic),
        });
        let named = (topic.name.as_str(), topic.topic_id);
        let mut replies = Vec::with_capacity(topic.partition_data.len());
        for (partition_index, data) in topic.partition_data.into_iter().enumerate() {
            let slot = Slot {
                topic: topic_index,
                partition: partition_index,
            };
            let index = data.index;
            let found = match refused.take(slot) {
                // Like a leader's refusal, this is final, so the producer's later batches do not wait for a retry.
                Some(Refusal::Invalid(reply)) => {
                    replies.push(partition_reply(index, reply));
                    continue;
                }
                Some(Refusal::Unchecked(code)) => Err(code),
                None => found.and_then(|topic| converted.check(slot).map(|()| topic)),
            };
            let part = allowed.and_then(|()| partition_batch(call, request.acks, named, found, slot, data));
            replies.push(match part {
                Ok(part) => route_to_leader(call, &image, part, &mut batches_by_broker),
                Err(code) => failed(index, code),
            });
        }
        response.responses.push(TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: replies,
        });
    }
    let sent = send(call, &head, batches_by_broker, &mut response, wait_max).await;
    PendingReply {
        response,
        sent,
        wait_max,
        bytes,
    }
}

/// Checks the records of one partition. A batch for a topic that this gateway does not know yet still blocks the
/// batches that are pipelined after it.
fn partition_batch(
    call: &Call,
    acks: i16,
    named: (&str, Uuid),
    found: Result<&TopicImage, ErrorCode>,
    slot: Slot,
    data: PartitionProduceData,
) -> Result<PartitionBatch, ErrorCode> {
    let order = call.gateway.produce_order();
    let acknowledged = data.records.as_ref().filter(|_| acks != 0);
    let batch = acknowledged
        .and_then(|records| BatchHeader::producer_batch_in(records))
        .map(|batch| (order.partition(named, data.index, batch), batch));
    let topic = found.inspect_err(|code| {
        // A client without permission must not block the producer whose id it uses.
        if *code != ErrorCode::TopicAuthorizationFailed
            && let Some((partition, batch)) = batch
        {
            order.record_unsent(partition, batch);
        }
    })?;
    if is_internal_topic(&topic.name) {
        // Only coordinators write to internal topics. They would mistake a client's records for their own.
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(PartitionBatch {
        slot,
        key: TopicIdPartition::new(topic.id, data.index),
        records: data.records.ok_or(ErrorCode::InvalidRecord)?,
        batch,
    })
}

/// Adds the batch to its leader's request. Returns the response that applies unless the leader answers.
fn route_to_leader(
    call: &Call,
    image: &Image,
    part: PartitionBatch,
    batches_by_broker: &mut BatchesByBroker,
) -> PartitionProduceResponse {
    let index = part.key.partition;
    match leader(call, image, part.key) {
        Ok(broker) => {
            let (_, parts) = batches_by_broker
                .entry(broker.id)
                .or_insert_with(|| (broker, Vec::new()));
            parts.push(part);
            failed(index, ErrorCode::RequestTimedOut)
        }
        Err(code) => {
            if let Some((partition, batch)) = part.batch {
                call.gateway.produce_order().record_unsent(partition, batch);
            }
            failed(index, code)
        }
    }
}

/// Sends each broker its batches. A batch that cannot be sent gets its error at once.
async fn send(
    call: &Call,
    head: &ProduceHead,
    batches_by_broker: BatchesByBroker,
    response: &mut ProduceResponse,
    wait_max: Duration,
) -> Vec<SentRequest> {
    let order = call.gateway.produce_order();
    let client = call.client_number();
    let mut all = Vec::with_capacity(batches_by_broker.len());
    for (broker, parts) in batches_by_broker.into_values() {
        let leader = LeaderRequest::begin(broker, Duration::ZERO);
        let stream = match leader.broker.produce(client).stream().await {
            Ok(stream) => stream,
            Err(error) => {
                for part in parts {
                    if let Some((partition, batch)) = part.batch {
                        order.record_unsent(partition, batch);
                    }
                    set_error(response, part.slot, produce_stream_code(&error));
                }
                continue;
            }
        };
        let (mut head, mut payload, mut sent) = (head.clone(), Payload::default(), Vec::new());
        for part in parts {
            let in_flight = match part.batch {
                None => None,
                Some((partition, batch)) => match order.admit(partition, batch, stream.name()) {
                    Some(in_flight) => Some(in_flight),
                    None => {
                        set_error(response, part.slot, ErrorCode::NotLeaderOrFollower);
                        continue;
                    }
                },
            };
            head.partitions.push(ProducePartition {
                topic_id: topic_id_bytes(part.key.topic_id),
                partition: part.key.partition,
                length: u32::try_from(part.records.len()).unwrap_or(u32::MAX),
                expected_offset: None,
            });
            payload.push(part.records);
            let slot = part.slot;
            sent.push(SentPartition { slot, in_flight });
        }
        if sent.is_empty() {
            continue;
        }
        call.gateway
            .count_exchanged(&leader.broker, Direction::Sent, payload.len());
        match timeout(wait_max, stream.submit(head, payload)).await {
            Ok(Ok(reply)) => all.push(SentRequest {
                call: reply,
                leader,
                parts: sent,
            }),
            Ok(Err(error)) => complete(response, sent, Err(produce_stream_code(&error))),
            Err(_) => complete(response, sent, Err(ErrorCode::RequestTimedOut)),
        }
    }
    all
}

fn leader(call: &Call, image: &Image, key: TopicIdPartition) -> Result<Broker, ErrorCode> {
    let state = image.partition(key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    call.gateway.brokers().leader(image, state)
}

/// Fills in a leader's answers, or the error that replaces them.
fn complete(
    response: &mut ProduceResponse,
    parts: Vec<SentPartition>,
    outcome: Result<ProduceReplyHead, ErrorCode>,
) {
    let (mut answers, otherwise) = match outcome {
        Ok(reply) => (reply.partitions.into_iter(), ErrorCode::RequestTimedOut),
        Err(code) => (Vec::new().into_iter(), code),
    };
    for part in parts {
        let answer = answers.next();
        let code = answer
            .as_ref()
            .map_or(otherwise, |answer| error_code(answer.error));
        if let Some(place) = slot_mut(response, part.slot) {
            *place = match answer {
                Some(answer) => partition_reply(place.index, answer),
                None => failed(place.index, code),
            };
        }
        if let Some(in_flight) = part.in_flight {
            in_flight.answered(code);
        }
    }
}

/// Waits for the brokers and fills in their answers.
async fn finish(call: Call, acks: i16, pending: PendingReply) -> Result<Reply, RequestFailure> {
    let PendingReply {
        mut response,
        sent,
        wait_max,
        bytes,
    } = pending;
    call.charge(QuotaKey::ProducerByteRate, bytes as f64);
    if acks == 0 {
        return unacknowledged(&call, response, sent).await;
    }
    for SentRequest {
        call: reply,
        leader,
        parts,
    } in sent
    {
        let outcome = match timeout(wait_max, reply).await {
            Ok(Ok(Ok(reply))) => Ok(reply),
            Ok(Ok(Err(error))) => Err(produce_stream_code(&error)),
            Ok(Err(_)) | Err(_) => Err(ErrorCode::RequestTimedOut),
        };
        record_times(&call, &leader, &response, &parts, outcome.as_ref().ok());
        complete(&mut response, parts, outcome);
    }
    if call.version >= LEADER_HINTS_SINCE_VERSION {
        add_leader_hints(&call, &mut response);
    } else {
        drop_leader_hints(&mut response);
    }
    call.frame(&mut response)
}

/// Records the duration of a leader's reply, with the slowest partition if the leader reports it.
fn record_times(
    call: &Call,
    leader: &LeaderRequest,
    response: &ProduceResponse,
    parts: &[SentPartition],
    reply: Option<&ProduceReplyHead>,
) {
    let times = reply.and_then(|reply| reply.times);
    let slowest = times.and_then(|times| parts.get(usize::try_from(times.partition).ok()?));
    leader.complete(times.map(LeaderTimes::from), || {
        let image = call.gateway.metadata().image();
        let parts = slowest.map_or(parts, std::slice::from_ref).iter();
        parts.filter_map(move |part| partition_name(&image, response, part.slot))
    });
}

/// With acks=0 there is no reply. As in Kafka, a failure closes the connection, which makes the client refresh its
/// metadata.
async fn unacknowledged(
    call: &Call,
    mut response: ProduceResponse,
    sent: Vec<SentRequest>,
) -> Result<Reply, RequestFailure> {
    let waited = sent.iter().map(|sent| sent.parts.len()).sum::<usize>();
    let all: usize = response
        .responses
        .iter()
        .map(|topic| topic.partition_responses.len())
        .sum();
    let mut failed = waited < all;
    for SentRequest {
        call: reply, parts, ..
    } in sent
    {
        match reply.await {
            Ok(Ok(reply)) => {
                failed |= reply.partitions.iter().any(|p| p.error != 0);
                complete(&mut response, parts, Ok(reply));
            }
            Ok(Err(error)) => {
                failed = true;
                complete(&mut response, parts, Err(produce_stream_code(&error)));
            }
            Err(_) => {
                failed = true;
                complete(&mut response, parts, Err(ErrorCode::RequestTimedOut));
            }
        }
    }
    if failed {
        call.count_errors(&mut response);
        return Err(RequestFailure::UnacknowledgedProduce);
    }
    Ok(Reply::None)
}
