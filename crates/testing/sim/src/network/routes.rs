//! The way of a connection between two processes: directly or through a relay, and what is in the way.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use crate::message::{Addr, Route};

/// What a caller notices when it opens a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reachability {
    Open,
    Refused,
    /// Nothing, because a link is cut.
    Silent,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// The process that has opened the connection.
    pub caller: Addr,
    pub callee: Addr,
    pub route: Route,
}

impl Way {
    pub(crate) fn relay(self) -> Option<Addr> {
        match self.route {
            Route::Tunnel(relay) => Some(relay),
            Route::Direct | Route::Closed => None,
        }
    }

    /// The direct connections that it consists of, each with its caller first.
    pub(crate) fn hops(self) -> impl Iterator<Item = (Addr, Addr)> {
        let first = (self.caller, self.relay().unwrap_or(self.callee));
        std::iter::once(first).chain(self.relay().map(|relay| (relay, self.callee)))
    }
}

/// A fault of the direct connections from one process to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle {
    /// A firewall or a closed port refuses them.
    Refusal,
    /// The address leads to this process. It answers pings, and refuses other calls.
    WrongNode(Addr),
    /// Each packet is late by this time.
    Delay(u64),
}

/// All maps have the caller first.
#[derive(Default)]
pub(crate) struct Routes {
    chosen: BTreeMap<(Addr, Addr), Route>,
    /// How often the caller has closed its connections.
    resets: BTreeMap<(Addr, Addr), u64>,
    pub obstacles: BTreeMap<(Addr, Addr), Obstacle>,
    /// Processes that do not listen.
    pub closed_ports: BTreeSet<Addr>,
}

impl Routes {
    /// Clients call gateways, gateways call brokers, and all call controllers. Between processes of one kind,
    /// `is_reply` shows which one has called.
    pub(crate) fn way(&self, from: Addr, to: Addr, is_reply: bool) -> Way {
        let is_back = match discriminant(&from) == discriminant(&to) {
            true => is_reply,
            false => from < to,
        };
        let (caller, callee) = if is_back { (to, from) } else { (from, to) };
        let route = self.chosen.get(&(caller, callee)).copied();
        Way {
            caller,
            callee,
            route: route.unwrap_or_default(),
        }
    }

    pub(crate) fn choose(&mut self, caller: Addr, callee: Addr, route: Route) {
        self.chosen.insert((caller, callee), route);
    }

    /// A new process listens, and its connections are direct.
    pub(crate) fn restart(&mut self, addr: Addr) {
        self.chosen.retain(|(caller, _), _| *caller != addr);
        self.closed_ports.remove(&addr);
    }

    pub(super) fn count_reset(&mut self, caller: Addr, callee: Addr) {
        *self.resets.entry((caller, callee)).or_default() += 1;
    }

    pub(crate) fn resets(&self, caller: Addr, callee: Addr) -> u64 {
        self.resets.get(&(caller, callee)).copied().unwrap_or(0)
    }

    pub(crate) fn refuses(&self, hop: (Addr, Addr)) -> bool {
        let obstacle = self.obstacles.get(&hop);
        matches!(obstacle, Some(Obstacle::Refusal | Obstacle::WrongNode(_)))
            || self.closed_ports.contains(&hop.1)
    }

    pub(super) fn delay(&self, way: Way) -> u64 {
        let of = |hop| match self.obstacles.get(&hop) {
            Some(Obstacle::Delay(time)) => *time,
            _ => 0,
        };
        way.hops().map(of).sum()
    }
}
