//! Writes batches to the source cluster, each of them once.
//!
//! Kafka handles the requests of a connection one after the other. So each broker gets several connections, and a
//! request has the waiting batches of all partitions.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use strom_broker_core::partition::OFFSET_MAX;
use strom_kafka_client::{Client, Connection, Deadline, KafkaError, TopicPartition};
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::produce_request::{PartitionProduceData, TopicProduceData};
use strom_kafka_codec::messages::produce_response::PartitionProduceResponse;
use strom_kafka_codec::messages::{ProduceRequest, ProduceResponse};
use strom_locks::Mutex;
use strom_types::{ErrorCode, Offset, WallMs};
use thiserror::Error;
use tokio::sync::oneshot;

const CONNECTIONS_MAX: usize = 8;
/// Limit of what is sent on a connection at once. A larger first write is sent anyway.
const REQUEST_BYTES_MAX: usize = 8 << 20;
/// A batch is not sent later than this. Together with the next limit, it is less than `LATE_WRITE_MAX`.
const QUEUED_MAX: Duration = Duration::from_secs(3);
const REPLY_MAX: Duration = Duration::from_secs(10);

/// Errors that Kafka returns before it writes, because of the batch itself.
const BATCH_ERRORS: [ErrorCode; 10] = [
    ErrorCode::CorruptMessage,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::UnsupportedForMessageFormat,
    ErrorCode::UnsupportedCompressionType,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];
/// The same because of the cluster's state or the mirror's permissions. NOT_LEADER_OR_FOLLOWER can also follow a write.
const CLUSTER_ERRORS: [ErrorCode; 4] = [
    ErrorCode::NotEnoughReplicas,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

/// Where the source has put a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceAppend {
    pub(crate) base_offset: Offset,
    pub(crate) log_append_time: Option<WallMs>,
    pub(crate) log_start: Offset,
}

#[derive(Clone, Debug, Error)]
pub(crate) enum SourceWriteError {
    /// Nothing was written.
    #[error("the source refuses a batch: {0}")]
    Invalid(ErrorCode),
    /// Nothing was written.
    #[error("cannot write to the source: {0}")]
    Unavailable(String),
    #[error("the source does not confirm a write: {0}")]
    Indeterminate(String),
}

type WriteResult = Result<SourceAppend, SourceWriteError>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct SourceProducer {
    client: Arc<Client>,
    brokers: Arc<Mutex<HashMap<i32, BrokerQueue>>>,
}

#[derive(Default)]
struct BrokerQueue {
    writes: VecDeque<QueuedWrite>,
    idle: Vec<Arc<Connection>>,
    senders: usize,
}

/// Batches of one partition that are written in their order.
struct QueuedWrite {
    key: TopicPartition,
    batches: Vec<Bytes>,
    queued: Instant,
    written: oneshot::Sender<Vec<WriteResult>>,
}

impl SourceProducer {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        SourceProducer {
            client,
            brokers: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Pipelines batches on one connection, and returns an outcome for each one. A success means that the source's
    /// followers have the batch. Pipelines that are in flight together are written in any order.
    pub(crate) async fn write(
        &self,
        broker: i32,
        key: TopicPartition,
        batches: Vec<Bytes>,
    ) -> Vec<WriteResult> {
        let ((written, outcomes), count) = (oneshot::channel(), batches.len());
        let write = QueuedWrite {
            key,
            batches,
            queued: Instant::now(),
            written,
        };
        self.with_queue(broker, |queue| {
            queue.writes.push_back(write);
            if queue.senders < CONNECTIONS_MAX {
                queue.senders += 1;
                tokio::spawn(self.clone().send_queued(broker));
            }
        });
        let stopped = |_| vec![Err(SourceWriteError::Indeterminate("the broker stops".to_owned())); count];
        confirmed(outcomes.await.unwrap_or_else(stopped))
    }

    fn with_queue<T>(&self, broker: i32, change: impl FnOnce(&mut BrokerQueue) -> T) -> T {
        change(self.brokers.lock().entry(broker).or_default())
    }

