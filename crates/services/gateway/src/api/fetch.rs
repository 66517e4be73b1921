//! Fetch (key 1): a long poll over all requested partitions, whichever brokers lead them. Records pass through
//! unchanged.

mod backlog;
mod broker_requests;
mod leader_ends;
mod message_sets;
mod partition_data;
mod tail;

use std::time::Duration;

use strom_kafka_codec::messages::fetch_response::{
    EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use strom_kafka_codec::messages::{FetchRequest, FetchResponse};
use strom_kafka_codec::{ByteStr, Decoder, LEADER_RACK};
use strom_metadata::Image;
use strom_proto::local_channel::{FileRange, FileRanges};
use strom_proto::splice::SplicedMessage;
use strom_proto::v1::{FetchHead, FetchPartition};
use strom_security::quota::QuotaKey;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};
use tokio::time::{Instant, sleep};

use self::leader_ends::LeaderEnd;
use self::partition_data::unchanged;
use super::call::decode;
use super::nodes::Node;
use super::{Call, Reply, Start};
use crate::brokers::LeaderRequest;
use crate::error_codes::kafka;
use crate::fetch_sessions::{NamedPartition, SessionFetch};
use crate::metrics::Direction;
use crate::net::{FileReply, MemoryPermit, RequestFailure};
use crate::slow_requests::LeaderTimes;

const LEADER_HINTS_SINCE_VERSION: i16 = 16;
/// From this version on, partitions have tagged fields for the current leader and the diverging epoch.
const LEADER_EPOCHS_SINCE_VERSION: i16 = 12;
const PREFERRED_REPLICA_SINCE_VERSION: i16 = 11;
const READ_COMMITTED: i8 = 1;
/// The broker replies within the client's maximum wait. If it is later than that by this margin, the stream is
/// considered broken.
const REPLY_MARGIN: Duration = Duration::from_secs(10);

