//! Faults of links, machines and zones, in which the network half works.

use std::mem::discriminant;

use super::World;
use crate::clock::MS;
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

/// Draws and injects these faults.
pub(super) struct NetworkBreaker<'a> {
    pub(super) world: &'a mut World,
}

impl NetworkBreaker<'_> {
    fn nodes(&self, is_wanted: impl Fn(Addr) -> bool) -> Vec<Addr> {
        let all = self.world.ctx.processes.keys().copied();
        let nodes = all.filter(|addr| !matches!(addr, Addr::Client(_) | Addr::Bucket));
        nodes.filter(|addr| is_wanted(*addr)).collect()
    }

    /// The processes on the machine of `addr`, and all others.
    fn split_machine(&self, addr: Addr) -> (Vec<Addr>, Vec<Addr>) {
        let layout = self.world.ctx.layout;
        let all = self.nodes(|_| true).into_iter();
        all.partition(|other| layout.machine(*other) == layout.machine(addr))
    }

    /// Long leases take a refused connection as proof that a process has ended.
    fn may_refuse(&self) -> bool {
        self.world.ctx.level == FeatureLevel::Current || self.world.ctx.scenario == Scenario::Network
    }

    pub(super) fn draw_network_fault(&mut self) -> Option<NetworkFault> {
        let (all, layout) = (self.nodes(|_| true), self.world.ctx.layout);
        let active = self
            .world
            .active_controller()
            .filter(|_| self.world.ctx.rng.one_in(4));
        let node = active.or(self.world.ctx.rng.pick(&all))?;
        let (machine, mut others) = self.split_machine(node);
        let other = self.world.ctx.rng.pick(&others)?;
        let round = u64::try_from(self.world.ctx.times.links.round.as_millis()).ok()? * MS;
        let damage = match self.world.ctx.rng.below(3) {
            0 if self.may_refuse() => Damage::Reject,
            1 => Damage::Delay(self.world.ctx.rng.range(round / 10, 2 * round)),
            _ => Damage::Drop,
        };
        let is_called = |addr: Addr| matches!(addr, Addr::Controller(_) | Addr::Broker(_));
        let may_refuse = self.may_refuse() && is_called(node);
        Some(match self.world.ctx.rng.below(12) {
            0 if may_refuse => NetworkFault::ClosedPort(node),
            1 if may_refuse && is_called(other) => NetworkFault::WrongNode(node, other),
            2 if matches!(node, Addr::Broker(_)) => NetworkFault::FalseReports(node),
            3 | 4 if layout.has_racks => {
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
        if let Some(active) = self.world.active_controller().filter(|_| self.may_refuse()) {
            self.break_network(&NetworkFault::Between(vec![broker], vec![active], Damage::Reject));
        }
    }

    pub(super) fn break_network(&mut self, fault: &NetworkFault) {
        self.world
            .ctx
            .trace
            .line(self.world.ctx.now, format_args!("network {fault:?}"));
        match fault {
            NetworkFault::Between(near, far, damage) => {
                for (a, b) in near.iter().flat_map(|a| far.iter().map(move |b| (*a, *b))) {
                    self.damage_link(a, b, *damage);
                    self.damage_link(b, a, *damage);
                }
            }
            NetworkFault::ClosedPort(node) => self.obstruct_calls(*node, Obstacle::Refusal),
            NetworkFault::WrongNode(node, other) => self.obstruct_calls(*node, Obstacle::WrongNode(*other)),
            NetworkFault::FalseReports(broker) => self.world.ctx.net.false_reporter = Some(*broker),
        }
    }

    fn obstruct_calls(&mut self, node: Addr, obstacle: Obstacle) {
        for caller in self.split_machine(node).1 {
            self.world
                .ctx
                .net
                .routes
                .obstacles
                .insert((caller, node), obstacle);
        }
    }

    fn damage_link(&mut self, from: Addr, to: Addr, damage: Damage) {
        let net = &mut self.world.ctx.net;
        match damage {
            Damage::Drop => drop(net.cuts.insert((from, to))),
            Damage::Delay(time) => drop(net.routes.obstacles.insert((from, to), Obstacle::Delay(time))),
            Damage::Reject => {
                net.routes.obstacles.insert((from, to), Obstacle::Refusal);
                net.break_connection(from, to);
                if let Addr::Broker(broker) = to
                    && self.world.active_controller() == Some(from)
                {
                    self.world.suspect_death(broker);
                }
            }
        }
    }
}
