//! Fetches records from the source.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use strom_kafka_client::{Client, Connection, Deadline, KafkaError};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::fetch_request::{FetchPartition, FetchTopic};
use strom_kafka_codec::messages::fetch_response::PartitionData;
use strom_kafka_codec::messages::{FetchRequest, FetchResponse};
use strom_locks::Mutex;
use strom_mirror::{SourceExtent, SourceLeader, SourceRecords};
use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use tokio::task::yield_now;

use super::super::fetched_batches::{FetchFault, FetchedBatches};
use super::{Copier, Reply};

/// How long the source may wait for new records.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// The same if writes are forwarded: they are acknowledged only when they are copied, and a partition that is not in the
/// fetch waits for the next one.
const FORWARDING_WAIT_MAX: Duration = Duration::from_millis(100);
const URGENT_WAIT_MAX: Duration = Duration::from_millis(5);
/// How much longer a reply may take.
const REPLY_SLACK: Duration = Duration::from_secs(30);
/// Limits of a reply and of one partition in it. A larger first batch is returned anyway.
const REPLY_BYTES_MAX: i32 = 16 << 20;
const PARTITION_BYTES_MAX: i32 = 4 << 20;

/// A partition in a request.
struct RequestedOffset {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    topic: Arc<str>,
    leader: SourceLeader,
    offset: Offset,
}

/// The next fetch from a broker.
#[derive(Default)]
struct DueFetch {
    requested: Vec<RequestedOffset>,
    is_urgent: bool,
}

pub(super) struct FetchReply {
    broker: i32,
    requested: Vec<RequestedOffset>,
    response: Result<FetchResponse, KafkaError>,
}

impl Copier {
    /// Sends a fetch to each broker of the source that has none in flight.
    pub(super) fn request_records(&mut self, client: &Arc<Client>) {
        let quota = &self.broker.context().replication_quotas().mirror;
        if quota.is_limited() && quota.exceeded_until().is_some() {
            return;
        }
        self.turn = self.turn.wrapping_add(1);
        for (broker, due) in self.due_fetches() {
            let mut requested = due.requested;
            if requested.is_empty() {
                continue;
            }
            let wait = match (due.is_urgent, self.mirror.settings.forwards_writes) {
                (true, _) => URGENT_WAIT_MAX,
                (false, true) => FORWARDING_WAIT_MAX,
                (false, false) => WAIT_MAX,
            };
            let turn = self.turn.checked_rem(requested.len()).unwrap_or(0);
            requested.rotate_left(turn);
            self.busy.insert(broker);
            let (client, connections) = (Arc::clone(client), Arc::clone(&self.connections));
            self.in_flight.push(Box::pin(async move {
                let response = fetch(&client, &connections, broker, &requested, wait).await;
                Reply::Fetched(FetchReply {
                    broker,
                    requested,
                    response,
                })
            }));
        }
    }

    /// What to fetch now, by broker of the source.
    fn due_fetches(&self) -> HashMap<i32, DueFetch> {
        let now = self.now();
        let mut due: HashMap<i32, DueFetch> = HashMap::new();
        for (key, copy) in self.copies.iter().filter(|(_, copy)| !copy.is_beginning) {
            let topic = copy.partition.topic();
            let leader = self.leaders.get(topic, key.partition);
            let Some(leader) = leader.filter(|leader| !self.busy.contains(&leader.broker)) else {
                continue;
            };
            let Some(position) = copy.position() else {
                continue;
            };
            let fetch = due.entry(leader.broker).or_default();
            fetch.is_urgent |= copy.core.is_urgent(&position);
            if let Some(offset) = copy.core.next_fetch(now, &position, leader) {
                fetch.requested.push(RequestedOffset {
                    key: *key,
                    leader_epoch: copy.leader_epoch,
                    topic: Arc::clone(topic),
                    leader,
                    offset,
                });
            }
        }
        due
    }

