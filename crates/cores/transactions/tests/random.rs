//! Transactional clients with random crashes, fencing, failovers, late and repeated requests, a log that delays and
//! refuses appends, and markers that are lost, late or repeated. After a quiet period every transaction must have ended
//! with the same outcome in all its partitions, and with the one that its client received. `SEED=n cargo test --test
//! random` runs one seed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_datadriven::Random;
use strom_transactions::{
    Config, Coordinator, Event, MarkerOutcome, Producer, Reply, RequestId, Rules, TopicPartition,
    TransactionFilter, TransactionState, TransactionVersion, TxnMarker,
};
use strom_types::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId};

use crate::harness::client::{Client, Phase};
use crate::harness::model::{History, Partition};
use crate::harness::{Shell, partitions_of, record};

const IDS: [&str; 3] = ["x", "y", "z"];
const CLIENTS: usize = 6;
const TOPICS: [&str; 2] = ["t", "u"];

enum SentRequest {
    Init,
    Add(TopicPartition, u32),
    End(bool),
}

struct World {
    rng: Random,
    shell: Shell,
    clients: Vec<Client>,
    asked: BTreeMap<RequestId, (usize, SentRequest)>,
    requests: usize,
    read_replies: usize,
    /// Requests that may arrive again later.
    sent: Vec<Event>,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// Pending markers for one partition each.
    markers: Vec<(TopicPartition, TxnMarker)>,
    history: History,
    next: u64,
    quiet: bool,
}

impl World {
    fn new(seed: u64, rules: Rules) -> World {
        let mut rng = Random(seed);
        let clients = (0..CLIENTS).map(|index| {
            let version = match rng.chance(70) {
                true => TransactionVersion::V2,
                false => TransactionVersion::V0,
            };
            Client::new(IDS[index % IDS.len()], version, index as u64)
        });
        let clients = clients.collect();
        let mut shell = Shell::with_rules(Config::default(), rules);
        // Some producer ids have few epochs left.
        for (number, id) in (1..).zip(IDS) {
            let producer = Producer {
                id: ProducerId(number),
                epoch: ProducerEpoch(i16::MAX - 10),
            };
            if rng.chance(50) {
                shell.log.push(record(id, TransactionState::Empty, producer, &[]));
            }
        }
        shell.reload();
        World {
            rng,
            shell,
            clients,
            asked: BTreeMap::new(),
            requests: 0,
            read_replies: 0,
            sent: Vec::new(),
            partitions: BTreeMap::new(),
            markers: Vec::new(),
            history: History::default(),
            next: CLIENTS as u64,
            quiet: false,
        }
    }

    fn ask(&mut self, index: usize, asked: SentRequest, make: impl FnOnce(RequestId) -> Event) {
        let request = self.shell.request();
        self.requests += 1;
        self.asked.insert(request, (index, asked));
        self.clients[index].expects.insert(request);
        let event = make(request);
        self.sent.push(event.clone());
        self.shell.step(event);
    }

    /// Does what the client wants next, if it waits for no reply.
    fn act(&mut self, index: usize) {
        match self.clients[index].phase {
            Phase::Dead | Phase::Initializing | Phase::Ending(_) => {}
            Phase::Out => self.init(index),
            Phase::Idle if self.quiet => {}
            Phase::Idle => self.begin(index),
            Phase::Writing => self.write(index),
            Phase::Decided(committed) => self.end(index, committed),
        }
    }

    fn init(&mut self, index: usize) {
        let init = self.clients[index].init();
        self.ask(index, SentRequest::Init, |request| {
            Event::InitProducerId(request, init)
        });
    }

    fn begin(&mut self, index: usize) {
        self.next += 1;
        let mut partitions = BTreeSet::new();
        for _ in 0..=self.rng.below(3) {
            let topic = TOPICS[self.rng.index(TOPICS.len())].to_owned();
            let partition = i32::try_from(self.rng.below(2)).expect("in range");
            partitions.insert(TopicPartition { topic, partition });
        }
        self.clients[index].begin(self.next, partitions);
    }

    fn write(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let Some(partition) = client.left.pop() else {
            if client.expects.is_empty() {
                client.decide(self.rng.chance(70));
            }
            return;
        };
        let add = client.add(partition.clone());
        let log = self.partitions.entry(partition.clone()).or_default();
        let guard = log.guard(add.producer.id);
        self.ask(index, SentRequest::Add(partition, guard), |request| {
            Event::AddPartitionsToTxn(request, add)
        });
    }

    fn end(&mut self, index: usize, committed: bool) {
        let client = &mut self.clients[index];
        if committed {
            self.history.commits_asked.insert(client.label);
        }
        let end = client.end(committed);
        self.ask(index, SentRequest::End(committed), |request| {
            Event::EndTxn(request, end)
        });
    }

