//! Faults of links, machines and zones, in which the network half works.

use std::mem::discriminant;

use super::World;
use crate::clock::MS;
use crate::controller_node::ControllerNode;
use crate::feature_level::FeatureLevel;
use crate::message::Addr;
use crate::network::Obstacle;
use crate::scenario::Scenario;

/// What happens to the packets between two processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Damage {
    Drop,
    Reject,
    Delay(u64),
}

#[derive(Clone, Debug)]
pub(super) enum NetworkFault {
    Between(Vec<Addr>, Vec<Addr>, Damage),
    /// The process accepts no connections from other machines, but opens its own.
    ClosedPort(Addr),
    /// On other machines, the address of the first process leads to the second.
    WrongNode(Addr, Addr),
    /// The broker reports that all others are silent.
    FalseReports(Addr),
}

impl World {
    fn nodes(&self, is_wanted: impl Fn(Addr) -> bool) -> Vec<Addr> {
        let all = self.ctx.processes.keys().copied();
        let nodes = all.filter(|addr| !matches!(addr, Addr::Client(_) | Addr::Bucket));
        nodes.filter(|addr| is_wanted(*addr)).collect()
    }

    /// The processes on the machine of `addr`, and all others.
    fn split_machine(&self, addr: Addr) -> (Vec<Addr>, Vec<Addr>) {
        let layout = self.ctx.layout;
        let all = self.nodes(|_| true).into_iter();
        all.partition(|other| layout.machine(*other) == layout.machine(addr))
    }

    pub(super) fn active_controller(&self) -> Option<Addr> {
        let active = self.controllers.iter().find(|node| node.leads().is_some());
        active.map(ControllerNode::addr)
    }

    /// Long leases take a refused connection as proof that a process has ended.
    fn may_refuse(&self) -> bool {
        self.ctx.level == FeatureLevel::Current || self.ctx.scenario == Scenario::Network
    }

    pub(super) fn draw_network_fault(&mut self) -> Option<NetworkFault> {
        let (all, layout) = (self.nodes(|_| true), self.ctx.layout);
        let active = self.active_controller().filter(|_| self.ctx.rng.one_in(4));
        let node = active.or(self.ctx.rng.pick(&all))?;
        let (machine, mut others) = self.split_machine(node);
        let other = self.ctx.rng.pick(&others)?;
        let round = u64::try_from(self.ctx.times.links.round.as_millis()).ok()? * MS;
        let damage = match self.ctx.rng.below(3) {
            0 if self.may_refuse() => Damage::Reject,
            1 => Damage::Delay(self.ctx.rng.range(round / 10, 2 * round)),
            _ => Damage::Drop,
        };
        let is_called = |addr: Addr| matches!(addr, Addr::Controller(_) | Addr::Broker(_));
        let may_refuse = self.may_refuse() && is_called(node);
        Some(match self.ctx.rng.below(12) {
            0 if may_refuse => NetworkFault::ClosedPort(node),
            1 if may_refuse && is_called(other) => NetworkFault::WrongNode(node, other),
            2 if matches!(node, Addr::Broker(_)) => NetworkFault::FalseReports(node),
            3 | 4 if layout.has_racks && !matches!(damage, Damage::Delay(_)) => {
                let is_near = |addr: &Addr| layout.zone(*addr) == layout.zone(node);
                let (zone, others) = all.into_iter().partition(is_near);
                NetworkFault::Between(zone, others, damage)
            }
            5..=7 => {
                others.retain(|addr| discriminant(addr) == discriminant(&other));
                NetworkFault::Between(machine, others, damage)
            }
            8 | 9 => NetworkFault::Between(machine, self.split_machine(other).0, damage),
            _ => NetworkFault::Between(machine, others, damage),
        })
    }

    /// A firewall makes the active controller take a live broker for dead.
    pub(super) fn reject_broker(&mut self, broker: Addr) {
        if let Some(active) = self.active_controller().filter(|_| self.may_refuse()) {
            self.break_network(&NetworkFault::Between(vec![broker], vec![active], Damage::Reject));
        }
    }

    pub(super) fn break_network(&mut self, fault: &NetworkFault) {
        self.ctx
            .trace
            .line(self.ctx.now, format_args!("network {fault:?}"));
        match fault {
            NetworkFault::Between(near, far, damage) => {
                for (a, b) in near.iter().flat_map(|a| far.iter().map(move |b| (*a, *b))) {
                    self.damage_link(a, b, *damage);
                    self.damage_link(b, a, *damage);
                }
            }
            NetworkFault::ClosedPort(node) => self.obstruct_calls(*node, Obstacle::Refusal),
            NetworkFault::WrongNode(node, other) => self.obstruct_calls(*node, Obstacle::WrongNode(*other)),
            NetworkFault::FalseReports(broker) => self.ctx.net.false_reporter = Some(*broker),
        }
    }

    fn obstruct_calls(&mut self, node: Addr, obstacle: Obstacle) {
        for caller in self.split_machine(node).1 {
            self.ctx.net.routes.obstacles.insert((caller, node), obstacle);
        }
    }

    fn damage_link(&mut self, from: Addr, to: Addr, damage: Damage) {
        let net = &mut self.ctx.net;
        match damage {
            Damage::Drop => drop(net.cuts.insert((from, to))),
            Damage::Delay(time) => drop(net.routes.obstacles.insert((from, to), Obstacle::Delay(time))),
            Damage::Reject => {
                net.routes.obstacles.insert((from, to), Obstacle::Refusal);
                net.break_connection(from, to);
                if let Addr::Broker(broker) = to
                    && self.active_controller() == Some(from)
                {
                    self.suspect_death(broker);
                }
            }
        }
    }
}
