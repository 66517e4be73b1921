//! The virtual network with delays, losses, repetitions, reordering and cut links, and the queue of future events.

mod routes;

use std::collections::{BTreeMap, BTreeSet};

use strom_types::TopicIdPartition;

use crate::clock::MS;
use crate::message::{Addr, Body, ControllerReply, Death, Route};
use crate::rng::Rng;

use routes::Routes;
pub(crate) use routes::{Obstacle, Reachability, Way};

#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub from: Addr,
    pub to: Addr,
    /// The receiver's incarnation when the packet was sent. Connections do not survive a restart.
    pub to_incarnation: u64,
    /// The connection, for ordered messages.
    connection: Option<u64>,
    pub way: Way,
    pub body: Body,
}

impl Packet {
    /// A message of a process to itself, used as a timer.
    pub(crate) fn local(own: Addr, incarnation: u64, body: Body) -> Packet {
        Packet {
            from: own,
            to: own,
            to_incarnation: incarnation,
            connection: None,
            way: Way {
                caller: own,
                callee: own,
                route: Route::Direct,
            },
            body,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum SimEvent {
    /// Boxed, since the event queue moves its entries.
    Packet(Box<Packet>),
    /// A process wakes up.
    Wake { addr: Addr, incarnation: u64 },
    /// An fsync has ended.
    Flushed {
        broker: usize,
        incarnation: u64,
        key: TopicIdPartition,
    },
    /// A mutation of a log has begun, or has become durable.
    MutationAdvanced {
        broker: usize,
        incarnation: u64,
        key: TopicIdPartition,
    },
    /// A controller notices that a broker's address refuses connections.
    Death {
        controller: usize,
        broker: usize,
        death: Death,
    },
    /// A pause ends, unless it was extended.
    Resume { addr: Addr },
    /// The fault schedule has its turn.
    Faults,
}

/// A connection from one process to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Link {
    pub from: Addr,
    pub to: Addr,
    pub to_incarnation: u64,
    pub connection: u64,
    /// How often `from` has closed its connections to `to` before.
    pub resets: u64,
}

/// Probabilities of network faults, per mille, and limits of delays.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkFaults {
    pub loss: u64,
    pub repeat: u64,
    pub slow: u64,
    pub slow_ms_max: u64,
    /// Probability that a controller's answer to a successful ISR change is lost together with its connection.
    pub mute: u64,
    pub fsync_ms_max: u64,
}

impl LinkFaults {
    pub(crate) const CALM: LinkFaults = LinkFaults {
        loss: 0,
        repeat: 0,
        slow: 0,
        slow_ms_max: 1,
        mute: 0,
        fsync_ms_max: 4,
    };
}

#[derive(Default)]
pub(crate) struct Network {
    agenda: BTreeMap<(u64, u64), SimEvent>,
    next: u64,
    pub cuts: BTreeSet<(Addr, Addr)>,
    pub link_faults: LinkFaults,
    pub routes: Routes,
    /// A broker that reports all its links as broken.
    pub false_reporter: Option<Addr>,
    /// A broker whose metadata watches deliver nothing.
    pub stalled_watch: Option<Addr>,
    /// Number of the current connection between two processes.
    connections: BTreeMap<(Addr, Addr), u64>,
    /// Arrival time of the last ordered packet from one process to another.
    ordered: BTreeMap<(Addr, Addr), u64>,
    /// An answer to a successful ISR change has just been lost.
    pub answer_lost: bool,
    pub lost: u64,
    pub delivered: u64,
}

/// Whether the message reports a successful ISR change. Without it the leader does not know the outcome.
fn accepts_isr_change(body: &Body) -> bool {
    match body {
        Body::ControllerReply {
            reply: ControllerReply::Reply(strom_metadata::Reply::AlterPartition(reply)),
            ..
        } => reply.results.iter().any(|result| result.error == 0),
        _ => false,
    }
}

fn pair(a: Addr, b: Addr) -> (Addr, Addr) {
    (a.min(b), a.max(b))
}

impl Network {
    pub(crate) fn schedule(&mut self, at: u64, event: SimEvent) {
        self.next += 1;
        self.agenda.insert((at, self.next), event);
    }