    /// Repeats a request for whose reply no client waits. Without KIP-890, a late EndTxn can end the wrong transaction.
    fn repeat(&mut self) {
        if self.sent.is_empty() {
            return;
        }
        let recent = self.sent.len().min(30);
        let index = self.sent.len() - 1 - self.rng.index(recent);
        let request = self.shell.request();
        let again = match self.sent[index].clone() {
            Event::InitProducerId(_, init) if init.producer.is_some() => Event::InitProducerId(request, init),
            Event::AddPartitionsToTxn(_, add) => Event::AddPartitionsToTxn(request, add),
            Event::EndTxn(_, end) if end.version == TransactionVersion::V2 => Event::EndTxn(request, end),
            _ => return,
        };
        self.requests += 1;
        self.shell.step(again);
    }

    /// The client's replies are lost. It repeats its request, continues with its epoch, or restarts without memory.
    fn lose_patience(&mut self, index: usize) {
        let choice = self.rng.below(4);
        self.next += 1;
        let client = &mut self.clients[index];
        client.expects.clear();
        client.phase = match client.phase {
            Phase::Ending(committed) if choice < 2 => Phase::Decided(committed),
            Phase::Dead => Phase::Dead,
            _ if choice < 3 => Phase::Out,
            _ => return client.restart(self.next),
        };
    }

    fn settle(&mut self) {
        self.shell.effects.clear();
        for marker in std::mem::take(&mut self.shell.markers) {
            let partitions = partitions_of(&marker).into_iter();
            self.markers
                .extend(partitions.map(|partition| (partition, marker.clone())));
        }
        while let Some((request, reply)) = self.shell.replies.get(self.read_replies).cloned() {
            self.read_replies += 1;
            if let Some((index, asked)) = self.asked.remove(&request)
                && self.clients[index].expects.remove(&request)
            {
                self.deliver(index, asked, reply);
            }
        }
    }

    fn deliver(&mut self, index: usize, asked: SentRequest, reply: Reply) {
        let client = &mut self.clients[index];
        let error = match (asked, reply) {
            (SentRequest::Init, Reply::InitProducerId(Ok(producer))) => {
                self.history.give(producer, client.life);
                client.producer = Some(producer);
                client.phase = Phase::Idle;
                return;
            }
            (SentRequest::Add(partition, guard), Reply::AddPartitionsToTxn(errors)) => match errors[..] {
                [ErrorCode::None] => return self.append(index, partition, guard),
                [error] if error.is_retriable() => return client.left.push(partition),
                _ => errors[0],
            },
            (SentRequest::End(committed), Reply::EndTxn(Ok(producer))) => {
                self.history.reported.insert(client.label, committed);
                if client.version == TransactionVersion::V2 {
                    self.history.give(producer, client.life);
                    client.producer = Some(producer);
                }
                client.phase = Phase::Idle;
                return;
            }
            (_, Reply::InitProducerId(Err(error)) | Reply::EndTxn(Err(error))) => error,
            (_, reply) => panic!("{reply:?} answers something else"),
        };
        client.obey(error);
    }

    /// The partition is in the transaction, so the client's records are appended to its log.
    fn append(&mut self, index: usize, partition: TopicPartition, guard: u32) {
        let client = &mut self.clients[index];
        client.has_added = true;
        let producer = client.producer.expect("an identity");
        let log = self.partitions.entry(partition.clone()).or_default();
        if log.append(producer, client.label, guard) {
            self.history
                .written
                .entry(client.label)
                .or_default()
                .insert(partition);
        } else {
            client.has_failed = true;
        }
    }

    fn mark(&mut self) {
        if self.markers.is_empty() {
            return;
        }
        let index = self.rng.index(self.markers.len());
        let (partition, marker) = self.markers.swap_remove(index);
        let fault = if self.quiet { 99 } else { self.rng.below(100) };
        let mut outcome = MarkerOutcome::Failed(ErrorCode::NotLeaderOrFollower);
        if fault >= 15 {
            let (written, label) = self
                .partitions
                .entry(partition.clone())
                .or_default()
                .mark(&marker);
            outcome = written;
            if let Some(label) = label {
                self.history.ended(label, &partition, marker.committed);
            }
        }
        match fault {
            15..30 => outcome = MarkerOutcome::Failed(ErrorCode::RequestTimedOut),
            // The marker is sent once more.
            30..45 => self.markers.push((partition.clone(), marker.clone())),
            _ => {}
        }
        self.shell.report(&marker, vec![(partition, outcome)]);
    }

    /// Some of the last appends are committed.
    fn fail_over(&mut self) {
        let kept = self.rng.index(self.shell.in_flight.len() + 1);
        let kept: Vec<_> = self.shell.in_flight.drain(..kept).collect();
        for (_, records) in kept {
            self.shell.log.extend(records.iter().cloned());
        }
        self.shell.reload();
    }

