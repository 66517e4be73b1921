//! All nodes of a run, and the event loop.

mod handovers;
mod injection;
mod lost_broker;
mod members;
mod network_faults;
mod progress;
mod recovery;
mod unclean_election;
mod upgrade;

use std::collections::BTreeMap;

use crate::broker_node::BrokerNode;
use crate::bucket::Bucket;
use crate::clients::ClientNode;
use crate::clock::MS;
use crate::cluster_plan::ClusterPlan;
use crate::controller_node::ControllerNode;
use crate::faults::{Faults, TURN};
use crate::gateway_node::GatewayNode;
use crate::message::{Addr, Body};
use crate::network::{Packet, SimEvent};
use crate::node_context::NodeContext;
use crate::replica_checker::ReplicaChecker;
use crate::scenario::Scenario;

pub(crate) use unclean_election::UncleanElectionPhase;

pub(crate) struct World {
    pub ctx: NodeContext,
    pub plan: ClusterPlan,
    pub controllers: Vec<ControllerNode>,
    pub brokers: Vec<BrokerNode>,
    pub gateways: Vec<GatewayNode>,
    pub clients: Vec<ClientNode>,
    pub bucket: Bucket,
    faults: Faults,
    faulty: bool,
    /// The feature level that the operator has asked for.
    pub wanted_level: i32,
    /// When processes that are down start again.
    restarts: BTreeMap<Addr, u64>,
    replica_checker: ReplicaChecker,
    /// The controllers were recovered after the loss of their majority.
    pub recovered: bool,
    pub faults_injected: u64,
}

impl World {
    pub(crate) fn new(mut ctx: NodeContext) -> World {
        let plan = ClusterPlan::draw(&mut ctx);
        let (c, b, g) = (plan.controllers, plan.brokers, plan.gateways);
        (0..c).for_each(|at| ctx.add(Addr::Controller(at)));
        (0..b).for_each(|at| ctx.add(Addr::Broker(at)));
        (0..g).for_each(|at| ctx.add(Addr::Gateway(at)));
        let clients = plan.clients(&mut ctx);
        let founders = plan.founders;
        let controllers = (0..c).map(|at| ControllerNode::new(&mut ctx, at, founders));
        let controllers: Vec<_> = controllers.collect();
        let brokers = (0..b).map(|at| BrokerNode::new(&mut ctx, at, c));
        let brokers: Vec<_> = brokers.collect();
        let mut world = World {
            controllers,
            brokers,
            gateways: (0..g).map(|at| GatewayNode::new(at, c, b)).collect(),
            clients,
            bucket: Bucket::default(),
            faults: Faults::new(c, b, g),
            faulty: false,
            wanted_level: ctx.level.first(),
            restarts: BTreeMap::new(),
            replica_checker: ReplicaChecker::new(plan.keys()),
            recovered: false,
            faults_injected: 0,
            plan,
            ctx,
        };
        for key in world.plan.keys() {
            let is_compacted = world.plan.is_compacted(key);
            world.ctx.invariants.facts(key).is_compacted = is_compacted;
        }
        world.boot();
        world
    }

    fn boot(&mut self) {
        let ctx = &mut self.ctx;
        self.controllers.iter_mut().for_each(|node| node.start(ctx));
        self.brokers.iter_mut().for_each(|node| node.start(ctx));
        self.gateways.iter_mut().for_each(|node| node.start(ctx));
        for at in 0..self.clients.len() {
            ctx.add(Addr::Client(at));
            ctx.start(Addr::Client(at));
        }
        if ctx.scenario == Scenario::Backups {
            ctx.add(Addr::Bucket);
            ctx.start(Addr::Bucket);
            self.faults.include(Addr::Bucket);
        }
        ctx.net.schedule(TURN, SimEvent::Faults);
    }

    /// Handles all events before `end`. Returns false after a violation.
    pub(crate) fn run_until(&mut self, end: u64) -> bool {
        while let Some((at, event)) = self.ctx.net.next_before(end) {
            self.ctx.now = at;
            self.handle(event);
            self.after_lost_answer();
            self.replica_checker.check(&mut self.ctx, &self.brokers);
            if self.ctx.invariants.violation.is_some() {
                return false;
            }
        }
        self.ctx.now = end;
        true
    }

    fn handle(&mut self, event: SimEvent) {
        match event {
            SimEvent::Packet(packet) => self.deliver(*packet),
            SimEvent::Wake { addr, incarnation } => self.wake(addr, incarnation),
            SimEvent::Flushed {
                broker,
                incarnation,
                key,
            } => {
                let addr = Addr::Broker(broker);
                if self.is_delayed(
                    addr,
                    incarnation,
                    SimEvent::Flushed {
                        broker,
                        incarnation,
                        key,
                    },
                ) {
                    return;
                }
                if let Some(node) = self.brokers.get_mut(broker) {
                    node.flushed(&mut self.ctx, key);
                }
            }
            SimEvent::MutationAdvanced {
                broker,
                incarnation,
                key,
            } => {
                let addr = Addr::Broker(broker);
                if self.is_delayed(
                    addr,
                    incarnation,
                    SimEvent::MutationAdvanced {
                        broker,
                        incarnation,
                        key,
                    },
                ) {
                    return;
                }
                if let Some(node) = self.brokers.get_mut(broker) {
                    node.mutation_advanced(&mut self.ctx, key);
                }
            }
            SimEvent::Death {
                controller,
                broker,
                death,
            } => self.notice_death(controller, broker, death),
            SimEvent::Resume { addr } => self.resume(addr),
            SimEvent::Faults => self.turn_faults(),
        }
    }

