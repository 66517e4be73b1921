//! ShareFetch (key 78): acknowledges records of a share group, and acquires the next ones (KIP-932).

use std::time::Duration;

use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::share_fetch_request::AcknowledgementBatch;
use strom_kafka_codec::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use strom_kafka_codec::messages::{ShareFetchRequest, ShareFetchResponse};
use strom_metadata::{Image, SHARE_GROUPS_LEVEL};
use strom_proto::v1::{ShareAcknowledgementBatch, ShareFetchQuery};
use strom_security::quota::QuotaKey;
use strom_types::{ErrorCode, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep_until, timeout};

use super::call::decode;
use super::coordinators::require_level;
use super::share_exchange::{
    PartitionAnswer, ShareAnswers, ShareExchange, acknowledgement_batch, consumer, leader_of,
};
use super::{Call, Reply, Start};
use crate::error_codes::kafka;
use crate::net::MemoryPermit;
use crate::share_sessions::{SessionChange, SessionTurn, ShareConsumer};

/// A consumer that has caught up gets replies of this size. Larger ones reserve memory first.
const REPLY_BYTES: u32 = 256 * 1024;
/// The minimum size of a reply to a consumer with a backlog.
const BACKLOG_REPLY_BYTES_MIN: usize = 1024 * 1024;
/// A consumer that waits longer than this for memory gets a small reply.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(5);
/// A reply without records does not hold reserved memory for longer than this.
const BACKLOG_WAIT_MS: u32 = 50;

/// A request whose session has been updated.
struct BegunFetch {
    consumer: ShareConsumer,
    turn: SessionTurn,
}

pub(super) fn start(call: Call, body: Decoder) -> Start {
    let arrived = Instant::now();
    // Sessions change in the order of the requests.
    let begun = decode::<ShareFetchRequest>(&call, body).map(|request| (begin(&call, &request), request));
    Start::Now(Box::pin(async move {
        let (begun, request) = begun?;
        let last_reply = arrived + Duration::from_millis(max_wait_ms(&call, &request).into());
        let answered = match begun {
            Ok(begun) => handle(&call, request, begun).await,
            Err(code) => Err(code),
        };
        let (mut response, memory) = match answered {
            Ok(answered) => answered,
            Err(code) => {
                if code == ErrorCode::ShareSessionLimitReached {
                    // The client would repeat its request at once.
                    sleep_until(last_reply).await;
                }
                (refused(code), None)
            }
        };
        Ok(Reply::Frame(call.encode(&mut response)?, memory))
    }))
}

fn refused(code: ErrorCode) -> ShareFetchResponse {
    ShareFetchResponse {
        error_code: kafka(code),
        ..Default::default()
    }
}

fn max_wait_ms(call: &Call, request: &ShareFetchRequest) -> u32 {
    let most = call.gateway.config().fetch_wait_ms_max;
    u32::try_from(request.max_wait_ms).unwrap_or(0).min(most)
}

fn begin(call: &Call, request: &ShareFetchRequest) -> Result<BegunFetch, ErrorCode> {
    require_level(&call.gateway.metadata().peek(), SHARE_GROUPS_LEVEL)?;
    let consumer = consumer(call, request.group_id.as_ref(), request.member_id.as_ref())?;
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    if request.is_renew_ack && limits != [0; 4] || request.max_records < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let partitions = request.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (key(topic.topic_id, partition.partition_index), partition))
    });
    let mut change = SessionChange {
        epoch: request.share_session_epoch,
        is_fetch: true,
        wants_records: query(call, request).is_some(),
        ..Default::default()
    };
    for (key, partition) in partitions {
        change.has_acknowledgements |= !partition.acknowledgement_batches.is_empty();
        change.added.push(key);
    }
    for topic in &request.forgotten_topics_data {
        let partitions = topic.partitions.iter();
        change
            .forgotten
            .extend(partitions.map(|partition| key(topic.topic_id, *partition)));
    }
    let number = || call.gateway.next_share_session();
    let sessions = &call.connection.share_sessions;
    let turn = sessions.begin(&consumer, change, number)?;
    if !request.topics.is_empty() {
        let image = call.gateway.metadata().peek();
        sessions.limit_unknown_partitions(&consumer, |key| image.partition(key).is_some());
    }
    Ok(BegunFetch { consumer, turn })
}

fn key(topic_id: uuid::Uuid, partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId(topic_id), partition)
}

type FetchReply = (ShareFetchResponse, Option<MemoryPermit>);

async fn handle(call: &Call, request: ShareFetchRequest, begun: BegunFetch) -> Result<FetchReply, ErrorCode> {
    let BegunFetch { consumer, turn } = begun;
    let mut query = query(call, &request);
    let mut memory = None;
    if let Some(query) = query.as_mut().filter(|_| turn.session.is_behind()) {
        memory = reserve(call, query).await;
    }
    if let Some(query) = query.as_mut().filter(|_| memory.is_none()) {
        query.max_bytes = query.max_bytes.min(REPLY_BYTES.max(query.min_bytes));
    }
    let exchange = ShareExchange {
        is_renew: request.is_renew_ack,
        acknowledgements: acknowledgements(request),
        query,
    };
    let image = call.gateway.metadata().image();
    let answers = exchange.send(call, &image, &consumer, &turn).await;
    let answers = end_if_lost(call, &consumer, answers)?;
    call.charge(QuotaKey::ConsumerByteRate, answers.bytes as f64);
    let memory = match memory {
        Some(mut memory) => {
            memory.resize(answers.bytes);
            memory
        }
        // The records are locked for this consumer, so the reply is not dropped.
        None => {
            let reserved = call.gateway.memory().try_reserve_reply(answers.bytes);
            reserved.unwrap_or_else(|| call.gateway.memory().take(answers.bytes))
        }
    };
    Ok((respond(call, &image, &consumer, &turn, answers), Some(memory)))
}