    fn delete_topic(&mut self) {
        let topic = TOPICS[1];
        self.partitions.retain(|partition, _| partition.topic != topic);
        self.history.forget_topic(topic);
        let gone = |(partition, _): &mut (TopicPartition, TxnMarker)| partition.topic == topic;
        let under_way: Vec<_> = self.markers.extract_if(.., gone).collect();
        for (partition, marker) in under_way {
            self.shell
                .report(&marker, vec![(partition, MarkerOutcome::Deleted)]);
        }
    }

    fn chaos_step(&mut self) {
        let index = self.rng.index(CLIENTS);
        match self.rng.below(1_000) {
            0..450 => self.act(index),
            450..650 => {
                self.shell.append_one();
            }
            650..660 => {
                self.shell.fail_one(ErrorCode::NotEnoughReplicas);
            }
            660..800 => self.mark(),
            800..860 => {
                let ms = self.rng.below(1_500);
                self.shell.advance(Duration::from_millis(ms));
            }
            860..863 => self.shell.advance(Duration::from_secs(25)),
            863..870 => self.lose_patience(index),
            870..873 => self.clients[index].stop(),
            873..900 if self.clients[index].phase == Phase::Dead => {
                self.next += 1;
                self.clients[index].restart(self.next);
            }
            900..960 => self.repeat(),
            960..965 => self.fail_over(),
            965..967 => self.delete_topic(),
            967..970 => self.compare_with_replay(),
            _ => self.act(index),
        }
        self.settle();
    }

    /// The described state is the one in the log.
    fn compare_with_replay(&self) {
        let mut again = Coordinator::new(self.shell.config.clone(), LeaderEpoch(0));
        for record in &self.shell.log {
            again.replay(record);
        }
        let all = TransactionFilter::default();
        let wall = self.shell.wall();
        assert_eq!(again.list(&all, wall), self.shell.coordinator.list(&all, wall));
        for id in IDS {
            let shown = self
                .shell
                .coordinator
                .describe(id)
                .map(|d| (d.producer, d.state, d.started));
            let logged = again.describe(id).map(|d| (d.producer, d.state, d.started));
            assert_eq!(shown, logged, "{id}");
        }
    }

    fn come_to_rest(&mut self) {
        self.quiet = true;
        for _ in 0..60 {
            for index in 0..CLIENTS {
                for _ in 0..10 {
                    self.act(index);
                    self.shell.append_all();
                    self.settle();
                    while !self.markers.is_empty() {
                        self.mark();
                        self.shell.append_all();
                        self.settle();
                    }
                }
            }
            self.shell.advance(Duration::from_secs(1));
            self.settle();
        }
        for partition in self.partitions.values() {
            assert_eq!(partition.open(), [], "transactions that hang");
        }
        self.history.check_complete();
        self.compare_with_replay();
        for id in IDS {
            let state = self.shell.coordinator.describe(id).map(|d| d.state);
            let open = [
                Ok(TransactionState::Ongoing),
                Ok(TransactionState::PrepareCommit),
                Ok(TransactionState::PrepareAbort),
            ];
            assert!(!open.contains(&state), "{id}: {state:?}");
        }
        let answers = self.shell.answers();
        assert!(
            answers.values().all(|count| *count == 1),
            "a request was answered twice"
        );
        assert_eq!(answers.len(), self.requests, "requests without an answer");
    }
}

fn run(seed: u64, rules: Rules) -> usize {
    let mut world = World::new(seed, rules);
    for _ in 0..3_000 {
        world.chaos_step();
    }
    world.come_to_rest();
    world
        .history
        .reported
        .values()
        .filter(|committed| **committed)
        .count()
}

#[test]
fn transactions_are_all_or_nothing() {
    if let Some(seed) = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()) {
        run(seed, Rules::default());
        return;
    }
    let mut committed = 0;
    for seed in 0..200 {
        match std::panic::catch_unwind(|| run(seed, Rules::default())) {
            Ok(count) => committed += count,
            Err(panic) => {
                eprintln!("failed with SEED={seed}");
                std::panic::resume_unwind(panic);
            }
        }
    }
    assert!(committed > 2_000, "only {committed} transactions were committed");
}

/// The checks are useful only if they notice that a rule is switched off.
#[test]
fn switching_off_any_rule_is_noticed() {
    let unnoticed = Rules::NAMES.iter().filter(|name| {
        let rules = Rules::without(name).expect("a rule");
        !(0..200).any(|seed| std::panic::catch_unwind(|| run(seed, rules)).is_err())
    });
    let unnoticed: Vec<_> = unnoticed.collect();
    assert!(unnoticed.is_empty(), "{unnoticed:?}");
}
