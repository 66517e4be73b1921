//! Writes the pipelines of reverse copies to the source cluster, each of them once. A request has the batches of all
//! partitions that wait.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use strom_kafka_client::transactions::{MarkedProducer, abort_markers, marker_failure};
use strom_kafka_client::{Client, Connection, Deadline, KafkaError, Reply, TopicPartition};
use strom_kafka_codec::messages::{ProduceResponse, WriteTxnMarkersResponse};
use strom_locks::Mutex;
use strom_mirror::{ReverseStep, SourceWriteError};
use strom_types::{Offset, ProducerBatch};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::produce_request::{
    CONNECTIONS_MAX, REPLY_MAX, REQUEST_BYTES_MAX, indeterminate, produce_request, throttle_time,
    unavailable, write_results,
};

/// A pipeline is not sent later than this, which is well within the next leader's wait for late writes.
const QUEUED_MAX: Duration = Duration::from_secs(3);

/// The first offset of a batch. The source does not return those of markers.
type StepResult = Result<Option<Offset>, SourceWriteError>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct ReverseWriter {
    client: Arc<Client>,
    brokers: Arc<Mutex<HashMap<i32, BrokerQueue>>>,
}

#[derive(Default)]
struct BrokerQueue {
    pipelines: VecDeque<QueuedPipeline>,
    idle: Vec<Arc<Connection>>,
    senders: usize,
}

/// Steps of one partition that are written in their order.
struct QueuedPipeline {
    key: TopicPartition,
    steps: Vec<ReverseStep<Bytes>>,
    queued: Instant,
    written: oneshot::Sender<Result<Vec<StepResult>, SourceWriteError>>,
}

/// A request in flight, and the positions of the pipelines that have a step in it.
enum SentRequest {
    Batches(Vec<usize>, Result<Reply<ProduceResponse>, KafkaError>),
    Markers(usize, Result<Reply<WriteTxnMarkersResponse>, KafkaError>),
}

impl ReverseWriter {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        ReverseWriter {
            client,
            brokers: Arc::default(),
        }
    }

    pub(crate) fn client(&self) -> &Arc<Client> {
        &self.client
    }

    /// Sends the steps on one connection, and returns an outcome for each one. `Err` = nothing was sent.
    pub(crate) async fn write(
        &self,
        broker: i32,
        key: TopicPartition,
        steps: Vec<ReverseStep<Bytes>>,
    ) -> Result<Vec<StepResult>, SourceWriteError> {
        let (written, outcomes) = oneshot::channel();
        let pipeline = QueuedPipeline {
            key,
            steps,
            queued: Instant::now(),
            written,
        };
        self.with_queue(broker, |queue| {
            queue.pipelines.push_back(pipeline);
            if queue.senders < CONNECTIONS_MAX {
                queue.senders += 1;
                tokio::spawn(self.clone().send_queued(broker));
            }
        });
        let stopped = |_| Ok(vec![Err(indeterminate("the broker stops"))]);
        outcomes.await.unwrap_or_else(stopped)
    }

    fn with_queue<T>(&self, broker: i32, change: impl FnOnce(&mut BrokerQueue) -> T) -> T {
        change(self.brokers.lock().entry(broker).or_default())
    }

    /// Sends requests until no pipeline waits.
    async fn send_queued(self, broker: i32) {
        while self.with_queue(broker, BrokerQueue::keeps_sender) {
            let connection = match self.with_queue(broker, BrokerQueue::idle_connection) {
                Some(idle) => Ok(idle),
                None => self.client.open_connection(broker).await,
            };
            let pipelines = self.with_queue(broker, BrokerQueue::next_pipelines);
            match connection {
                Ok(connection) => {
                    if let Some(throttle) = send(&connection, pipelines).await {
                        if !throttle.is_zero() {
                            sleep(throttle).await;
                        }
                        self.with_queue(broker, |queue| queue.idle.push(connection));
                    }
                }
                Err(error) => pipelines.into_iter().for_each(|pipeline| pipeline.refuse(&error)),
            }
        }
    }
}

impl BrokerQueue {
    fn keeps_sender(&mut self) -> bool {
        self.senders -= usize::from(self.pipelines.is_empty());
        !self.pipelines.is_empty()
    }

    fn idle_connection(&mut self) -> Option<Arc<Connection>> {
        self.idle.retain(|idle| !idle.is_broken() && !idle.expires_soon());
        self.idle.pop()
    }

