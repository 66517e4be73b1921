//! Fetch (key 1): a long poll over all requested partitions, whichever brokers lead them. Records pass through
//! unchanged.

mod backlog;
mod broker_requests;
mod message_sets;
mod partition_data;
mod tail;

use std::time::Duration;

use strom_kafka_codec::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use strom_kafka_codec::messages::{FetchRequest, FetchResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_metadata::Image;
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::FetchHead;
use strom_security::quota::QuotaKey;
use strom_types::{BrokerId, ErrorCode};
use tokio::time::Instant;

use self::partition_data::unchanged;
use super::call::decode;
use super::nodes::Node;
use super::{Call, Reply, Start};
use crate::brokers::LeaderRequest;
use crate::error_codes::kafka;
use crate::fetch_sessions::{NamedPartition, SessionFetch};
use crate::net::MemoryPermit;
use crate::slow_requests::LeaderTimes;

const LEADER_HINTS_SINCE_VERSION: i16 = 16;
/// From this version on, partitions have tagged fields for the current leader and the diverging epoch.
const LEADER_EPOCHS_SINCE_VERSION: i16 = 12;
const READ_COMMITTED: i8 = 1;
/// The broker replies within the client's maximum wait. If it is later than that by this margin, the stream is
/// considered broken.
const REPLY_MARGIN: Duration = Duration::from_secs(10);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    Start::Now(Box::pin(async move {
        let request = decode::<FetchRequest>(&call, body)?;
        let (mut response, memory) = handle(&call, request).await;
        Ok(Reply::Frame(call.encode::<FetchRequest>(&mut response)?, memory))
    }))
}

/// The parameters of a fetch that apply to all its partitions.
#[derive(Clone)]
struct FetchParams {
    max_wait_ms: u32,
    min_bytes: u32,
    max_bytes: u32,
    read_committed: bool,
    /// The request has a replica id, which clients may not use.
    claims_replica_id: bool,
    /// The consumer's rack, if it may read from followers.
    rack: Option<ByteStr>,
}

/// The merged replies of the brokers.
struct FetchAnswers {
    /// In the order of the requested partitions. `None` = nothing new.
    replies: Vec<Option<PartitionData>>,
    /// Total size of the records.
    bytes: usize,
    memory: Option<MemoryPermit>,
}

async fn handle(call: &Call, request: FetchRequest) -> (FetchResponse, Option<MemoryPermit>) {
    let params = params(call, &request);
    let now = call.gateway.clock().mono();
    let fetch = match call.gateway.sessions().begin(now, call.version, request) {
        Ok(fetch) => fetch,
        Err(code) => {
            let refused = FetchResponse {
                error_code: kafka(code),
                ..Default::default()
            };
            return (refused, None);
        }
    };
    let image = call.gateway.metadata().image();
    let asks_followers = params.rack.is_some();
    let mut answers = match call.version >= message_sets::RECORD_BATCHES_SINCE_VERSION {
        true => answer(call, &image, &fetch, params).await,
        false => Box::pin(message_sets::read(call, &image, &fetch, params)).await,
    };
    if asks_followers && answers.withdraw_errors() {
        call.connection.follower_reads.record_failure(now);
    }
    call.charge(QuotaKey::ConsumerByteRate, answers.bytes as f64);
    record_position(call, &fetch, &answers.replies);
    (respond(call, &image, &fetch, answers.replies), answers.memory)
}

fn params(call: &Call, request: &FetchRequest) -> FetchParams {
    let not_negative = |n: i32| u32::try_from(n).unwrap_or(0);
    let bytes_max = call.gateway.config().fetch_bytes_max.min(call.fetch_burst());
    let from_followers = call.gateway.config().rack_aware_reads
        && !request.rack_id.is_empty()
        && call
            .connection
            .follower_reads
            .are_allowed(call.gateway.clock().mono());
    FetchParams {
        max_wait_ms: not_negative(request.max_wait_ms).min(call.gateway.config().fetch_wait_ms_max),
        min_bytes: not_negative(request.min_bytes).min(bytes_max),
        max_bytes: not_negative(request.max_bytes).min(bytes_max),
        read_committed: request.isolation_level == READ_COMMITTED,
        claims_replica_id: request.replica_id >= 0 || request.replica_state.replica_id >= 0,
        rack: from_followers.then(|| request.rack_id.clone()),
    }
}

/// Reads a backlog as fast as memory allows. A consumer without a backlog waits for new records.
async fn answer(call: &Call, image: &Image, fetch: &SessionFetch, mut params: FetchParams) -> FetchAnswers {
    if call.connection.read_position.is_behind(&fetch.requested) {
        let begun = Instant::now();
        if let Some(answers) = backlog::read(call, image, fetch, &params).await {
            return answers;
        }
        let waited = u32::try_from(begun.elapsed().as_millis()).unwrap_or(u32::MAX);
        params.max_wait_ms = params.max_wait_ms.saturating_sub(waited);
    }
    let mut answers = tail::read(call, image, fetch, &params).await;
    answers.memory = call.gateway.memory().try_reserve_reply(answers.bytes);
    if answers.memory.is_some() {
        return answers;
    }
    // There is no memory for the reply. It is dropped, and fetched again once there is.
    drop(answers);
    params.min_bytes = 0;
    backlog::read(call, image, fetch, &params)
        .await
        .unwrap_or_else(|| FetchAnswers::empty(fetch))
}