    /// Sends requests until no batch waits.
    async fn send_queued(self, broker: i32) {
        while self.with_queue(broker, BrokerQueue::keeps_sender) {
            let connection = match self.with_queue(broker, BrokerQueue::idle_connection) {
                Some(idle) => Ok(idle),
                None => self.client.open_connection(broker).await,
            };
            let writes = self.with_queue(broker, BrokerQueue::next_writes);
            match connection {
                Ok(connection) => {
                    if send(&connection, writes).await {
                        self.with_queue(broker, |queue| queue.idle.push(connection));
                    }
                }
                Err(error) => writes
                    .into_iter()
                    .for_each(|write| write.refuse(&error.to_string())),
            }
        }
    }
}

/// Only the last batch of a pipeline waits for the source's followers.
fn confirmed(mut outcomes: Vec<WriteResult>) -> Vec<WriteResult> {
    if let Some(Err(last)) = outcomes.last().cloned() {
        let reason = match last {
            SourceWriteError::Indeterminate(reason) => reason,
            other => other.to_string(),
        };
        for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_ok()) {
            *outcome = Err(SourceWriteError::Indeterminate(reason.clone()));
        }
    }
    outcomes
}

impl BrokerQueue {
    fn keeps_sender(&mut self) -> bool {
        self.senders -= usize::from(self.writes.is_empty());
        !self.writes.is_empty()
    }

    fn idle_connection(&mut self) -> Option<Arc<Connection>> {
        self.idle.retain(|idle| !idle.is_broken() && !idle.expires_soon());
        self.idle.pop()
    }

    /// The first write of each partition, by topic.
    fn next_writes(&mut self) -> Vec<QueuedWrite> {
        let (mut next, mut bytes) = (BTreeMap::new(), 0);
        for write in std::mem::take(&mut self.writes) {
            if write.queued.elapsed() >= QUEUED_MAX {
                write.refuse("it answers too slowly");
            } else if bytes < REQUEST_BYTES_MAX && !next.contains_key(&write.key) {
                bytes += write.batches.iter().map(Bytes::len).sum::<usize>();
                next.insert(write.key.clone(), write);
            } else {
                self.writes.push_back(write);
            }
        }
        next.into_values().collect()
    }
}

impl QueuedWrite {
    fn refuse(self, reason: &str) {
        let _ = self.written.send(vec![
            Err(SourceWriteError::Unavailable(reason.to_owned()));
            self.batches.len()
        ]);
    }

    /// The batch for a request that this many others follow. All writes end in the last request.
    fn batch_before(&self, following: usize) -> Option<&Bytes> {
        self.batches.iter().nth_back(following)
    }
}

/// Returns whether the connection can be used again.
async fn send(connection: &Connection, writes: Vec<QueuedWrite>) -> bool {
    let requests = writes.iter().map(|write| write.batches.len()).max().unwrap_or(0);
    let replies = (0..requests)
        .rev()
        .map(|following| (following, connection.send(|_| request(&writes, following))));
    let (replies, deadline) = (Vec::from_iter(replies), Deadline::after(REPLY_MAX));
    let (mut outcomes, mut is_usable) = (vec![Vec::new(); writes.len()], true);
    for (following, reply) in replies {
        let indeterminate = |error: KafkaError| SourceWriteError::Indeterminate(error.to_string());
        let response = match reply {
            Ok(reply) => reply.wait(deadline).await.map_err(indeterminate),
            Err(error) => Err(SourceWriteError::Unavailable(error.to_string())),
        };
        is_usable &= response.is_ok();
        let answers = response.as_ref().map(answers);
        let sent = writes.iter().zip(&mut outcomes);
        for (write, outcomes) in sent.filter(|(write, _)| write.batch_before(following).is_some()) {
            outcomes.push(
                match answers
                    .as_ref()
                    .map(|all| all.get(&(&*write.key.topic, write.key.partition)))
                {
                    Ok(Some(answer)) => outcome(answer),
                    Ok(None) => Err(SourceWriteError::Indeterminate(
                        "its reply lacks a partition".to_owned(),
                    )),
                    Err(&error) => Err(error.clone()),
                },
            );
        }
    }
    for (write, outcomes) in writes.into_iter().zip(outcomes) {
        let _ = write.written.send(outcomes);
    }
    is_usable
}

