//! Sends clients' writes to the source cluster as a Kafka producer would: in order, with `acks=all`, and each of them once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use strom_kafka_client::{Client, Connection, Deadline, KafkaError, TopicPartition};
use strom_kafka_codec::messages::ProduceResponse;
use strom_mirror::SourceWriteError;
use strom_types::ProducerId;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};

use crate::produce_request::{
    CONNECTIONS_MAX, REPLY_MAX, REQUEST_BYTES_MAX, WriteResult, indeterminate, produce_request,
    throttle_time, unavailable, write_results,
};

/// Limit of requests in flight on a connection for idempotent producers.
const REQUESTS_MAX: usize = 5;
/// For this long after a throttle, only one request is in flight. Near a quota, only some replies have a throttle.
const THROTTLED_FOR: Duration = Duration::from_secs(60);

/// Identifies a write in its outcome.
pub(crate) trait ForwardTicket: Send + 'static {
    /// A write is not sent once its client may repeat it, or after its leadership has ended.
    fn may_be_sent(&self) -> bool;

    /// The source has answered the write, and throttles its connection for this time.
    fn set_throttle(&mut self, throttle: Duration);
}

pub(crate) struct SourceWrite<T> {
    pub(crate) key: TopicPartition,
    pub(crate) producer: Option<ProducerId>,
    pub(crate) batch: Bytes,
    pub(crate) ticket: T,
}

/// The channels hold only writes that have memory in a partition's write gate.
pub(crate) struct Forwarder<T> {
    client: Arc<Client>,
    /// By broker, whether the producers are idempotent, and number. A connection ends when it is removed here.
    connections: BTreeMap<(i32, bool, u64), UnboundedSender<SourceWrite<T>>>,
    hasher: RandomState,
    outcomes: UnboundedSender<(T, WriteResult)>,
}

impl<T: ForwardTicket> Forwarder<T> {
    pub(crate) fn new(client: Arc<Client>, outcomes: UnboundedSender<(T, WriteResult)>) -> Self {
        Forwarder {
            client,
            connections: BTreeMap::new(),
            hasher: RandomState::new(),
            outcomes,
        }
    }

    /// The batches of a producer for one partition use one connection, which keeps their order.
    pub(crate) fn send(&mut self, broker: i32, write: SourceWrite<T>) {
        let number = self.hasher.hash_one((&write.key, write.producer)) % CONNECTIONS_MAX as u64;
        let is_idempotent = write.producer.is_some();
        let writes = self
            .connections
            .entry((broker, is_idempotent, number))
            .or_insert_with(|| {
                let (writes, receiver) = unbounded_channel();
                // A request behind a throttled one is written late, when its client may have repeated it.
                let requests_max = if is_idempotent { REQUESTS_MAX } else { 1 };
                let sender = Sender::new(
                    Arc::clone(&self.client),
                    broker,
                    requests_max,
                    self.outcomes.clone(),
                );
                tokio::spawn(sender.run(receiver));
                writes
            });
        if let Err(unsent) = writes.send(write) {
            let _ = self
                .outcomes
                .send((unsent.0.ticket, Err(unavailable("the broker stops"))));
        }
    }

    /// Gives up the writes to all other brokers. The source has fenced them, and they may never answer.
    pub(crate) fn retain_brokers(&mut self, brokers: &BTreeSet<i32>) {
        self.connections
            .retain(|(broker, ..), _| brokers.contains(broker));
    }
}

/// The task of one connection.
struct Sender<T> {
    client: Arc<Client>,
    broker: i32,
    requests_max: usize,
    connection: Option<Arc<Connection>>,
    waiting: VecDeque<SourceWrite<T>>,
    /// The writes of each request in flight, and the replies in the same order.
    sent: VecDeque<Vec<SourceWrite<T>>>,
    replies: FuturesOrdered<BoxFuture<'static, Result<ProduceResponse, KafkaError>>>,
    /// When the source began to work on the first request in flight, or will read the next one.
    ready_at: Instant,
    throttled_until: Instant,
    outcomes: UnboundedSender<(T, WriteResult)>,
}