    pub(crate) fn next_before(&mut self, end: u64) -> Option<(u64, SimEvent)> {
        let first = self.agenda.first_entry()?;
        let (at, _) = *first.key();
        (at < end).then(|| (at, first.remove()))
    }

    pub(crate) fn is_cut(&self, from: Addr, to: Addr) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// Breaks the connection between two processes. Packets on it are lost, and later ones use a new connection.
    pub(crate) fn break_connection(&mut self, a: Addr, b: Addr) {
        *self.connections.entry(pair(a, b)).or_default() += 1;
    }

    /// The caller closes its connections. It notices that even if the link is cut.
    pub(crate) fn reset(&mut self, caller: Addr, callee: Addr) {
        self.break_connection(caller, callee);
        self.routes.count_reset(caller, callee);
    }

    /// Whether a packet of `from` is lost on this way.
    fn blocks(&self, way: Way, from: Addr) -> bool {
        let is_cut = |(a, b)| {
            if from == way.caller {
                self.is_cut(a, b)
            } else {
                self.is_cut(b, a)
            }
        };
        way.route == Route::Closed || way.hops().any(|hop| is_cut(hop) || self.routes.refuses(hop))
    }

    /// Number of the current connection between two processes.
    pub(crate) fn connection(&self, a: Addr, b: Addr) -> u64 {
        self.connections.get(&pair(a, b)).copied().unwrap_or_default()
    }

    fn delay(&self, rng: &mut Rng) -> u64 {
        if rng.per_mille(self.link_faults.slow) {
            return rng.range(2, self.link_faults.slow_ms_max.max(3)) * MS;
        }
        rng.range(MS / 2, 3 * MS)
    }

    pub(crate) fn send(
        &mut self,
        rng: &mut Rng,
        now: u64,
        (from, to): (Addr, Addr),
        to_incarnation: u64,
        body: Body,
    ) {
        let mut way = self.routes.way(from, to, body.is_reply());
        if let Body::Ping { path, .. } | Body::PingReply { path, .. } = &body {
            way.route = path.route;
        }
        let between_brokers = matches!((from, to), (Addr::Broker(_), Addr::Broker(_)));
        let ordered = body.is_ordered() && !between_brokers;
        let muted = accepts_isr_change(&body) && rng.per_mille(self.link_faults.mute);
        let loss = if ordered {
            self.link_faults.loss / 8
        } else {
            self.link_faults.loss
        };
        if self.blocks(way, from) || muted || rng.per_mille(loss) {
            self.lost += 1;
            self.answer_lost |= muted;
            if ordered || muted {
                self.break_connection(from, to);
            }
            return;
        }
        let now = now + self.routes.delay(way);
        let mut due = now + way.hops().map(|_| self.delay(rng)).sum::<u64>();
        let connection = ordered.then(|| *self.connections.entry(pair(from, to)).or_default());
        if ordered {
            let last = self.ordered.entry((from, to)).or_default();
            due = due.max(*last + 1);
            *last = due;
        } else if rng.per_mille(self.link_faults.repeat) {
            let again = now + self.delay(rng) * 4;
            let packet = Packet {
                from,
                to,
                to_incarnation,
                connection,
                way,
                body: body.clone(),
            };
            self.schedule(again, SimEvent::Packet(Box::new(packet)));
        }
        let packet = Packet {
            from,
            to,
            to_incarnation,
            connection,
            way,
            body,
        };
        self.schedule(due, SimEvent::Packet(Box::new(packet)));
    }

    /// Whether the packet is delivered: its connection must still exist, and its way must be free.
    pub(crate) fn arrives(&mut self, packet: &Packet, has_lost_relay: bool) -> bool {
        let (from, to) = (packet.from, packet.to);
        let same = packet
            .connection
            .is_none_or(|connection| self.connection(from, to) == connection);
        let arrives = same && !has_lost_relay && !self.blocks(packet.way, from);
        if arrives {
            self.delivered += 1;
        } else {
            self.lost += 1;
            if packet.connection.is_some() && same {
                self.break_connection(from, to);
            }
        }
        arrives
    }

    pub(crate) fn repair_links(&mut self) {
        self.cuts.clear();
        self.routes.obstacles.clear();
        (self.false_reporter, self.stalled_watch) = (None, None);
    }

    pub(crate) fn calm(&mut self) {
        self.repair_links();
        self.link_faults = LinkFaults::CALM;
    }
}
