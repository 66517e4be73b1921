//! Copies the partitions of one mirror that this broker leads: from the source until their promotion, and back to it
//! afterwards if the mirror forwards writes.

mod copies;
mod fetch;
mod fetch_session;
mod fetcher;
mod forward;
mod offsets;
mod partition_copy;
mod reports;
mod reverse;
mod throttle;
mod tombstones;
mod visits;
mod wake;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use strom_broker_core::broker::Broker;
use strom_kafka_client::{Client, Deadline, KafkaError};
use strom_kafka_codec::messages::MetadataResponse;
use strom_mirror::MirrorFailure;
use strom_types::{MetadataOffset, Mono, TopicIdPartition};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::sleep;

use crate::forwarder::Forwarder;
use crate::leaders::SourceLeaders;
use crate::produce_request::WriteResult;
use crate::reverse_writer::ReverseWriter;
use crate::state::MirrorState;
use copies::BegunCopy;
use fetch::FetchReply;
use fetcher::{Fetcher, FetcherId};
use forward::Ticket;
use offsets::OffsetsReply;
use partition_copy::PartitionCopy;
use reports::{ReportReply, Reports};
use reverse::ReverseOutcome;
use throttle::BacklogTrend;
use wake::WokenPartitions;

/// Limit for clients' writes that wait or are being forwarded.
const WRITE_BYTES_MAX: usize = 64 << 20;
/// Limit of reverse copies that ask for the source's end at the same time. Kafka answers the requests of a connection one
/// after the other, so more would make all of them time out.
const SHARED_REQUESTS_MAX: usize = 4;
/// How often the file with the connection's settings is read.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(1);
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

type ForwardOutcome = (Ticket, WriteResult);

/// The result of a request.
enum Reply {
    Begun(BegunCopy),
    Leaders(Result<MetadataResponse, KafkaError>),
    Fetched(FetchReply),
    Offsets(OffsetsReply),
    Reported(ReportReply),
    Reversed(ReverseOutcome),
}

/// What uses the current settings of the connection.
struct SourceClients {
    client: Arc<Client>,
    forwarder: Forwarder<Ticket>,
    reverse: ReverseWriter,
}

pub(crate) struct Copier {
    mirror: Arc<MirrorState>,
    broker: Broker,
    /// The metadata that the copies follow.
    applied: MetadataOffset,
    copies: BTreeMap<TopicIdPartition, PartitionCopy>,
    /// The partitions to visit: at once, at the next tick, and as often as possible.
    changed: BTreeSet<TopicIdPartition>,
    timed: BTreeSet<TopicIdPartition>,
    switching: BTreeSet<TopicIdPartition>,
    woken: Arc<WokenPartitions>,
    tick_at: Mono,
    sweep_at: Mono,
    source: Option<SourceClients>,
    settings_read: Option<Mono>,
    leaders: SourceLeaders,
    requests_leaders: bool,
    fetchers: BTreeMap<FetcherId, Fetcher>,
    backlog: BacklogTrend,
    /// Partitions that want to join a fetch soon.
    urgent: BTreeSet<TopicIdPartition>,
    needs_offsets: BTreeSet<TopicIdPartition>,
    /// Brokers of the source with a request for offsets in flight.
    asked_for_offsets: BTreeSet<i32>,
    /// Reverse copies with a request to send, and the number of requests in flight.
    reverse_queue: VecDeque<TopicIdPartition>,
    reverse_requests: usize,
    shared_requests: Arc<Semaphore>,
    write_memory: Arc<Semaphore>,
    /// The outcomes of forwarded writes, in the order of the source's replies.
    forwarded: (UnboundedSender<ForwardOutcome>, UnboundedReceiver<ForwardOutcome>),
    reports: Reports,
    in_flight: FuturesUnordered<BoxFuture<'static, Reply>>,
}

impl Copier {
    pub(crate) fn new(mirror: Arc<MirrorState>, broker: Broker) -> Self {
        Copier {
            mirror,
            broker,
            applied: MetadataOffset(0),
            copies: BTreeMap::new(),
            changed: BTreeSet::new(),
            timed: BTreeSet::new(),
            switching: BTreeSet::new(),
            woken: Arc::default(),
            tick_at: Mono(0),
            sweep_at: Mono(0),
            source: None,
            settings_read: None,
            leaders: SourceLeaders::default(),
            requests_leaders: false,
            fetchers: BTreeMap::new(),
            backlog: BacklogTrend::default(),
            urgent: BTreeSet::new(),
            needs_offsets: BTreeSet::new(),
            asked_for_offsets: BTreeSet::new(),
            reverse_queue: VecDeque::new(),
            reverse_requests: 0,
            shared_requests: Arc::new(Semaphore::new(SHARED_REQUESTS_MAX)),
            write_memory: Arc::new(Semaphore::new(WRITE_BYTES_MAX)),
            forwarded: unbounded_channel(),
            reports: Reports::default(),
            in_flight: FuturesUnordered::new(),
        }
    }

