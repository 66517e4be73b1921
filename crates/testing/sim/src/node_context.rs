//! The context that every node gets: time, randomness, the network and the invariant checker.

use std::collections::{BTreeMap, VecDeque};

use strom_replication::Rules;
use strom_types::{Mono, TopicIdPartition, WallMs};

use crate::clock::{Clock, MS};
use crate::history::{History, Operation};
use crate::invariants::InvariantChecker;
use crate::message::{Addr, Answer, Body};
use crate::mutants::Mutant;
use crate::network::{Link, Network, SimEvent};
use crate::restore_points::RestorePointFacts;
use crate::rng::Rng;
use crate::scenario::Scenario;
use crate::settings::Settings;
use crate::trace::Trace;

/// The state of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    pub up: bool,
    /// Number of times that it was started.
    pub incarnation: u64,
    pub paused_until: u64,
    /// Events that arrived while it was paused.
    pub held: VecDeque<SimEvent>,
    pub clock: Clock,
}

impl Process {
    pub(crate) fn is_paused(&self, now: u64) -> bool {
        self.paused_until > now || !self.held.is_empty()
    }
}

pub(crate) struct NodeContext {
    pub now: u64,
    pub rng: Rng,
    /// Randomness for the operator of the quorum. It is separate, so that the operator does not change other runs.
    pub quorum_rng: Rng,
    pub trace: Trace,
    pub net: Network,
    pub processes: BTreeMap<Addr, Process>,
    pub invariants: InvariantChecker,
    pub history: History,
    pub restore_points: RestorePointFacts,
    /// The protocol rules that replicas follow.
    pub rules: Rules,
    /// The rule that is switched off.
    pub mutant: Option<Mutant>,
    /// The phase with faults is over.
    pub healed: bool,
    /// Replicas that are out of sync are copied slowly, so that leaders change during a copy.
    pub throttled: bool,
    pub scenario: Scenario,
    /// EndTxn requests that arrived while a later transaction of their producer was open.
    pub late_ends: u64,
    /// When the balancer has started its moves.
    pub balancer_moves: Vec<u64>,
    /// The balancer starts no moves.
    pub balancer_paused: bool,
    next_number: u64,
}

impl NodeContext {
    pub(crate) fn new(settings: Settings) -> Self {
        let Settings { seed, mutant, .. } = settings;
        NodeContext {
            now: 0,
            rng: Rng::new(seed),
            quorum_rng: Rng::new(!seed),
            trace: Trace::new(settings.print),
            net: Network::default(),
            processes: BTreeMap::new(),
            invariants: InvariantChecker::default(),
            history: History::default(),
            restore_points: RestorePointFacts::default(),
            rules: mutant.map(Mutant::rules).unwrap_or_default(),
            mutant,
            healed: false,
            throttled: false,
            scenario: settings.scenario.of(seed),
            late_ends: 0,
            balancer_moves: Vec::new(),
            balancer_paused: false,
            next_number: 0,
        }
    }

    /// Returns a number that is unique in this run.
    pub(crate) fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    pub(crate) fn add(&mut self, addr: Addr) {
        let mut clock = Clock::draw(&mut self.rng);
        if matches!(self.scenario, Scenario::Idle | Scenario::Backups) {
            clock.synchronize();
        }
        let process = Process {
            clock,
            ..Process::default()
        };
        self.processes.insert(addr, process);
    }

    fn process(&self, addr: Addr) -> Option<&Process> {
        self.processes.get(&addr)
    }

    pub(crate) fn incarnation(&self, addr: Addr) -> u64 {
        self.process(addr).map_or(0, |process| process.incarnation)
    }

    pub(crate) fn is_up(&self, addr: Addr) -> bool {
        self.process(addr).is_some_and(|process| process.up)
    }

    pub(crate) fn mono(&self, addr: Addr) -> Mono {
        self.process(addr)
            .map_or(Mono(0), |process| process.clock.mono(self.now))
    }

    pub(crate) fn wall(&self, addr: Addr) -> WallMs {
        self.process(addr)
            .map_or(WallMs(0), |process| process.clock.wall(self.now))
    }

    /// Starts the process. It wakes up at once.
    pub(crate) fn start(&mut self, addr: Addr) {
        let now = self.now;
        if let Some(process) = self.processes.get_mut(&addr) {
            process.up = true;
            process.incarnation += 1;
            process.paused_until = 0;
            process.held.clear();
            let incarnation = process.incarnation;
            self.trace
                .line(now, format_args!("{addr:?} starts life {incarnation}"));
            self.net.schedule(now, SimEvent::Wake { addr, incarnation });
        }
    }

    pub(crate) fn stop(&mut self, addr: Addr) {
        let now = self.now;
        if let Some(process) = self.processes.get_mut(&addr) {
            process.up = false;
            self.trace.line(now, format_args!("{addr:?} is down"));
        }
    }

    pub(crate) fn send(&mut self, from: Addr, to: Addr, body: Body) {
        let to_incarnation = self.incarnation(to);
        self.net
            .send(&mut self.rng, self.now, (from, to), to_incarnation, body);
    }

    pub(crate) fn is_without(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Opens a connection. `None` = refused, because the process is down. Over a cut link the sender does not notice
    /// that.
    pub(crate) fn connect(&self, from: Addr, to: Addr) -> Option<Link> {
        (self.is_up(to) || self.is_cut(from, to)).then(|| Link {
            from,
            to,
            to_incarnation: self.incarnation(to),
            connection: self.net.connection(from, to),
        })
    }

    /// Whether the connection still exists, even if one side has not noticed that it broke.
    pub(crate) fn is_open(&self, link: Link) -> bool {
        self.incarnation(link.to) == link.to_incarnation
            && self.net.connection(link.from, link.to) == link.connection
    }

    /// Whether the sender can notice that the connection is gone.
    pub(crate) fn is_broken(&self, link: Link) -> bool {
        !self.is_cut(link.from, link.to) && self.connect(link.from, link.to) != Some(link)
    }

    fn is_cut(&self, from: Addr, to: Addr) -> bool {
        self.net.is_cut(from, to) || self.net.is_cut(to, from)
    }

    pub(crate) fn answer(&mut self, from: Addr, (to, call): (Addr, u64), answer: Answer) {
        self.send(from, to, Body::Answer { call, answer });
    }

    pub(crate) fn record(&mut self, client: usize, operation: Operation) {
        self.history.push(self.now, client, operation);
    }

    /// Begins an fsync and schedules its end.
    pub(crate) fn flush(&mut self, broker: usize, key: TopicIdPartition) {
        let (at, incarnation) = (self.fsync_end(), self.incarnation(Addr::Broker(broker)));
        self.net.schedule(
            at,
            SimEvent::Flushed {
                broker,
                incarnation,
                key,
            },
        );
    }

    /// Schedules the next step of a log's mutation.
    pub(crate) fn mutate(&mut self, broker: usize, key: TopicIdPartition) {
        let (at, incarnation) = (self.fsync_end(), self.incarnation(Addr::Broker(broker)));
        self.net.schedule(
            at,
            SimEvent::MutationAdvanced {
                broker,
                incarnation,
                key,
            },
        );
    }

    fn fsync_end(&mut self) -> u64 {
        let most = self.net.link_faults.fsync_ms_max.max(2);
        self.now + self.rng.range(MS / 2, most * MS)
    }
}