    /// Whether the event must not be handled now. It is dropped if the process has restarted, and deferred if it is
    /// paused.
    fn is_delayed(&mut self, addr: Addr, incarnation: u64, event: SimEvent) -> bool {
        let Some(process) = self.ctx.processes.get_mut(&addr) else {
            return true;
        };
        if !process.up || process.incarnation != incarnation {
            return true;
        }
        let paused = process.is_paused(self.ctx.now);
        if paused {
            process.held.push_back(event);
        }
        paused
    }

    /// Ends a pause and handles the deferred events.
    fn resume(&mut self, addr: Addr) {
        let Some(process) = self.ctx.processes.get_mut(&addr) else {
            return;
        };
        if process.paused_until > self.ctx.now {
            // The pause was extended.
            let until = process.paused_until;
            return self.ctx.net.schedule(until, SimEvent::Resume { addr });
        }
        process.paused_until = 0;
        for event in std::mem::take(&mut process.held) {
            self.handle(event);
            self.replica_checker.check(&mut self.ctx, &self.brokers);
        }
    }

    fn deliver(&mut self, packet: Packet) {
        let (from, to, incarnation) = (packet.from, packet.to, packet.to_incarnation);
        let alive = self
            .ctx
            .processes
            .get(&to)
            .is_some_and(|process| process.up && process.incarnation == incarnation);
        let now = self.ctx.now;
        if let Some(process) = self.ctx.processes.get_mut(&to)
            && alive
            && process.is_paused(now)
        {
            process.held.push_back(SimEvent::Packet(Box::new(packet)));
            return;
        }
        let has_lost_relay = packet
            .way
            .relay()
            .is_some_and(|relay| !self.ctx.is_running(relay));
        if !alive || !self.ctx.net.arrives(&packet, has_lost_relay) {
            return;
        }
        let ctx = &mut self.ctx;
        ctx.trace
            .line(ctx.now, format_args!("{from:?} > {to:?} {}", packet.body.kind()));
        let body: Body = packet.body;
        ctx.trace.remark(ctx.now, || format!("    {body:?}"));
        match to {
            Addr::Controller(at) => {
                if let Some(node) = self.controllers.get_mut(at) {
                    node.receive(ctx, from, body);
                }
            }
            Addr::Broker(at) => {
                if let Some(node) = self.brokers.get_mut(at) {
                    node.receive(ctx, from, body);
                }
            }
            Addr::Gateway(at) => {
                if let Some(node) = self.gateways.get_mut(at) {
                    node.receive(ctx, from, body);
                }
            }
            Addr::Client(at) => {
                if let Some(node) = self.clients.get_mut(at) {
                    node.receive(ctx, body);
                }
            }
            Addr::Bucket => self.bucket.receive(ctx, from, body),
        }
    }

    fn wake(&mut self, addr: Addr, incarnation: u64) {
        if self.is_delayed(addr, incarnation, SimEvent::Wake { addr, incarnation }) {
            return;
        }
        let ctx = &mut self.ctx;
        let next = match addr {
            Addr::Controller(at) => self.controllers.get_mut(at).map(|node| node.wake(ctx)),
            Addr::Broker(at) => self.brokers.get_mut(at).map(|node| node.wake(ctx)),
            Addr::Gateway(at) => self.gateways.get_mut(at).map(|node| node.wake(ctx)),
            Addr::Client(at) => self.clients.get_mut(at).map(|node| node.wake(ctx)),
            Addr::Bucket => return,
        };
        let again = ctx.now + next.unwrap_or(TURN);
        ctx.net.schedule(again, SimEvent::Wake { addr, incarnation });
    }

    /// Begins the phase with faults.
    pub(crate) fn start_faults(&mut self) {
        self.faulty = true;
    }

    /// Ends the phase with faults and repairs everything.
    pub(crate) fn heal(&mut self) {
        self.faulty = false;
        self.ctx.healed = true;
        self.ctx.net.calm();
        let mut paused = Vec::new();
        for (addr, process) in &mut self.ctx.processes {
            if process.is_paused(self.ctx.now) {
                process.paused_until = self.ctx.now;
                paused.push(*addr);
            }
        }
        paused.into_iter().for_each(|addr| self.resume(addr));
        let soon = self.ctx.now + 50 * MS;
        self.restarts.values_mut().for_each(|at| *at = soon);
        // Restarting the controllers removes faults that their disks would still inject.
        for at in 0..self.controllers.len() {
            self.crash(Addr::Controller(at), true);
        }
        self.ctx.trace.line(self.ctx.now, format_args!("healed"));
    }

    /// Restarts processes that have been down for long enough.
    fn restart_processes(&mut self) {
        let down: Vec<Addr> = self
            .ctx
            .processes
            .iter()
            .filter(|(_, process)| !process.up)
            .map(|(addr, _)| *addr)
            .collect();
        for addr in down {
            let pause = match self.ctx.healed {
                true => 50,
                // This is long enough that other brokers delete what it has missed.
                false if self.ctx.rng.one_in(6) => self.ctx.rng.range(1500, 5000),
                false => self.ctx.rng.range(20, 1500),
            };
            let at = *self.restarts.entry(addr).or_insert(self.ctx.now + pause * MS);
            if at > self.ctx.now {
                continue;
            }
            self.restarts.remove(&addr);
            let ctx = &mut self.ctx;
            match addr {
                Addr::Controller(at) => {
                    if let Some(node) = self.controllers.get_mut(at) {
                        node.start(ctx);
                    }
                }
                Addr::Broker(at) => {
                    if let Some(node) = self.brokers.get_mut(at) {
                        node.start(ctx);
                    }
                }
                Addr::Gateway(at) => {
                    if let Some(node) = self.gateways.get_mut(at) {
                        node.start(ctx);
                    }
                }
                Addr::Client(_) | Addr::Bucket => {}
            }
        }
    }
}
