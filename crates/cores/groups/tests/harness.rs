//! Runs the coordinator in tests, with a clock, a log and printed effects.

pub(crate) mod consumer;
pub(crate) mod model;
pub(crate) mod print;
pub(crate) mod script;
pub(crate) mod share;
pub(crate) mod streams;
pub(crate) mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use strom_groups::{
    AppendToken, Config, Coordinator, Effect, EndTransaction, Event, Producer, Record, Reply, RequestId,
    Topics,
};
use strom_types::{ErrorCode, Mono, WallMs};

/// One entry of the log.
#[derive(Clone, Debug)]
pub(crate) enum LogEntry {
    Record(Record),
    InTransaction(Producer, Record),
    Marker(EndTransaction),
}

pub(crate) struct Shell {
    pub coordinator: Coordinator,
    pub config: Config,
    pub now: Mono,
    /// The committed entries, as a replay reads them.
    pub log: Vec<LogEntry>,
    pub in_flight: VecDeque<(AppendToken, Vec<LogEntry>)>,
    pub replies: Vec<(RequestId, Reply)>,
    pub effects: Vec<Effect>,
    /// Topics that a new coordinator gets after loading, if there are any.
    pub topics: Topics,
    next_request: u64,
}

impl Shell {
    pub(crate) fn new(config: Config) -> Shell {
        let mut shell = Shell {
            coordinator: Coordinator::new(config.clone()),
            config,
            now: Mono(0),
            log: Vec::new(),
            in_flight: VecDeque::new(),
            replies: Vec::new(),
            effects: Vec::new(),
            topics: Topics::default(),
            next_request: 0,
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
                Effect::Append { token, records } => {
                    let records = records.iter().cloned().map(LogEntry::Record);
                    self.in_flight.push_back((*token, records.collect()));
                }
                Effect::AppendInTransaction {
                    token,
                    producer,
                    records,
                } => {
                    let records = records.iter().cloned();
                    let records = records.map(|record| LogEntry::InTransaction(*producer, record));
                    self.in_flight.push_back((*token, records.collect()));
                }
                Effect::WriteMarker { token, marker } => {
                    self.in_flight
                        .push_back((*token, vec![LogEntry::Marker(*marker)]));
                }
                Effect::Transition { .. } | Effect::DeadLettersDropped { .. } => {}
            }
            self.effects.push(effect);
        }
    }

    /// Commits the oldest pending append. Returns `false` if there is none.
    pub(crate) fn append_one(&mut self) -> bool {
        let Some((token, records)) = self.in_flight.pop_front() else {
            return false;
        };
        self.log.extend(records);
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
        self.coordinator = Coordinator::new(self.config.clone());
        replay(&self.log, &mut self.coordinator);
        let wall = self.wall();
        self.coordinator.loaded(self.now, wall, &mut effects);
        self.take(effects);
        if self.topics != Topics::default() {
            self.tell_topics(&[]);
        }
    }

    pub(crate) fn tell_topics(&mut self, changed: &[&str]) {
        let topics = self.topics.clone();
        let changed = changed.iter().map(|name| (*name).to_owned()).collect();
        self.step(Event::TopicsChanged { topics, changed });
    }

    pub(crate) fn reply(&self, request: RequestId) -> Option<&Reply> {
        self.replies
            .iter()
            .find(|(answered, _)| *answered == request)
            .map(|(_, reply)| reply)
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

pub(crate) fn replay(log: &[LogEntry], coordinator: &mut Coordinator) {
    for logged in log {
        match logged {
            LogEntry::Record(record) => coordinator.replay(record),
            LogEntry::InTransaction(producer, record) => coordinator.replay_in_transaction(*producer, record),
            LogEntry::Marker(marker) => coordinator.replay_marker(marker.producer, marker.committed),
        }
    }
}

/// `ConsumerProtocolAssignment` version 1.
pub(crate) fn assignment(topics: &BTreeMap<&str, Vec<i32>>) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(1);
    out.put_i32(i32::try_from(topics.len()).expect("in range"));
    for (topic, partitions) in topics {
        out.put_i16(i16::try_from(topic.len()).expect("in range"));
        out.put_slice(topic.as_bytes());
        out.put_i32(i32::try_from(partitions.len()).expect("in range"));
        partitions.iter().for_each(|partition| out.put_i32(*partition));
    }
    out.put_i32(-1); // user data
    out.freeze()
}

/// Topics and partitions of an assignment. An empty assignment has none.
pub(crate) fn read_assignment(mut from: &[u8]) -> Vec<(String, i32)> {
    let mut all = Vec::new();
    if from.is_empty() {
        return all;
    }
    from.advance(2);
    for _ in 0..from.get_i32() {
        let length = usize::try_from(from.get_i16()).expect("a length");
        let topic = String::from_utf8(from[..length].to_vec()).expect("a name");
        from.advance(length);
        for _ in 0..from.get_i32() {
            all.push((topic.clone(), from.get_i32()));
        }
    }
    all
}

/// `ConsumerProtocolSubscription` version 1 with these topics.
pub(crate) fn subscription(topics: &[&str]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(1);
    out.put_i32(i32::try_from(topics.len()).expect("in range"));
    for topic in topics {
        out.put_i16(i16::try_from(topic.len()).expect("in range"));
        out.put_slice(topic.as_bytes());
    }
    out.put_i32(-1); // user data
    out.put_i32(0); // owned partitions
    out.freeze()
}
