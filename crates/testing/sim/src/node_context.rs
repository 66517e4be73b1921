//! The context that every node gets: time, randomness, the network and the invariant checker.

use std::collections::{BTreeMap, VecDeque};

use strom_replication::Rules;
use strom_types::{Mono, TopicIdPartition, WallMs};

use crate::clock::{Clock, MS};
use crate::feature_level::FeatureLevel;
use crate::history::{History, Operation};
use crate::invariants::InvariantChecker;
use crate::layout::Layout;
use crate::message::{Addr, Answer, Body, Route};
use crate::mutants::Mutant;
use crate::network::{Link, Network, Reachability, SimEvent, Way};
use crate::restore_points::RestorePointFacts;
use crate::rng::Rng;
use crate::scenario::Scenario;
use crate::settings::Settings;
use crate::times::Times;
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
    /// The phase with faults is over, or the scenario has none.
    pub healed: bool,
    /// Replicas that are out of sync are copied slowly, so that leaders change during a copy.
    pub throttled: bool,
    pub scenario: Scenario,
    pub level: FeatureLevel,
    pub layout: Layout,
    pub times: Times,
    /// How often a process has switched to a tunnel.
    pub tunnels: u64,
    pub demotions: u64,
    /// EndTxn requests that arrived while a later transaction of their producer was open.
    pub late_ends: u64,
    /// When the balancer has started its moves.
    pub balancer_moves: Vec<u64>,
    /// The balancer starts no moves, during a recovery below feature level 10.
    pub balancer_paused: bool,
    next_number: u64,
}

impl NodeContext {
    pub(crate) fn new(settings: Settings) -> Self {
        let Settings { seed, mutant, .. } = settings;
        let (mut rng, scenario) = (Rng::new(seed), settings.scenario.of(seed));
        let has_one_fault = scenario == Scenario::Network;
        NodeContext {
            now: 0,
            layout: Layout::draw(&mut rng, scenario),
            rng,
            quorum_rng: Rng::new(!seed),
            trace: Trace::new(settings.print),
            net: Network::default(),
            processes: BTreeMap::new(),
            invariants: InvariantChecker::default(),
            history: History::default(),
            restore_points: RestorePointFacts::default(),
            rules: mutant.map(Mutant::rules).unwrap_or_default(),
            mutant,
            healed: has_one_fault,
            throttled: false,
            scenario,
            level: match mutant {
                Some(Mutant::ShortLeases | Mutant::OverratedStop) => FeatureLevel::Previous,
                _ if has_one_fault => FeatureLevel::Current,
                _ => FeatureLevel::of(seed),
            },
            times: if has_one_fault {
                Times::production()
            } else {
                Times::SHORT
            },
            demotions: 0,
            tunnels: 0,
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
        let may_drift =
            self.level == FeatureLevel::Current && matches!(addr, Addr::Broker(_) | Addr::Controller(_));
        let mut clock = Clock::draw(&mut self.rng, may_drift);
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

    /// Whether the process is up and not paused.
    pub(crate) fn is_running(&self, addr: Addr) -> bool {
        self.process(addr)
            .is_some_and(|process| process.up && !process.is_paused(self.now))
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
            self.net.routes.restart(addr);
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

    pub(crate) fn reach(&self, way: Way) -> Reachability {
        if way.route == Route::Closed {
            return Reachability::Refused;
        }
        let failure = way.hops().find_map(|(caller, callee)| {
            let is_cut = self.net.is_cut(caller, callee) || self.net.is_cut(callee, caller);
            let refuses = self.net.routes.refuses((caller, callee)) || !self.is_up(callee);
            is_cut
                .then_some(Reachability::Silent)
                .or(refuses.then_some(Reachability::Refused))
        });
        failure.unwrap_or(Reachability::Open)
    }

    /// Opens a connection, or accepts one. `None` = refused. Over a cut link the sender does not notice that the other
    /// process is down.
    pub(crate) fn connect(&self, from: Addr, to: Addr) -> Option<Link> {
        let reach = self.reach(self.net.routes.way(from, to, false));
        (reach == Reachability::Silent || (reach == Reachability::Open && self.is_up(to))).then(|| Link {
            from,
            to,
            to_incarnation: self.incarnation(to),
            connection: self.net.connection(from, to),
            resets: self.net.routes.resets(from, to),
        })
    }

    /// Whether the connection still exists, even if one side has not noticed that it broke.
    pub(crate) fn is_open(&self, link: Link) -> bool {
        self.incarnation(link.to) == link.to_incarnation
            && self.net.connection(link.from, link.to) == link.connection
    }

    /// Whether the sender can notice that the connection is gone.
    pub(crate) fn is_broken(&self, link: Link) -> bool {
        let Link { from, to, .. } = link;
        let is_silent = || self.reach(self.net.routes.way(from, to, false)) == Reachability::Silent;
        self.connect(from, to) != Some(link)
            && (self.net.routes.resets(from, to) != link.resets || !is_silent())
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
