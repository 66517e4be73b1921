//! Runs the coordinator in tests, with a clock, a log, pending markers and printed effects.

pub(crate) mod client;
pub(crate) mod model;
pub(crate) mod print;
pub(crate) mod script;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use strom_transactions::{
    AppendToken, Config, Coordinator, Effect, Event, MarkerOutcome, Producer, Record, Reply, RequestId,
    Rules, TopicPartition, TransactionMetadata, TransactionState, TransactionVersion, TxnMarker,
};
use strom_types::{ErrorCode, LeaderEpoch, Mono, ProducerId, WallMs};

pub(crate) struct Shell {
    pub coordinator: Coordinator,
    pub config: Config,
    pub rules: Rules,
    pub now: Mono,
    /// The committed records, as a replay reads them.
    pub log: Vec<Record>,
    pub in_flight: VecDeque<(AppendToken, Arc<[Record]>)>,
    pub markers: VecDeque<TxnMarker>,
    pub replies: Vec<(RequestId, Reply)>,
    pub effects: Vec<Effect>,
    /// Whether producer ids are allocated immediately.
    pub gives_ids: bool,
    pub next_producer_id: i64,
    next_request: u64,
    epoch: i32,
}

impl Shell {
    pub(crate) fn new(config: Config) -> Shell {
        Shell::with_rules(config, Rules::default())
    }

    pub(crate) fn with_rules(config: Config, rules: Rules) -> Shell {
        let mut shell = Shell {
            coordinator: Coordinator::new(config.clone(), LeaderEpoch(0)),
            config,
            rules,
            now: Mono(0),
            log: Vec::new(),
            in_flight: VecDeque::new(),
            markers: VecDeque::new(),
            replies: Vec::new(),
            effects: Vec::new(),
            gives_ids: true,
            next_producer_id: 1_000,
            next_request: 0,
            epoch: 0,
        };
        shell.reload();
        shell
    }

    pub(crate) fn wall(&self) -> WallMs {
        WallMs(i64::try_from(self.now.0 / 1_000_000).expect("in range") + 1_000_000)
    }

    pub(crate) fn request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    pub(crate) fn step(&mut self, event: Event) {
        let mut effects = Vec::new();
        let wall = self.wall();
        self.coordinator.step(self.now, wall, event, &mut effects);
        self.take(effects);
    }

    fn take(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match &effect {
                Effect::Reply { request, reply } => self.replies.push((*request, reply.clone())),
                Effect::Append { token, records } => self.in_flight.push_back((*token, Arc::clone(records))),
                Effect::WriteMarker(marker) => self.markers.push_back(marker.clone()),
                Effect::AllocateProducerIds { count } if self.gives_ids => {
                    self.give_ids(*count);
                    continue;
                }
                Effect::AllocateProducerIds { .. } | Effect::Aborting { .. } => {}
            }
            self.effects.push(effect);
        }
    }

    pub(crate) fn give_ids(&mut self, count: usize) {
        let ids = (0..count).map(|_| {
            self.next_producer_id += 1;
            ProducerId(self.next_producer_id - 1)
        });
        let ids = ids.collect();
        self.step(Event::ProducerIds(ids));
    }

    /// Commits the oldest pending append. Returns `false` if there is none.
    pub(crate) fn append_one(&mut self) -> bool {
        let Some((token, records)) = self.in_flight.pop_front() else {
            return false;
        };
        self.log.extend(records.iter().cloned());
        self.step(Event::Appended { token });
        true
    }

    pub(crate) fn append_all(&mut self) {
        while self.append_one() {}
    }

    /// Fails the oldest pending append. Returns `false` if there is none.
    pub(crate) fn fail_one(&mut self, error: ErrorCode) -> bool {
        let Some((token, _)) = self.in_flight.pop_front() else {
            return false;
        };
        self.step(Event::AppendFailed { token, error });
        true
    }

    pub(crate) fn report(&mut self, marker: &TxnMarker, partitions: Vec<(TopicPartition, MarkerOutcome)>) {
        self.step(Event::MarkersWritten {
            transactional_id: Arc::clone(&marker.transactional_id),
            token: marker.token,
            partitions,
        });
    }

    /// Moves the clock, with a tick at every deadline on the way.
    pub(crate) fn advance(&mut self, by: Duration) {
        let end = self.now + by;
        while let Some(deadline) = self.coordinator.next_deadline().filter(|at| *at <= end) {
            self.now = self.now.max(deadline);
            self.step(Event::Tick);
        }
        self.now = end;
    }

    /// Creates a new coordinator from the log, as after a failover.
    pub(crate) fn reload(&mut self) {
        let mut effects = Vec::new();
        self.coordinator.unload(&mut effects);
        self.in_flight.clear();
        self.epoch += 1;
        let coordinator = Coordinator::new(self.config.clone(), LeaderEpoch(self.epoch));
        self.coordinator = coordinator.with_rules(self.rules);
        for record in &self.log {
            self.coordinator.replay(record);
        }
        let wall = self.wall();
        self.coordinator.loaded(self.now, wall, &mut effects);
        self.take(effects);
    }

    /// Number of replies to each request.
    pub(crate) fn answers(&self) -> BTreeMap<RequestId, usize> {
        let mut answers = BTreeMap::new();
        for (request, _) in &self.replies {
            *answers.entry(*request).or_default() += 1;
        }
        answers
    }
}

/// A record that an existing log may contain.
pub(crate) fn record(
    id: &str,
    state: TransactionState,
    producer: Producer,
    partitions: &[TopicPartition],
) -> Record {
    let value = TransactionMetadata {
        producer,
        previous: None,
        next_producer_id: None,
        timeout_ms: 60_000,
        state,
        partitions: partitions.iter().collect(),
        last_update: WallMs(1_000_000),
        started: Some(WallMs(1_000_000)),
        client_version: TransactionVersion::V0,
    };
    Record::Transaction {
        transactional_id: id.into(),
        value: Arc::new(value),
    }
}

pub(crate) fn partitions_of(marker: &TxnMarker) -> Vec<TopicPartition> {
    let topics = marker.partitions.topics();
    let partitions = topics.flat_map(|(topic, partitions)| {
        partitions.iter().map(|partition| TopicPartition {
            topic: topic.to_string(),
            partition: *partition,
        })
    });
    partitions.collect()
}
