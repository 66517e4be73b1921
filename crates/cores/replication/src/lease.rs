//! The lease of a broker: until when it may answer as a leader. `grants.rs` derives it from the replies of other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strom_types::{BrokerId, Mono};

/// The times of short leases. All nodes of a cluster must use the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseTimes {
    /// How long a grant lasts, from the time when the broker has asked for it.
    pub grant: Duration,
    /// How long requests wait for the next grant before they fail.
    pub gap_max: Duration,
}

impl LeaseTimes {
    pub const DEFAULT: LeaseTimes = LeaseTimes {
        grant: Duration::from_millis(500),
        gap_max: Duration::from_secs(2),
    };

    /// The time between two requests for a grant.
    pub fn interval(self) -> Duration {
        self.grant / 5
    }
}

/// Whether a leader may answer. The order is from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LeaseState {
    /// Requests fail.
    Expired,
    /// Records are appended, but acknowledgements and reads wait.
    Pending,
    Valid,
}

/// Each broker process has one. All times are those at which the broker sent a request, so the lease ends before the
/// promise of the node that has answered. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lease {
    /// The last grant of the active controller that has arrived in time.
    pub(crate) controller: Option<Mono>,
    /// The same for each other broker, and the oldest of these among the unfenced brokers.
    pub(crate) brokers: Option<Arc<BTreeMap<BrokerId, Mono>>>,
    pub(crate) all_brokers: Option<Mono>,
    /// The last time at which the controller or a majority of the brokers was in contact with this one.
    pub(crate) contact: Option<Mono>,
    pub(crate) session_timeout: Duration,
    /// `None` if contact is enough: for the only broker of a cluster, and below feature level 10.
    pub(crate) times: Option<LeaseTimes>,
    /// High watermarks stand still until this time, while a restore point is taken.
    pub(crate) pause_end: Mono,
}

impl Lease {
    /// The time since the last contact. `None` while the broker is fenced.
    pub fn contact_age(&self, now: Mono) -> Option<Duration> {
        self.contact.map(|contact| now.since(contact))
    }

    /// Contact is enough for reads from followers, which may lag anyway, and for partitions that no other broker can lead.
    pub fn has_contact(&self, now: Mono) -> bool {
        self.contact_age(now)
            .is_some_and(|age| age <= self.session_timeout)
    }

    /// The state for a partition that all unfenced brokers could take over.
    pub fn state(&self, now: Mono) -> LeaseState {
        self.state_with(now, || self.all_brokers)
    }

    /// Whether to ask the other brokers for grants, because that of the controller is about to end.
    pub fn needs_brokers(&self, now: Mono) -> bool {
        let times = self.times.filter(|_| self.contact.is_some());
        times.is_some_and(|times| self.controller.is_none_or(|at| now.since(at) >= times.grant / 2))
    }

    /// How often to ask for a grant. `None` if contact is enough.
    pub fn interval(&self) -> Option<Duration> {
        self.times.map(LeaseTimes::interval)
    }

    /// How long another broker may still lead after this one has learned that it no longer does.
    pub(crate) fn predecessor_wait(&self) -> Duration {
        // Its clock may be 2 % slower.
        self.times
            .map_or(Duration::ZERO, |times| times.grant + times.grant / 50)
    }

    /// The state for a partition that these brokers could take over.
    pub(crate) fn state_among(&self, now: Mono, successors: impl Iterator<Item = BrokerId>) -> LeaseState {
        let granted = |id| self.brokers.as_ref()?.get(&id).copied();
        self.state_with(now, || successors.map(granted).min().unwrap_or(Some(now)))
    }

    fn state_with(&self, now: Mono, of_brokers: impl FnOnce() -> Option<Mono>) -> LeaseState {
        if !self.has_contact(now) {
            return LeaseState::Expired;
        }
        let Some(times) = self.times else {
            return LeaseState::Valid;
        };
        let of = |granted: Option<Mono>| match granted.map(|at| now.since(at)) {
            Some(age) if age <= times.grant => LeaseState::Valid,
            Some(age) if age <= times.grant + times.gap_max => LeaseState::Pending,
            _ => LeaseState::Expired,
        };
        match of(self.controller) {
            LeaseState::Valid => LeaseState::Valid,
            state => state.max(of(of_brokers())),
        }
    }
}

/// The time of a step or query, and the broker's lease at that time. Create a new one after every wait, because the
/// process may have been paused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimeWithLease {
    pub now: Mono,
    pub lease: Lease,
}

impl TimeWithLease {
    pub fn has_contact(&self) -> bool {
        self.lease.has_contact(self.now)
    }

    /// Whether no high watermark on this broker can advance, without contact or because of a restore point.
    pub fn pauses_leaders(&self) -> bool {
        !self.has_contact() || !self.high_watermarks_move()
    }

    /// Whether no restore point is being taken at the moment.
    pub fn high_watermarks_move(&self) -> bool {
        self.now >= self.lease.pause_end
    }
}