/// Ends the session if a broker does not know it any more. The consumer then begins a new one. If a reply is lost, the
/// session continues without the records that the consumer may not know.
pub(super) fn end_if_lost(
    call: &Call,
    consumer: &ShareConsumer,
    answers: Result<ShareAnswers, ErrorCode>,
) -> Result<ShareAnswers, ErrorCode> {
    let sessions = &call.connection.share_sessions;
    match &answers {
        Ok(answers) if answers.is_reply_lost => {
            sessions.release_records(consumer, call.gateway.next_share_session());
        }
        Ok(_) => {}
        Err(_) => sessions.end(consumer),
    }
    answers
}

/// The limits of a fetch. `None` = the request only acknowledges records, or ends the session.
fn query(call: &Call, request: &ShareFetchRequest) -> Option<ShareFetchQuery> {
    let not_negative = |n: i32| u32::try_from(n).unwrap_or(0);
    let bytes_max = call.gateway.config().fetch_bytes_max.min(call.fetch_burst());
    let query = ShareFetchQuery {
        max_wait_ms: max_wait_ms(call, request),
        min_bytes: not_negative(request.min_bytes).min(bytes_max),
        max_bytes: not_negative(request.max_bytes).min(bytes_max),
        max_records: not_negative(request.max_records),
        batch_size: not_negative(request.batch_size),
        is_record_limit_strict: request.share_acquire_mode == 1,
        partitions: Vec::new(),
    };
    let wants_records = query.max_bytes > 0 && query.max_records > 0 && request.share_session_epoch >= 0;
    wants_records.then_some(query)
}

/// Reserves memory for a large reply. `None` = the consumer gets a small one.
async fn reserve(call: &Call, query: &mut ShareFetchQuery) -> Option<MemoryPermit> {
    let most = usize::try_from(query.max_bytes).unwrap_or(usize::MAX);
    let most = most.min(call.connection.reply_limit.bytes().max(BACKLOG_REPLY_BYTES_MIN));
    let reserved = call.gateway.memory().reserve_reply(BACKLOG_REPLY_BYTES_MIN, most);
    let reserved = timeout(MEMORY_WAIT_MAX, reserved).await.ok()?;
    query.max_bytes = u32::try_from(reserved.bytes().min(most))
        .unwrap_or(u32::MAX)
        .max(1);
    query.max_wait_ms = query.max_wait_ms.min(BACKLOG_WAIT_MS);
    Some(reserved)
}

fn acknowledgements(request: ShareFetchRequest) -> Vec<(TopicIdPartition, Vec<ShareAcknowledgementBatch>)> {
    let batch = |batch: AcknowledgementBatch| {
        acknowledgement_batch(batch.first_offset, batch.last_offset, &batch.acknowledge_types)
    };
    let mut all = Vec::new();
    for topic in request.topics {
        for partition in topic.partitions {
            if !partition.acknowledgement_batches.is_empty() {
                let batches = partition.acknowledgement_batches.into_iter().map(batch);
                all.push((key(topic.topic_id, partition.partition_index), batches.collect()));
            }
        }
    }
    all
}

/// The first response of a session lists all partitions. Later ones list those with records, errors or
/// acknowledgements.
fn respond(
    call: &Call,
    image: &Image,
    consumer: &ShareConsumer,
    turn: &SessionTurn,
    mut answers: ShareAnswers,
) -> ShareFetchResponse {
    let mut response = ShareFetchResponse {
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
        let is_news = answer.fetch_error.is_some() || answer.is_acknowledged || !answer.acquired.is_empty();
        if !(is_news || turn.is_first) {
            continue;
        }
        let data = partition_data(key.partition, answer);
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == key.topic_id.0 => topic.partitions.push(data),
            _ => response.responses.push(ShareFetchableTopicResponse {
                topic_id: key.topic_id.0,
                partitions: vec![data],
            }),
        }
    }
    response
}

fn partition_data(partition_index: i32, answer: PartitionAnswer) -> PartitionData {
    let (leader_id, leader_epoch) = leader_of(&answer);
    PartitionData {
        partition_index,
        error_code: kafka(answer.fetch_error.unwrap_or(ErrorCode::None)),
        acknowledge_error_code: kafka(answer.acknowledge_error.unwrap_or(ErrorCode::None)),
        current_leader: LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        },
        records: answer.records,
        acquired_records: answer
            .acquired
            .into_iter()
            .map(|records| AcquiredRecords {
                first_offset: records.first_offset,
                last_offset: records.last_offset,
                delivery_count: i16::try_from(records.delivery_count).unwrap_or(i16::MAX),
            })
            .collect(),
        ..Default::default()
    }
}