impl FetchAnswers {
    /// Drops the errors of followers. The consumer fetches again, and then gets the leader's answer.
    fn withdraw_errors(&mut self) -> bool {
        let failed = self
            .replies
            .iter_mut()
            .flatten()
            .filter(|data| data.error_code != 0);
        failed.map(|data| *data = unchanged(data.partition_index)).count() > 0
    }

    fn empty(fetch: &SessionFetch) -> Self {
        FetchAnswers {
            replies: fetch.requested.iter().map(|_| None).collect(),
            bytes: 0,
            memory: None,
        }
    }
}

fn record_position(call: &Call, fetch: &SessionFetch, replies: &[Option<PartitionData>]) {
    let ends = fetch.requested.iter().zip(replies).filter_map(|(wanted, reply)| {
        let data = reply.as_ref().filter(|data| data.error_code == 0)?;
        // With read_committed, the consumer reads up to the last stable offset.
        let end = match data.aborted_transactions {
            Some(_) => data.last_stable_offset,
            None => data.high_watermark,
        };
        Some((wanted, end))
    });
    let is_complete = replies.iter().all(Option::is_some);
    call.connection.read_position.record(ends, is_complete);
}

/// Records the duration of a broker's reply, with the partitions.
fn record_times(
    call: &Call,
    leader: &LeaderRequest,
    fetch: &SessionFetch,
    indexes: &[usize],
    reply: Option<&SplicedMessage<FetchHead>>,
) {
    let times = reply.and_then(|reply| reply.head.times);
    leader.complete(times.map(LeaderTimes::from), || {
        let image = call.gateway.metadata().image();
        let wanted = indexes.iter().filter_map(|&index| fetch.requested.get(index));
        wanted.filter_map(move |wanted| {
            let NamedPartition {
                topic,
                topic_id,
                partition,
            } = &wanted.key;
            let name = match topic.as_str() {
                "" => &*image.topic(*topic_id)?.name,
                name => name,
            };
            Some(format!("{name}-{partition}"))
        })
    });
}

/// Builds the reply, grouped by topic in the order of the request. A session's reply leaves out unchanged partitions.
fn respond(
    call: &Call,
    image: &Image,
    fetch: &SessionFetch,
    replies: Vec<Option<PartitionData>>,
) -> FetchResponse {
    let answered = fetch.requested.iter().zip(replies).filter_map(|(wanted, reply)| {
        // In an incremental reply, a missing partition means that it is unchanged.
        let ends = reply.or_else(|| (!fetch.is_incremental()).then(|| unchanged(wanted.key.partition)));
        Some((wanted.key.clone(), ends?))
    });
    let changed = call.gateway.sessions().filter(fetch, answered.collect());
    let mut response = FetchResponse {
        session_id: fetch.session_id,
        ..Default::default()
    };
    if call.version >= LEADER_HINTS_SINCE_VERSION {
        response.node_endpoints = hints(call, image, &changed);
    }
    for (key, mut data) in changed {
        if call.version < LEADER_EPOCHS_SINCE_VERSION {
            // Older versions do not have these fields, and would fail to encode.
            data.current_leader = LeaderIdAndEpoch::default();
            data.diverging_epoch = EpochEndOffset::default();
        }
        match response.responses.last_mut() {
            Some(topic) if topic.topic_id == key.topic_id.0 && topic.topic == key.topic => {
                topic.partitions.push(data);
            }
            _ => response.responses.push(FetchableTopicResponse {
                topic: key.topic,
                topic_id: key.topic_id.0,
                partitions: vec![data],
            }),
        }
    }
    response
}

/// Returns the addresses of the leaders that partitions name (KIP-951).
fn hints(call: &Call, image: &Image, changed: &[(NamedPartition, PartitionData)]) -> Vec<NodeEndpoint> {
    let mut leaders: Vec<i32> = changed
        .iter()
        .map(|(_, data)| data.current_leader.leader_id)
        .filter(|id| *id >= 0)
        .collect();
    leaders.sort_unstable();
    leaders.dedup();
    let endpoint = |id: i32| {
        let node = Node::of(call, image.broker(BrokerId(id))?);
        Some(NodeEndpoint {
            node_id: node.id,
            host: node.host,
            port: node.port,
            rack: node.rack,
        })
    };
    leaders.into_iter().filter_map(endpoint).collect()
}

/// The error codes for partitions that do not exist.
const UNKNOWN: [i16; 2] = [
    ErrorCode::UnknownTopicOrPartition as i16,
    ErrorCode::UnknownTopicId as i16,
];

/// An error ends the wait for records. As in Kafka, an unknown partition does not, because a client that keeps
/// requesting one beside other partitions would never pause.
fn is_urgent(data: &PartitionData) -> bool {
    data.error_code != 0 && !UNKNOWN.contains(&data.error_code)
}
