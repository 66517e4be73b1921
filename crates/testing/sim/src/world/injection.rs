//! Injects scheduled faults.

use strom_proto::v1;

use super::World;
use super::network_faults::NetworkBreaker;
use crate::broker_node::{BrokerNode, broker_id, broker_index};
use crate::clients::ClientNode;
use crate::clock::MS;
use crate::controller_node::ControllerNode;
use crate::faults::{Fault, TURN};
use crate::message::{Addr, Body, ControllerRequest, Death, Request, Route};
use crate::network::{Reachability, SimEvent, Way};

impl World {
    /// Permanently isolates one of three controllers from the other two, or lets its disk hang. The majority must
    /// continue without it. Then a broker crashes, so that the metadata changes.
    pub(crate) fn lose_controller(&mut self) {
        let changes = self.plan.founders < self.controllers.len();
        if self.controllers.len() < 3 || changes || self.ctx.rng.one_in(2) {
            return;
        }
        let at = self.ctx.rng.index(self.controllers.len());
        let hangs = self.ctx.rng.one_in(2);
        let how = if hangs { "hangs" } else { "is alone" };
        self.ctx
            .trace
            .line(self.ctx.now, format_args!("controller {at} {how} for good"));
        if hangs {
            self.inject(Fault::HangController { at, until: u64::MAX });
        } else {
            let (lost, peers) = (Addr::Controller(at), 0..self.controllers.len());
            for peer in peers.map(Addr::Controller).filter(|peer| *peer != lost) {
                self.ctx.net.cuts.extend([(lost, peer), (peer, lost)]);
            }
        }
        let broker = self.ctx.rng.index(self.brokers.len());
        self.crash_broker(broker, true);
    }

    pub(super) fn turn_faults(&mut self) {
        self.ctx.net.schedule(self.ctx.now + TURN, SimEvent::Faults);
        self.restart_processes();
        self.administer_quorum();
        self.raise_level();
        if !self.faulty {
            return;
        }
        let now = self.ctx.now;
        if let Some(link_faults) = self.faults.next_period(&mut self.ctx.rng, now) {
            self.ctx.net.link_faults = link_faults;
            let kinds = &self.faults.kinds;
            self.ctx.trace.line(now, format_args!("period {kinds:?}"));
        }
        if self.faults.heals(&mut self.ctx.rng) {
            self.ctx.net.repair_links();
        }
        for (from, to) in self.faults.cuts(&mut self.ctx.rng) {
            self.ctx.net.cuts.insert((from, to));
        }
        if let Some(fault) = self.faults.inject(&mut self.ctx.rng, now) {
            self.inject(fault);
        }
    }

    /// Sometimes crashes all controllers after an answer was lost, so that its receiver cannot ask for the outcome.
    pub(super) fn after_lost_answer(&mut self) {
        if std::mem::take(&mut self.ctx.net.answer_lost) && self.faulty && self.ctx.rng.one_in(3) {
            self.inject(Fault::CrashControllers);
        }
    }

    fn inject(&mut self, fault: Fault) {
        self.faults_injected += 1;
        self.ctx.trace.line(self.ctx.now, format_args!("fault {fault:?}"));
        match fault {
            Fault::Crash { who, power } => self.crash(who, power),
            Fault::CrashLeader { power } => {
                if let Some(leader) = self.some_leader() {
                    self.crash(leader, power);
                }
            }
            Fault::CrashActive => {
                if let Some(addr) = self.active_controller() {
                    self.crash(addr, true);
                }
            }
            Fault::CrashControllers => self.crash_controllers(),
            Fault::CrashAll => {
                self.crash_controllers();
                (0..self.brokers.len()).for_each(|at| self.crash(Addr::Broker(at), true));
            }
            Fault::HangController { at, until } => {
                if let Some(node) = self.controllers.get_mut(at) {
                    node.hang(until);
                }
            }
            Fault::Network => {
                let mut breaker = NetworkBreaker { world: self };
                if let Some(fault) = breaker.draw_network_fault() {
                    breaker.break_network(&fault);
                }
            }
            Fault::StallWatch(broker) => {
                self.ctx.net.stalled_watch = Some(broker);
                self.reassign();
            }
            Fault::RejectBroker(broker) => NetworkBreaker { world: self }.reject_broker(broker),
            Fault::Wipe(Addr::Broker(at)) => self.wipe(at),
            Fault::Rot(Addr::Broker(at)) => self.rot(at),
            Fault::Wipe(_) | Fault::Rot(_) => {}
            Fault::Pause { who, until } => self.pause(who, until),
            Fault::PauseLeader { until } => {
                if let Some(leader) = self.some_leader() {
                    self.pause(leader, until);
                }
            }
            Fault::Stop(Addr::Broker(at)) => {
                if let Some(node) = self.brokers.get_mut(at) {
                    node.stop();
                }
            }
            Fault::Stop(_) => {}
            Fault::Elect => self.elect(),
            Fault::Reassign => self.reassign(),
            Fault::DeleteRecords => self.delete_records(),
            Fault::CrashMember => self.crash_member(),
            Fault::AlterLogDir(Addr::Broker(at)) => {
                if let Some(node) = self.brokers.get_mut(at) {
                    node.alter_log_dir(&mut self.ctx);
                }
            }
            Fault::AlterLogDir(_) => {}
        }
    }

    pub(super) fn active_controller(&self) -> Option<Addr> {
        let active = self.controllers.iter().find(|node| node.leads().is_some());
        active.map(ControllerNode::addr)
    }

