//! The grants that a broker has received from the active controller and from other brokers, and the lease that follows
//! from them.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_types::{BrokerId, MetadataOffset, Mono};

use crate::lease::{Lease, LeaseTimes, TimeWithLease};

/// The reply to a heartbeat or a ping. Its sender lets no other broker take over a partition until the grant has ended,
/// except those that the receiver has lost up to `deposed_at`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Grant {
    /// When the request was sent.
    pub sent_at: Mono,
    pub round_trip: Duration,
    /// The last metadata entry that took a leadership from the receiver, as far as the sender knows.
    pub deposed_at: MetadataOffset,
}

/// Another registered broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Grantor {
    pub id: BrokerId,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// The newest grants of one node, by the times of their requests.
#[derive(Clone, Copy, Debug, Default)]
struct NodeGrants {
    any: Option<Mono>,
    /// A grant that has ended before its arrival shows contact, but is no reason to let requests wait for the next one.
    in_time: Option<Mono>,
}

impl NodeGrants {
    fn add(&mut self, grant: Grant, times: Option<LeaseTimes>) {
        self.any = self.any.max(Some(grant.sent_at));
        if times.is_none_or(|times| grant.round_trip < times.grant) {
            self.in_time = self.in_time.max(Some(grant.sent_at));
        }
    }
}

/// This broker is in contact with itself at all times.
const ALWAYS: Option<Mono> = Some(Mono(u64::MAX));

/// Each broker process has one. Replies may arrive out of order. The request that was sent last counts.
#[derive(Debug, Default)]
pub struct Grants {
    lease: Lease,
    /// The newest grants. They enter the lease once `closed` has reached `deposed_at`.
    controller: NodeGrants,
    brokers: BTreeMap<BrokerId, NodeGrants>,
    session_timeout: Duration,
    deposed_at: MetadataOffset,
    /// The broker has closed all partitions that it lost up to this entry.
    closed: MetadataOffset,
    is_short: bool,
    own_rack: Option<String>,
    others: Vec<Grantor>,
}

impl Grants {
    pub fn at(&self, now: Mono) -> TimeWithLease {
        TimeWithLease {
            now,
            lease: self.lease.clone(),
        }
    }

    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Whether the cluster has short leases.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Whether the controller's grant may end before the next one arrives.
    pub fn are_late(&self, now: Mono) -> bool {
        let is_late = |times: LeaseTimes| {
            self.controller
                .in_time
                .is_none_or(|at| now.since(at) > times.grant - times.interval())
        };
        self.lease.times.is_some_and(is_late)
    }

    /// Sets the other brokers. With `times`, leases are short.
    pub fn follow(&mut self, own_rack: Option<String>, others: Vec<Grantor>, times: Option<LeaseTimes>) {
        self.lease.times = times.filter(|_| !others.is_empty());
        (self.own_rack, self.others, self.is_short) = (own_rack, others, times.is_some());
        // The older grants were given for other brokers.
        self.lease.all_brokers = None;
        self.count();
    }

    /// The active controller has accepted a heartbeat, and the broker is not fenced.
    pub fn add_of_controller(&mut self, grant: Grant, session_timeout: Duration) {
        self.deposed_at = self.deposed_at.max(grant.deposed_at);
        if Some(grant.sent_at) >= self.controller.any {
            self.session_timeout = session_timeout;
        }
        self.controller.add(grant, self.lease.times);
        self.count();
    }

    pub fn add_of_broker(&mut self, broker: BrokerId, grant: Grant) {
        self.deposed_at = self.deposed_at.max(grant.deposed_at);
        self.brokers
            .entry(broker)
            .or_default()
            .add(grant, self.lease.times);
        self.count();
    }

    /// The broker has closed all partitions that it lost up to this entry.
    pub fn closed(&mut self, index: MetadataOffset) {
        let was_behind = self.closed < self.deposed_at;
        self.closed = self.closed.max(index);
        if was_behind {
            self.count();
        }
    }

    /// The controller has fenced this broker or knows another broker epoch. Only the controller can renew the lease.
    pub fn revoke(&mut self) {
        self.controller = NodeGrants::default();
        self.brokers.clear();
        self.lease = Lease {
            times: self.lease.times,
            pause_end: self.lease.pause_end,
            ..Lease::default()
        };
    }

    /// Stops the high watermarks of all leaders on this broker, at most until `end`. Everything else continues.
    pub fn pause_high_watermarks(&mut self, end: Mono) {
        self.lease.pause_end = end;
    }

    /// Ends the pause. Returns whether it has lasted until now. Then no high watermark has advanced meanwhile.
    pub fn resume_high_watermarks(&mut self, now: Mono) -> bool {
        now < std::mem::take(&mut self.lease.pause_end)
    }

    /// Until the lost partitions are closed, the older grants stay in force. They end before another broker answers.
    fn count(&mut self) {
        if self.controller.any.is_none() || self.closed < self.deposed_at {
            return;
        }
        let in_time = |other: &Grantor| self.brokers.get(&other.id)?.in_time;
        let unfenced = self.others.iter().filter(|other| !other.fenced);
        let brokers = self
            .others
            .iter()
            .filter_map(|other| Some((other.id, in_time(other)?)));
        self.lease.all_brokers = unfenced.map(in_time).min().unwrap_or(ALWAYS);
        self.lease.brokers = (!self.brokers.is_empty()).then(|| Arc::new(brokers.collect()));
        self.lease.contact = self.controller.any.max(self.majority());
        self.lease.controller = self.controller.in_time;
        self.lease.session_timeout = self.session_timeout;
    }

    /// The last time at which a majority of the brokers, in a majority of their racks, has given a grant. Fenced brokers
    /// count, because they may have returned without this broker's knowledge. The only broker is no majority, because
    /// another process may have replaced it.
    fn majority(&self) -> Option<Mono> {
        if self.brokers.is_empty() || self.lease.times.is_none() {
            return None;
        }
        let own = (ALWAYS, self.own_rack.as_deref());
        let granted = |other: &Grantor| self.brokers.get(&other.id)?.any;
        let others = self
            .others
            .iter()
            .map(|other| (granted(other), other.rack.as_deref()));
        let mut all: Vec<_> = others.chain([own]).collect();
        all.sort_by_key(|(granted, _)| Reverse(*granted));
        let racks: BTreeSet<_> = all.iter().map(|(_, rack)| rack).collect();
        let mut reached = BTreeSet::new();
        let enough = all.iter().zip(1..).find(|((_, rack), count)| {
            reached.insert(rack);
            count * 2 > all.len() && reached.len() * 2 > racks.len()
        });
        enough.and_then(|((granted, _), _)| *granted)
    }
}