/// The request that this many others follow. `writes` are sorted by topic.
fn request(writes: &[QueuedWrite], following: usize) -> ProduceRequest {
    let topics = writes
        .chunk_by(|a, b| a.key.topic == b.key.topic)
        .filter_map(|writes| {
            let partitions = writes.iter().filter_map(|write| {
                Some(PartitionProduceData {
                    index: write.key.partition,
                    records: Some(write.batch_before(following)?.clone()),
                })
            });
            let topic = TopicProduceData {
                name: ByteStr::from(writes.first()?.key.topic.to_string()),
                partition_data: partitions.collect(),
                ..Default::default()
            };
            (!topic.partition_data.is_empty()).then_some(topic)
        });
    ProduceRequest {
        transactional_id: None,
        acks: if following == 0 { -1 } else { 1 },
        timeout_ms: Deadline::after(REPLY_MAX / 2).remaining_ms(),
        topic_data: topics.collect(),
    }
}

fn answers(response: &ProduceResponse) -> HashMap<(&str, i32), &PartitionProduceResponse> {
    let answers = response.responses.iter().flat_map(|topic| {
        let partitions = topic.partition_responses.iter();
        partitions.map(|answer| ((topic.name.as_str(), answer.index), answer))
    });
    answers.collect()
}

fn outcome(answer: &PartitionProduceResponse) -> WriteResult {
    match ErrorCode::try_from(i32::from(answer.error_code)).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None if (0..=OFFSET_MAX).contains(&answer.base_offset) => Ok(SourceAppend {
            base_offset: answer.base_offset,
            log_append_time: (answer.log_append_time_ms >= 0).then_some(WallMs(answer.log_append_time_ms)),
            log_start: answer.log_start_offset,
        }),
        ErrorCode::None => Err(SourceWriteError::Indeterminate(
            "its reply lacks the offset".to_owned(),
        )),
        code if BATCH_ERRORS.contains(&code) => Err(SourceWriteError::Invalid(code)),
        code if CLUSTER_ERRORS.contains(&code) => Err(SourceWriteError::Unavailable(code.to_string())),
        code => Err(SourceWriteError::Indeterminate(code.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_refusals_are_definite() {
        let of = |code: ErrorCode, base_offset| {
            outcome(&PartitionProduceResponse {
                error_code: code.kafka_code().unwrap(),
                base_offset,
                ..Default::default()
            })
        };
        assert_eq!(of(ErrorCode::None, 7).unwrap().base_offset, 7);
        assert!(matches!(
            of(ErrorCode::MessageTooLarge, -1),
            Err(SourceWriteError::Invalid(_))
        ));
        assert!(matches!(
            of(ErrorCode::NotEnoughReplicas, -1),
            Err(SourceWriteError::Unavailable(_))
        ));
        let unknown = [
            ErrorCode::None,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::DuplicateSequenceNumber,
            ErrorCode::KafkaStorageError,
        ];
        for code in unknown {
            assert!(
                matches!(of(code, -1), Err(SourceWriteError::Indeterminate(_))),
                "{code}"
            );
        }
    }

    #[test]
    fn a_pipeline_is_confirmed_only_by_its_last_batch() {
        let written = outcome(&PartitionProduceResponse::default());
        let refused = Err(SourceWriteError::Invalid(ErrorCode::MessageTooLarge));
        let outcomes = confirmed(vec![written.clone(), refused.clone(), written.clone()]);
        assert!(matches!(
            outcomes[..],
            [Ok(_), Err(SourceWriteError::Invalid(_)), Ok(_)]
        ));
        let outcomes = confirmed(vec![written, refused]);
        assert!(matches!(outcomes[0], Err(SourceWriteError::Indeterminate(_))));
    }

    #[test]
    fn all_pipelines_end_in_the_request_that_waits_for_followers() {
        let mut queue = BrokerQueue::default();
        for (partition, batches) in [(0, vec!["a", "b"]), (0, vec!["later"]), (1, vec!["c"])] {
            queue.writes.push_back(QueuedWrite {
                key: TopicPartition::new("orders", partition),
                batches: batches.into_iter().map(Bytes::from).collect(),
                // Never too old, however slowly the test runs.
                queued: Instant::now() + Duration::from_secs(3_600),
                written: oneshot::channel().0,
            });
        }
        let writes = queue.next_writes();
        let sent = [1, 0].map(|following| {
            let request = request(&writes, following);
            let partitions = request.topic_data[0].partition_data.iter();
            (
                request.acks,
                Vec::from_iter(partitions.flat_map(|one| one.records.clone().unwrap())),
            )
        });
        assert_eq!(sent, [(1, b"a".to_vec()), (-1, b"bc".to_vec())]);
        assert_eq!(queue.writes.len(), 1);
    }
}