pub(super) fn start(call: Call, body: Decoder) -> Start {
    Start::Now(Box::pin(async move {
        let request = decode::<FetchRequest>(&call, body)?;
        handle(&call, request).await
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
    may_ask_followers: bool,
    /// The consumer's rack, if it counts.
    client_rack: Option<ByteStr>,
    /// Whether records can be sent from files, unchanged and without TLS.
    sends_files: bool,
}

/// The merged replies of the brokers.
struct FetchAnswers {
    /// In the order of the requested partitions. `None` = nothing new.
    replies: Vec<Option<PartitionData>>,
    /// The replies that a broker may give as a follower.
    from_followers: Vec<usize>,
    /// Those of them whose ends the leader must confirm, because the consumer has not asked for a follower.
    unconfirmed: Vec<(usize, FetchPartition)>,
    /// The ends that leaders have returned during the wait for records. These replies are not in `unconfirmed`.
    leader_ends: Vec<(usize, LeaderEnd)>,
    /// The partitions for which the consumer is sent to a follower's own gateway.
    redirected: Vec<TopicIdPartition>,
    /// The rest of the records of those replies that have only their beginning.
    ranges: FileRanges,
    /// Total size of the records.
    bytes: usize,
    memory: Option<MemoryPermit>,
}

async fn handle(call: &Call, request: FetchRequest) -> Result<Reply, RequestFailure> {
    let mut params = params(call, &request);
    let read_committed = params.read_committed;
    let now = call.gateway.clock().mono();
    let brokers = || call.gateway.metadata().peek().brokers().count();
    let fetch = match call.gateway.sessions().begin(now, call.version, request, brokers) {
        Ok(fetch) => fetch,
        Err(code) => {
            let mut refused = FetchResponse {
                error_code: kafka(code),
                ..Default::default()
            };
            return Ok(Reply::Frame(call.encode(&mut refused)?, None));
        }
    };
    let pause = call.connection.follower_reads.pause(now);
    if !pause.is_zero() && !call.connection.read_position.is_behind(&fetch.requested) {
        let begun = Instant::now();
        sleep(pause).await;
        params.deduct_wait(begun);
    }
    let image = call.gateway.metadata().image();
    let mut answers = match call.version >= message_sets::RECORD_BATCHES_SINCE_VERSION {
        true => answer_from_nearest(call, &image, &fetch, params).await,
        false => Box::pin(message_sets::read(call, &image, &fetch, params)).await,
    };
    // Records that a follower cannot return yet are no backlog.
    record_position(call, &fetch, &answers.replies);
    if !answers.from_followers.is_empty() {
        Box::pin(leader_ends::confirm(call, &fetch, read_committed, &mut answers)).await;
    }
    call.charge(QuotaKey::ConsumerByteRate, answers.bytes as f64);
    call.connection.redirects.record(now, &answers.redirected);
    let missing = answers.missing_bytes();
    let mut response = respond(call, &image, &fetch, answers.replies);
    let (frame, gaps) = call.encode_with_gaps(&mut response, missing)?;
    Ok(match answers.ranges.is_empty() {
        true => Reply::Frame(frame, answers.memory),
        false => Reply::WithFiles(
            FileReply::new(frame, &gaps, answers.ranges.into_values().collect())?,
            answers.memory,
        ),
    })
}

fn params(call: &Call, request: &FetchRequest) -> FetchParams {
    let not_negative = |n: i32| u32::try_from(n).unwrap_or(0);
    let bytes_max = call.gateway.config().fetch_bytes_max.min(call.fetch_burst());
    let has_rack = call.gateway.config().rack_aware_reads && !request.rack_id.is_empty();
    let takes_batches = call.version >= message_sets::RECORD_BATCHES_SINCE_VERSION;
    let follower_reads = &call.connection.follower_reads;
    FetchParams {
        max_wait_ms: not_negative(request.max_wait_ms).min(call.gateway.config().fetch_wait_ms_max),
        min_bytes: not_negative(request.min_bytes).min(bytes_max),
        max_bytes: not_negative(request.max_bytes).min(bytes_max),
        read_committed: request.isolation_level == READ_COMMITTED,
        claims_replica_id: request.replica_id >= 0 || request.replica_state.replica_id >= 0,
        may_ask_followers: takes_batches
            && request.rack_id.as_str() != LEADER_RACK
            && follower_reads.are_allowed(call.gateway.clock().mono()),
        client_rack: has_rack.then(|| request.rack_id.clone()),
        sends_files: takes_batches && sends_files(call),
    }
}

fn sends_files(call: &Call) -> bool {
    // A disk that hangs can occupy all threads. Records from other disks are then copied.
    let has_thread = || call.gateway.file_send_permits().available_permits() > 0;
    call.gateway.config().zero_copy && !call.connection.protocol.has_tls() && has_thread()
}

/// If a follower fails, the leaders answer instead.
async fn answer_from_nearest(
    call: &Call,
    image: &Image,
    fetch: &SessionFetch,
    mut params: FetchParams,
) -> FetchAnswers {
    let begun = Instant::now();
    let answers = answer(call, image, fetch, params.clone()).await;
    if !answers.has_error_of_follower() {
        return answers;
    }
    drop(answers);
    call.connection
        .follower_reads
        .record_failure(call.gateway.clock().mono());
    params.may_ask_followers = false;
    params.deduct_wait(begun);
    Box::pin(answer(call, image, fetch, params)).await
}

/// Reads a backlog as fast as memory allows. A consumer without a backlog waits for new records.
async fn answer(call: &Call, image: &Image, fetch: &SessionFetch, mut params: FetchParams) -> FetchAnswers {
    if call.connection.read_position.is_behind(&fetch.requested) {
        let begun = Instant::now();
        if let Some(answers) = backlog::read(call, image, fetch, &params).await {
            return answers;
        }
        params.deduct_wait(begun);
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

impl FetchParams {
    fn deduct_wait(&mut self, begun: Instant) {
        let waited = u32::try_from(begun.elapsed().as_millis()).unwrap_or(u32::MAX);
        self.max_wait_ms = self.max_wait_ms.saturating_sub(waited);
    }
}

impl FetchAnswers {
    fn has_error_of_follower(&self) -> bool {
        let replies = self
            .from_followers
            .iter()
            .filter_map(|index| self.replies.get(*index));
        replies.flatten().any(|data| data.error_code != 0)
    }

    /// The length of the file range for each reply with records. The response has all of these replies, in this order.
    fn missing_bytes(&self) -> Vec<usize> {
        if self.ranges.is_empty() {
            return Vec::new();
        }
        let missing = self.replies.iter().enumerate().filter_map(|(index, reply)| {
            reply
                .as_ref()?
                .records
                .as_ref()
                .filter(|records| !records.is_empty())?;
            Some(self.ranges.get(&index).map_or(0, FileRange::remaining))
        });
        missing.collect()
    }

    fn empty(fetch: &SessionFetch) -> Self {
        FetchAnswers {
            replies: fetch.requested.iter().map(|_| None).collect(),
            from_followers: Vec::new(),
            unconfirmed: Vec::new(),
            leader_ends: Vec::new(),
            redirected: Vec::new(),
            ranges: FileRanges::new(),
            bytes: 0,
            memory: None,
        }
    }
}

/// With `read_committed`, the consumer reads up to the last stable offset.
fn readable_end(data: &PartitionData) -> i64 {
    match data.aborted_transactions {
        Some(_) => data.last_stable_offset,
        None => data.high_watermark,
    }
}

fn record_position(call: &Call, fetch: &SessionFetch, replies: &[Option<PartitionData>]) {
    let ends = fetch.requested.iter().zip(replies).filter_map(|(wanted, reply)| {
        let data = reply.as_ref().filter(|data| data.error_code == 0)?;
        Some((wanted, readable_end(data)))
    });
    let is_complete = replies.iter().all(Option::is_some);
    call.connection.read_position.record(ends, is_complete);
}

/// Records the size and the duration of a broker's reply, with the partitions.
fn record_reply(
    call: &Call,
    leader: &LeaderRequest,
    fetch: &SessionFetch,
    indexes: &[usize],
    reply: Option<&SplicedMessage<FetchHead>>,
) {
    let bytes = reply.map_or(0, |reply| reply.payload.len());
    call.gateway
        .count_exchanged(&leader.broker, Direction::Received, bytes);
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

/// An error or a redirect ends the wait for records. As in Kafka, an unknown partition does not, because a client that keeps
/// requesting one beside other partitions would never pause.
fn is_urgent(data: &PartitionData) -> bool {
    (data.error_code != 0 && !UNKNOWN.contains(&data.error_code)) || data.preferred_read_replica >= 0
}
