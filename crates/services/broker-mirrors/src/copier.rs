//! Copies the partitions of one mirror that this broker leads: from the source until their promotion, and back to it
//! afterwards if the mirror forwards writes. There is at most one fetch in flight for each broker of the source.

mod copies;
mod fetch;
mod forward;
mod offsets;
mod partition_copy;
mod reports;
mod reverse;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use strom_broker_core::broker::Broker;
use strom_broker_core::partition::Wake;
use strom_kafka_client::{Client, Connection, Deadline, KafkaError};
use strom_kafka_codec::messages::MetadataResponse;
use strom_locks::Mutex;
use strom_mirror::MirrorFailure;
use strom_types::{MetadataOffset, Mono, TopicIdPartition};
use tokio::sync::{Notify, Semaphore};
use tokio::time::sleep;

use crate::leaders::SourceLeaders;
use crate::problems::Reporter;
use crate::producer::SourceProducer;
use crate::state::MirrorState;
use copies::BegunCopy;
use fetch::FetchReply;
use forward::ForwardReply;
use offsets::OffsetsReply;
use partition_copy::PartitionCopy;
use reports::{ReportReply, Reports};
use reverse::ReverseOutcome;

/// How often to look for work if nothing happens.
const TICK: Duration = Duration::from_millis(100);
/// The same while clients' writes wait for a switch.
const SWITCH_TICK: Duration = Duration::from_millis(5);
/// Limit for clients' writes that wait or are being forwarded.
const WRITE_BYTES_MAX: usize = 64 << 20;
/// Limit of reverse copies that ask for the source's end at the same time. Kafka answers the requests of a connection one
/// after the other, so more would make all of them time out.
const SHARED_REQUESTS_MAX: usize = 4;
/// How often the file with the connection's settings is read.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);
/// How often the statuses for operators and metrics are updated.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(500);
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of a request.
enum Reply {
    Begun(BegunCopy),
    Leaders(Result<MetadataResponse, KafkaError>),
    Fetched(FetchReply),
    Offsets(OffsetsReply),
    Reported(ReportReply),
    Forwarded(ForwardReply),
    Reversed(ReverseOutcome),
}

pub(crate) struct Copier {
    mirror: Arc<MirrorState>,
    broker: Broker,
    /// The metadata that the copies follow.
    applied: MetadataOffset,
    copies: BTreeMap<TopicIdPartition, PartitionCopy>,
    leaders: SourceLeaders,
    /// Has the client for the current settings.
    producer: Option<SourceProducer>,
    settings_read: Option<Mono>,
    /// Connections for fetches, by broker of the source.
    connections: Arc<Mutex<HashMap<i32, Arc<Connection>>>>,
    /// Brokers of the source with a fetch in flight.
    busy: BTreeSet<i32>,
    requests_offsets: bool,
    requests_leaders: bool,
    /// The number of requests in flight for reverse copies, and the partition of the last one.
    reverse_requests: usize,
    last_reversed: Option<TopicIdPartition>,
    shared_requests: Arc<Semaphore>,
    write_memory: Arc<Semaphore>,
    reports: Reports,
    in_flight: FuturesUnordered<BoxFuture<'static, Reply>>,
    wake: Arc<CopierWake>,
    /// Rotates the order of partitions in requests, so that no partition is always the last.
    turn: usize,
    published: Option<Mono>,
}

/// Wakes the copier when copied records are replicated, and when a client writes.
#[derive(Default)]
struct CopierWake {
    notify: Notify,
    has_ended: AtomicBool,
}

impl Wake for CopierWake {
    fn wake(&self) {
        self.notify.notify_one();
    }

    fn is_done(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        self.wake.has_ended.store(true, Ordering::Relaxed);
    }
}