    /// Runs until it is dropped, or until the broker stops.
    pub(crate) async fn run(mut self) {
        let woken = Arc::clone(&self.woken);
        let mut metadata = self.broker.applied().subscribe();
        self.broker.producer_ids().discard_colliding().await;
        loop {
            self.follow_metadata();
            self.read_settings();
            let pause = self.visit_due();
            self.send_requests();
            tokio::select! {
                Some(reply) = self.in_flight.next() => self.take(reply).await,
                Some((ticket, result)) = self.forwarded.1.recv() => drop(self.take_forwarded(&ticket, result)),
                () = woken.notify.notified() => {}
                changed = metadata.changed() => if changed.is_err() {
                    return;
                },
                () = sleep(pause) => {}
            }
            self.take_arrived().await;
        }
    }

    fn now(&self) -> Mono {
        self.broker.clock().mono()
    }

    fn send_requests(&mut self) {
        self.send_reports();
        if let Some(source) = &self.source {
            let (client, reverse) = (Arc::clone(&source.client), source.reverse.clone());
            self.request_leaders(&client);
            self.request_offsets(&client);
            self.request_records(&client);
            self.send_reverse_requests(&reverse);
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
        let known = self.source.as_ref().map(|source| &source.client);
        match self.mirror.source.client() {
            Ok(client) if known.is_some_and(|known| Arc::ptr_eq(known, &client)) => {}
            Ok(client) => {
                self.fetchers.values_mut().for_each(Fetcher::disconnect);
                self.source = Some(SourceClients {
                    forwarder: Forwarder::new(Arc::clone(&client), self.forwarded.0.clone()),
                    reverse: ReverseWriter::new(Arc::clone(&client)),
                    client,
                });
            }
            Err(problem) => {
                self.source = None;
                self.fetchers.values_mut().for_each(Fetcher::disconnect);
                self.leaders_are_unknown(&problem);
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

    /// Handles all replies that have arrived, before their partitions are visited.
    async fn take_arrived(&mut self) {
        while let Ok((ticket, result)) = self.forwarded.1.try_recv() {
            self.take_forwarded(&ticket, result);
        }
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
                    Err(error) => self.leaders_are_unknown(&error.to_string()),
                }
            }
            Reply::Fetched(reply) => self.take_records(reply).await,
            Reply::Offsets(reply) => self.take_offsets(&reply),
            Reply::Reported(reply) => self.take_report(reply),
            Reply::Reversed(outcome) => self.take_reversed(outcome),
        }
    }

    fn take_leaders(&mut self, response: &MetadataResponse) {
        let now = self.now();
        self.leaders.update(now, response);
        if let Some(source) = &mut self.source {
            let brokers = response.brokers.iter().map(|broker| broker.node_id);
            source.forwarder.retain_brokers(&brokers.collect());
        }
        let topics = BTreeSet::from_iter(response.topics.iter().flat_map(|topic| topic.name.as_deref()));
        let mut deleted = Vec::new();
        for (key, copy) in &mut self.copies {
            let topic = copy.partition.topic();
            if !topics.contains(&**topic) {
                continue;
            }
            self.changed.insert(*key);
            if self.leaders.is_deleted(topic, now) {
                deleted.push(*key);
            } else if !self.leaders.has(topic, key.partition) {
                let problem = "the partition has no leader in the source cluster".to_owned();
                copy.core.on_unavailable(now, problem);
            }
            if self.leaders.lacks(topic, key.partition, now) {
                copy.core.on_absent(now);
            }
        }
        for key in deleted {
            let (mut effects, mut end) = (Vec::new(), None);
            if let Some(copy) = self.copies.get_mut(&key) {
                if let Some(core) = copy.core.copy() {
                    core.on_unusable(MirrorFailure::Deleted, &mut effects);
                }
                end = (copy.core.reverse()).and_then(|reverse| reverse.on_unusable(MirrorFailure::Deleted));
            }
            self.carry_out(key, effects, None);
            self.end_reverse_copy(key, end);
        }
    }

    /// Copies whose leaders still answer go on.
    fn leaders_are_unknown(&mut self, problem: &str) {
        let now = self.now();
        let is_answered = |id| {
            self.fetchers
                .get(&id)
                .is_some_and(|fetcher| fetcher.is_answered(now))
        };
        for (key, copy) in &mut self.copies {
            if !copy.fetch.is_some_and(|(id, _)| is_answered(id)) {
                copy.core.on_unavailable(now, problem.to_owned());
                self.changed.insert(*key);
            }
        }
    }
}