    pub(super) async fn take_records(&mut self, reply: FetchReply) {
        let FetchReply {
            broker,
            requested,
            response,
        } = reply;
        self.busy.remove(&broker);
        let response = match response {
            Ok(response) => response,
            Err(error) => return self.fetch_failed(broker, &requested, &error),
        };
        let by_partition = requested
            .iter()
            .map(|one| ((&*one.topic, one.key.partition), one));
        let by_partition: HashMap<(&str, i32), &RequestedOffset> = by_partition.collect();
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let has_records =
            partitions.any(|data| data.records.as_ref().is_some_and(|records| !records.is_empty()));
        for topic in response.responses {
            for partition in topic.partitions {
                let key = (topic.topic.as_str(), partition.partition_index);
                if let Some(one) = by_partition.get(&key) {
                    self.take_partition(one, partition, has_records);
                    // Checking and copying a few megabytes takes milliseconds.
                    yield_now().await;
                }
            }
        }
    }

    fn fetch_failed(&mut self, broker: i32, requested: &[RequestedOffset], error: &KafkaError) {
        self.connections.lock().remove(&broker);
        let (now, problem) = (self.now(), error.to_string());
        for one in requested {
            self.leaders.forget(&one.topic);
            if let Some(copy) = self.copies.get_mut(&one.key) {
                copy.core.on_unavailable(now, problem.clone());
            }
        }
    }

    /// `has_records` = the reply has records of any partition.
    fn take_partition(&mut self, requested: &RequestedOffset, data: PartitionData, has_records: bool) {
        let now = self.now();
        let copy = self.copies.get_mut(&requested.key);
        let Some(copy) =
            copy.filter(|copy| copy.leader_epoch == requested.leader_epoch && !copy.is_beginning)
        else {
            return;
        };
        let Some(position) = copy.position() else {
            return;
        };
        match ErrorCode::try_from(i32::from(data.error_code)).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => return copy.core.on_out_of_range(),
            code => {
                let problem = format!("the source does not return records: {code}");
                copy.core.on_unavailable(now, problem);
                return self.leaders.forget(&requested.topic);
            }
        }
        let records = data.records.unwrap_or_default();
        let quota = &self.broker.context().replication_quotas().mirror;
        if quota.is_limited() {
            quota.record(records.len());
        }
        let mut effects = Vec::new();
        let fetched = match FetchedBatches::check(&records) {
            Ok(fetched) => fetched,
            Err(FetchFault::Damaged(problem)) => return copy.core.on_unavailable(now, problem),
            Err(FetchFault::Permanent(failure)) => {
                copy.core.on_unusable(failure, &mut effects);
                return self.carry_out(requested.key, effects, None);
            }
        };
        let next = fetched.last().map(|last| last.last_offset + 1);
        let described = SourceRecords {
            leader: requested.leader,
            extent: SourceExtent {
                // The oldest versions do not return it.
                start: match data.log_start_offset {
                    -1 => position.start,
                    start => start,
                },
                end: data.high_watermark,
            },
            first: fetched.first(),
            may_be_left_out: has_records,
            next_offset: next.unwrap_or(requested.offset),
        };
        copy.core.on_fetched(now, &position, &described, &mut effects);
        self.carry_out(requested.key, effects, Some(&fetched));
    }
}

async fn fetch(
    client: &Client,
    connections: &Mutex<HashMap<i32, Arc<Connection>>>,
    broker: i32,
    requested: &[RequestedOffset],
    wait: Duration,
) -> Result<FetchResponse, KafkaError> {
    let open = connections.lock().get(&broker).cloned();
    let connection = match open.filter(|open| !open.is_broken() && !open.expires_soon()) {
        Some(connection) => connection,
        None => {
            let connection = client.open_connection(broker).await?;
            connections.lock().insert(broker, Arc::clone(&connection));
            connection
        }
    };
    let deadline = Deadline::after(wait + REPLY_SLACK);
    let response = connection.call(deadline, |_| request(requested, wait)).await?;
    KafkaError::check("fetching", response.error_code, None)?;
    Ok(response)
}

fn request(requested: &[RequestedOffset], wait: Duration) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for one in requested {
        let partition = FetchPartition {
            partition: one.key.partition,
            current_leader_epoch: one.leader.epoch,
            fetch_offset: one.offset,
            partition_max_bytes: PARTITION_BYTES_MAX,
            ..Default::default()
        };
        match topics.last_mut().filter(|topic| *topic.topic == *one.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic {
                topic: ByteStr::from(one.topic.to_string()),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    FetchRequest {
        max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes: REPLY_BYTES_MAX,
        topics,
        ..Default::default()
    }
}