impl Copier {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker) -> Self {
        Copier {
            mirror,
            broker,
            applied: MetadataOffset(0),
            copies: BTreeMap::new(),
            leaders: SourceLeaders::default(),
            producer: None,
            settings_read: None,
            connections: Arc::default(),
            busy: BTreeSet::new(),
            requests_offsets: false,
            requests_leaders: false,
            reverse_requests: 0,
            last_reversed: None,
            shared_requests: Arc::new(Semaphore::new(SHARED_REQUESTS_MAX)),
            write_memory: Arc::new(Semaphore::new(WRITE_BYTES_MAX)),
            reports: Reports::default(),
            in_flight: FuturesUnordered::new(),
            wake: Arc::default(),
            turn: 0,
            published: None,
        }
    }

    /// Runs until it is dropped, or until the broker stops.
    pub(crate) async fn run(mut self) {
        let wake = Arc::clone(&self.wake);
        let mut metadata = self.broker.applied().subscribe();
        self.broker.producer_ids().discard_colliding().await;
        loop {
            self.follow_metadata();
            self.advance_promotions();
            self.advance_reverse_copies();
            self.send_requests();
            self.publish();
            let is_switching = self.copies.values().any(PartitionCopy::is_switching);
            tokio::select! {
                Some(reply) = self.in_flight.next() => self.take_all(reply).await,
                () = wake.notify.notified() => {}
                changed = metadata.changed() => if changed.is_err() {
                    return;
                },
                () = sleep(if is_switching { SWITCH_TICK } else { TICK }) => {}
            }
        }
    }

    fn now(&self) -> Mono {
        self.broker.clock().mono()
    }

    fn send_requests(&mut self) {
        self.send_reports();
        self.read_settings();
        let producer = self.producer.clone();
        if self.mirror.settings.forwards_writes {
            self.forward_writes(producer.as_ref());
        }
        if let Some(producer) = producer {
            self.request_leaders(producer.client());
            self.request_offsets(producer.client());
            self.request_records(producer.client());
            self.send_reverse_requests(&producer);
        }
    }

    /// Replaces the connections if their settings have changed. There are none while the settings are invalid.
    fn read_settings(&mut self) {
        let now = self.now();
        if self
            .settings_read
            .is_some_and(|at| now.since(at) < SETTINGS_INTERVAL)
        {
            return;
        }
        self.settings_read = Some(now);
        let known = self.producer.as_ref().map(SourceProducer::client);
        match self.mirror.source.client() {
            Ok(client) if known.is_some_and(|known| Arc::ptr_eq(known, &client)) => {}
            Ok(client) => {
                self.connections.lock().clear();
                self.producer = Some(SourceProducer::new(client));
            }
            Err(problem) => {
                self.producer = None;
                self.source_is_unavailable(&problem);
            }
        }
    }

    fn request_leaders(&mut self, client: &Arc<Client>) {
        if self.requests_leaders {
            return;
        }
        let topics = self.leaders.take_stale(self.now());
        if topics.is_empty() {
            return;
        }
        self.requests_leaders = true;
        let client = Arc::clone(client);
        self.in_flight.push(Box::pin(async move {
            let deadline = Deadline::after(METADATA_TIMEOUT);
            Reply::Leaders(client.metadata_once(Some(&topics), deadline).await)
        }));
    }

    /// Handles this reply and all others that have arrived, before all partitions are visited again.
    async fn take_all(&mut self, first: Reply) {
        self.take(first).await;
        while let Some(Some(reply)) = self.in_flight.next().now_or_never() {
            self.take(reply).await;
        }
    }

    async fn take(&mut self, reply: Reply) {
        match reply {
            Reply::Begun(begun) => self.begin(begun),
            Reply::Leaders(response) => {
                self.requests_leaders = false;
                match response {
                    Ok(response) => self.take_leaders(&response),
                    Err(error) => self.source_is_unavailable(&error.to_string()),
                }
            }
            Reply::Fetched(reply) => self.take_records(reply).await,
            Reply::Offsets(reply) => self.take_offsets(&reply),
            Reply::Reported(reply) => self.take_report(reply),
            Reply::Forwarded(reply) => self.take_forwarded(reply),
            Reply::Reversed(outcome) => self.take_reversed(outcome),
        }
    }

    fn take_leaders(&mut self, response: &MetadataResponse) {
        let now = self.now();
        self.leaders.update(now, response);
        let mut deleted = Vec::new();
        for (key, copy) in &mut self.copies {
            let topic = copy.partition.topic();
            if self.leaders.is_deleted(topic, now) {
                deleted.push(*key);
            } else if !self.leaders.has(topic, key.partition) {
                let problem = "the partition has no leader in the source cluster".to_owned();
                copy.source_is_unavailable(now, problem);
            }
        }
        for key in deleted {
            let mut effects = Vec::new();
            if let Some(copy) = self.copies.get_mut(&key) {
                copy.core.on_unusable(MirrorFailure::Deleted, &mut effects);
            }
            self.carry_out(key, effects, None);
            let reverse = self.copies.get_mut(&key).and_then(|copy| copy.reverse.as_mut());
            let end = reverse.and_then(|reverse| reverse.on_unusable(MirrorFailure::Deleted));
            self.end_reverse_copy(key, end);
        }
    }

    /// Records a problem that concerns all partitions.
    fn source_is_unavailable(&mut self, problem: &str) {
        let now = self.now();
        for copy in self.copies.values_mut() {
            copy.source_is_unavailable(now, problem.to_owned());
        }
    }

    /// Updates what operators and metrics see.
    fn publish(&mut self) {
        let now = self.now();
        if self.published.is_some_and(|at| now.since(at) < PUBLISH_INTERVAL) {
            return;
        }
        self.published = Some(now);
        let (mut statuses, mut problems) = (BTreeMap::new(), BTreeMap::new());
        for (key, copy) in &mut self.copies {
            let Some(status) = copy.status(now) else {
                continue;
            };
            copy.hold_compaction(status.copy.lag);
            let of_reverse = copy.reverse.as_ref().and(status.copy.problem.as_ref());
            if let Some(problem) = of_reverse.or(copy.write_problem.as_ref()) {
                problems.insert(status.topic.to_string(), problem.clone());
            }
            statuses.insert(*key, status);
        }
        let mirror = &self.mirror;
        mirror.set_statuses(statuses);
        mirror
            .problems
            .set(&mirror.settings.name, Reporter::Writes, Vec::from_iter(problems));
    }
}