    fn some_leader(&mut self) -> Option<Addr> {
        let leaders = self
            .ctx
            .invariants
            .image
            .partitions()
            .filter_map(|(_, state)| state.leader);
        let leaders: Vec<_> = leaders.collect();
        let leader = self.ctx.rng.pick(&leaders)?;
        Some(Addr::Broker(broker_index(leader)))
    }

    pub(crate) fn pause(&mut self, who: Addr, until: u64) {
        if let Some(process) = self.ctx.processes.get_mut(&who) {
            if !process.is_paused(self.ctx.now) {
                self.ctx.net.schedule(until, SimEvent::Resume { addr: who });
            }
            process.paused_until = process.paused_until.max(until);
        }
    }

    fn crash_controllers(&mut self) {
        (0..self.controllers.len()).for_each(|at| self.crash(Addr::Controller(at), true));
    }

    pub(super) fn crash(&mut self, who: Addr, power: bool) {
        if !self.ctx.is_up(who) {
            return;
        }
        match who {
            Addr::Controller(at) => {
                if let Some(node) = self.controllers.get_mut(at) {
                    node.crash(&mut self.ctx);
                }
            }
            Addr::Broker(at) => self.crash_broker(at, power),
            Addr::Gateway(at) => {
                if let Some(node) = self.gateways.get_mut(at) {
                    node.crash(&mut self.ctx);
                }
            }
            Addr::Client(_) | Addr::Bucket => {}
        }
    }

    /// Crashes a broker. In page-cache mode only failures that this mode must survive are allowed: one process at a
    /// time, while all replicas are in sync.
    pub(crate) fn crash_broker(&mut self, at: usize, power: bool) {
        let page_cache = self.plan.page_cache;
        if page_cache && !self.is_everything_in_sync() {
            return;
        }
        if self.ctx.rng.one_in(2) {
            self.suspect_death(at);
        }
        if let Some(node) = self.brokers.get_mut(at) {
            node.crash(&mut self.ctx, power || page_cache);
        }
    }

    /// The broker's stream of heartbeats has broken, so the active controller tries its address.
    pub(super) fn suspect_death(&mut self, broker: usize) {
        let epoch = self.brokers.get(broker).and_then(BrokerNode::registered);
        if let (Some(Addr::Controller(controller)), Some(epoch)) = (self.active_controller(), epoch) {
            let death = Death {
                broker: broker_id(broker),
                epoch,
            };
            let due = self.ctx.now + self.ctx.rng.range(5, 300) * MS;
            self.ctx.net.schedule(
                due,
                SimEvent::Death {
                    controller,
                    broker,
                    death,
                },
            );
        }
    }

    /// A controller takes a broker for dead if its address refuses connections.
    pub(super) fn notice_death(&mut self, controller: usize, broker: usize, death: Death) {
        let way = Way {
            caller: Addr::Controller(controller),
            callee: Addr::Broker(broker),
            route: Route::Direct,
        };
        let notices = self.ctx.is_running(way.caller) && self.ctx.reach(way) == Reachability::Refused;
        if let Some(node) = self.controllers.get_mut(controller).filter(|_| notices) {
            node.on_death(&mut self.ctx, death);
        }
    }

    /// Sends a request to all controllers. The leader carries it out.
    pub(super) fn send_to_controllers(&mut self, request: &ControllerRequest) {
        for client in &self.clients {
            if let ClientNode::Admin(admin) = client {
                admin.send_to_all(&mut self.ctx, request);
            }
        }
    }

    pub(super) fn elect(&mut self) {
        for client in &self.clients {
            if let ClientNode::Admin(admin) = client {
                admin.elect(&mut self.ctx);
            }
        }
    }

    /// Moves a random partition to random brokers, or cancels a move.
    fn reassign(&mut self) {
        let keys = self.plan.keys();
        let Some(key) = self.ctx.rng.pick(&keys) else {
            return;
        };
        let mut brokers: Vec<i32> = self.brokers.iter().map(|node| node.id().get()).collect();
        let least = if self.plan.sole_copies { 1 } else { 2 };
        let wanted = least + self.ctx.rng.index(brokers.len() + 1 - least);
        while brokers.len() > wanted {
            let gone = self.ctx.rng.index(brokers.len());
            brokers.remove(gone);
        }
        let turn = self.ctx.rng.index(brokers.len());
        brokers.rotate_left(turn);
        let topic = self.ctx.invariants.image.topic(key.topic_id);
        let reassignment = v1::PartitionReassignment {
            topic: topic.map(|topic| topic.name.to_string()).unwrap_or_default(),
            partition: key.partition,
            replicas: brokers,
            cancel: self.ctx.rng.one_in(5),
        };
        for client in &self.clients {
            if let ClientNode::Admin(admin) = client {
                admin.reassign(&mut self.ctx, reassignment.clone());
            }
        }
    }

    fn delete_records(&mut self) {
        if let Some(key) = self.ctx.rng.pick(&self.plan.plain) {
            let call = self.ctx.number();
            let request = Request::DeleteRecords { key };
            let body = Body::Request { call, request };
            self.ctx.send(Addr::Client(0), Addr::Gateway(0), body);
        }
    }

    fn crash_member(&mut self) {
        for client in &mut self.clients {
            match client {
                ClientNode::Member(_) | ClientNode::Writer(_) | ClientNode::Processor(_)
                    if !self.ctx.rng.one_in(2) => {}
                ClientNode::Member(member) if self.ctx.rng.one_in(2) => member.crash(),
                ClientNode::Member(member) => member.leave(&mut self.ctx),
                ClientNode::Writer(writer) => writer.crash(&mut self.ctx),
                ClientNode::Processor(processor) => processor.crash(&mut self.ctx),
                _ => {}
            }
        }
    }
}