impl<T: ForwardTicket> Sender<T> {
    fn new(
        client: Arc<Client>,
        broker: i32,
        requests_max: usize,
        outcomes: UnboundedSender<(T, WriteResult)>,
    ) -> Self {
        Sender {
            client,
            broker,
            requests_max,
            connection: None,
            waiting: VecDeque::new(),
            sent: VecDeque::new(),
            replies: FuturesOrdered::new(),
            ready_at: Instant::now(),
            throttled_until: Instant::now(),
            outcomes,
        }
    }

    async fn run(mut self, mut writes: UnboundedReceiver<SourceWrite<T>>) {
        loop {
            let due = match self.sent.is_empty() {
                true => self.ready_at,
                false => self.ready_at + REPLY_MAX,
            };
            tokio::select! {
                write = writes.recv() => match write {
                    Some(write) => self.waiting.push_back(write),
                    None => return self.fail_all("the connection to its broker is given up"),
                },
                Some(reply) = self.replies.next() => self.take_reply(reply),
                () = sleep_until(due), if !self.sent.is_empty() || !self.waiting.is_empty() => {
                    if !self.sent.is_empty() {
                        self.fail_all("it does not answer");
                    }
                }
            }
            self.waiting.extend(std::iter::from_fn(|| writes.try_recv().ok()));
            if let Err(error) = self.send_waiting().await {
                self.fail_all(&error.to_string());
            }
        }
    }

    /// A request that is sent during a throttle could reach the log at any later time.
    async fn send_waiting(&mut self) -> Result<(), KafkaError> {
        let is_throttled = Instant::now() < self.throttled_until;
        let requests_max = if is_throttled { 1 } else { self.requests_max };
        while !self.waiting.is_empty() && self.sent.len() < requests_max && Instant::now() >= self.ready_at {
            let connection = match self.connection.clone() {
                Some(open) if !open.is_broken() && !open.expires_soon() => open,
                _ if !self.sent.is_empty() => break,
                _ => self.client.open_connection(self.broker).await?,
            };
            self.connection = Some(Arc::clone(&connection));
            let writes = self.next_writes();
            if writes.is_empty() {
                continue;
            }
            let batches = writes.iter().map(|write| (&write.key, &write.batch));
            match connection.send(|_| produce_request(batches, true)) {
                Ok(reply) => {
                    if self.sent.is_empty() {
                        self.ready_at = Instant::now();
                    }
                    // The time limit of `run` comes first.
                    let wait = reply.wait(Deadline::after(REPLY_MAX * 100));
                    self.replies.push_back(Box::pin(wait));
                    self.sent.push_back(writes);
                }
                Err(error) => {
                    self.fail(writes, &unavailable(&error));
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// The first waiting write of each partition.
    fn next_writes(&mut self) -> Vec<SourceWrite<T>> {
        let (mut next, mut keys, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        for write in std::mem::take(&mut self.waiting) {
            if bytes >= REQUEST_BYTES_MAX || !keys.insert(write.key.clone()) {
                self.waiting.push_back(write);
            } else if write.ticket.may_be_sent() {
                bytes += write.batch.len();
                next.push(write);
            } else {
                self.fail([write], &unavailable("a write has waited too long"));
            }
        }
        next
    }

    fn take_reply(&mut self, reply: Result<ProduceResponse, KafkaError>) {
        let response = match reply {
            Ok(response) => response,
            Err(error) => return self.fail_all(&error.to_string()),
        };
        let throttle = throttle_time(response.throttle_time_ms);
        self.ready_at = Instant::now() + throttle;
        if response.throttle_time_ms > 0 {
            self.throttled_until = self.ready_at + THROTTLED_FOR;
        }
        let writes = self.sent.pop_front().unwrap_or_default();
        let results = write_results(&response, writes.iter().map(|write| &write.key));
        for (mut write, result) in writes.into_iter().zip(results) {
            write.ticket.set_throttle(throttle);
            let _ = self.outcomes.send((write.ticket, result));
        }
    }

    fn fail_all(&mut self, reason: &str) {
        (self.connection, self.replies) = (None, FuturesOrdered::new());
        let (sent, waiting) = (std::mem::take(&mut self.sent), std::mem::take(&mut self.waiting));
        self.fail(sent.into_iter().flatten(), &indeterminate(reason));
        self.fail(waiting, &unavailable(reason));
    }

    fn fail(&self, writes: impl IntoIterator<Item = SourceWrite<T>>, error: &SourceWriteError) {
        for write in writes {
            let _ = self.outcomes.send((write.ticket, Err(error.clone())));
        }
    }
}