    /// The first pipeline of each partition.
    fn next_pipelines(&mut self) -> Vec<QueuedPipeline> {
        let (mut next, mut bytes) = (BTreeMap::new(), 0);
        for pipeline in std::mem::take(&mut self.pipelines) {
            if pipeline.queued.elapsed() >= QUEUED_MAX {
                pipeline.refuse("it answers too slowly");
            } else if bytes < REQUEST_BYTES_MAX && !next.contains_key(&pipeline.key) {
                let batches = pipeline.steps.iter().flat_map(|step| &step.batch);
                bytes += batches.map(Bytes::len).sum::<usize>();
                next.insert(pipeline.key.clone(), pipeline);
            } else {
                self.pipelines.push_back(pipeline);
            }
        }
        next.into_values().collect()
    }
}

impl QueuedPipeline {
    fn refuse(self, reason: impl Display) {
        let _ = self.written.send(Err(unavailable(reason)));
    }
}

/// Returns how long the source throttles the connection. `None` if it cannot be used again.
async fn send(connection: &Connection, pipelines: Vec<QueuedPipeline>) -> Option<Duration> {
    let steps_max = pipelines.iter().map(|pipeline| pipeline.steps.len()).max();
    let rounds = (0..steps_max.unwrap_or(0)).rev();
    let requests = Vec::from_iter(rounds.flat_map(|following| send_round(connection, &pipelines, following)));
    let mut outcomes = vec![Vec::new(); pipelines.len()];
    let (mut deadline, mut throttle) = (Deadline::after(REPLY_MAX), Some(Duration::ZERO));
    for request in requests {
        let (positions, reply) = match request {
            SentRequest::Batches(positions, reply) => {
                let keys = positions.iter().flat_map(|at| pipelines.get(*at));
                let reply = async { reply?.wait(deadline).await }.await.map(|response| {
                    let results = write_results(&response, keys.map(|pipeline| &pipeline.key)).into_iter();
                    let results = results.map(|result| result.map(|(offset, _)| Some(offset)));
                    (results.collect(), throttle_time(response.throttle_time_ms))
                });
                (positions, reply)
            }
            SentRequest::Markers(position, reply) => {
                let reply = async { reply?.wait(deadline).await }.await;
                (
                    vec![position],
                    reply.map(|response| (vec![marker_result(&response)], Duration::ZERO)),
                )
            }
        };
        let results = match reply {
            Ok((results, pause)) => {
                (deadline, throttle) = (Deadline::after(pause + REPLY_MAX), throttle.and(Some(pause)));
                results
            }
            Err(error) => {
                throttle = None;
                vec![Err(indeterminate(error)); positions.len()]
            }
        };
        for (position, result) in positions.into_iter().zip(results) {
            outcomes
                .get_mut(position)
                .into_iter()
                .for_each(|all| all.push(result.clone()));
        }
    }
    for (pipeline, outcomes) in pipelines.into_iter().zip(outcomes) {
        let _ = pipeline.written.send(Ok(outcomes));
    }
    throttle
}

/// Sends the steps that this many others follow. So all pipelines end in the same round, and only that has to wait for the
/// source's followers.
fn send_round(connection: &Connection, pipelines: &[QueuedPipeline], following: usize) -> Vec<SentRequest> {
    let (mut requests, mut batches, mut awaits_replicas) = (Vec::new(), Vec::new(), false);
    for (position, pipeline) in pipelines.iter().enumerate() {
        let Some(step) = pipeline.steps.iter().nth_back(following) else {
            continue;
        };
        if let Some(batch) = &step.batch {
            batches.push((position, (&pipeline.key, batch)));
            awaits_replicas |= step.awaits_replicas;
        } else {
            let reply =
                connection.send(|_| abort_markers(&pipeline.key, &marked_producers(step.offsets.clone())));
            requests.push(SentRequest::Markers(position, reply));
        }
    }
    if !batches.is_empty() {
        let (positions, batches): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
        let reply = connection.send(|_| produce_request(batches.into_iter(), awaits_replicas));
        requests.push(SentRequest::Batches(positions, reply));
    }
    requests
}

fn marked_producers(offsets: Range<Offset>) -> Vec<MarkedProducer> {
    let producers = offsets.map(ProducerBatch::of_reverse_copy);
    Vec::from_iter(producers.map(|producer| MarkedProducer {
        id: producer.id.get(),
        epoch: producer.epoch.get(),
        coordinator_epoch: 0,
    }))
}

/// The source may have written some of the markers, unless it denies all.
fn marker_result(response: &WriteTxnMarkersResponse) -> StepResult {
    match marker_failure("transaction markers", response) {
        None => Ok(None),
        Some(error) if error.is_denied() => Err(unavailable(error)),
        Some(error) => Err(indeterminate(error)),
    }
}
