//! Leases without grants of other brokers: below feature level 10, and for the only broker of a cluster. A lease lasts for
//! a session timeout, and a broker extends it while no controller can have elected other leaders. That takes a refused
//! connection as proof that a process has ended, which a firewall can imitate. This module goes when level 9 does. The
//! only broker then stops without a quorum.

mod no_leader_proof;
mod refused_connections;
mod wrong_node;

use std::time::Duration;

use strom_replication::{Grant, Grants};
use strom_types::{MetadataOffset, Mono};

use no_leader_proof::NoLeaderProof;
pub use refused_connections::RefusedConnections;
pub use wrong_node::WrongNode;

#[derive(Debug, Default)]
pub struct LongLeases {
    no_leader: NoLeaderProof,
    /// When the last heartbeat was sent that found the broker unfenced, and the session timeout.
    last: Option<(Mono, Duration)>,
    /// The broker has not been fenced since this entry.
    resumed_at: MetadataOffset,
}

impl LongLeases {
    /// Records the reply to a heartbeat. Returns a substitute for the `deposed_at` that controllers of 0.4 do not send: a
    /// lease that has lapsed returns only with the metadata that was committed by then.
    pub(crate) fn deposed_at(
        &mut self,
        unfenced: Option<(Mono, Duration)>,
        committed: MetadataOffset,
    ) -> MetadataOffset {
        let both = std::mem::replace(&mut self.last, unfenced).zip(unfenced);
        if both.is_none_or(|((last, timeout), (sent_at, _))| sent_at.since(last) > timeout) {
            self.resumed_at = self.resumed_at.max(committed);
        }
        self.resumed_at
    }

    /// A heartbeat to the controller at `endpoint` has failed. It provably did not lead at `not_leader_at`.
    pub fn heartbeat_failed(&mut self, voters: &[String], endpoint: &str, not_leader_at: Option<Mono>) {
        self.no_leader.follow(voters);
        self.no_leader.record(endpoint, not_leader_at);
    }

    /// Renews a lease that is still valid, as by a heartbeat at the last time when no controller led. Call this only if the
    /// broker knows all controllers.
    pub fn extend(&self, grants: &mut Grants, now: Mono) {
        if let Some((sent_at, (_, timeout))) = self.no_leader.since().zip(self.last)
            && grants.lease().interval().is_none()
            && grants.lease().has_contact(now)
        {
            let grant = Grant {
                sent_at,
                ..Grant::default()
            };
            grants.add_of_controller(grant, timeout);
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_replication::LeaseTimes;

    use super::*;
    use crate::BrokerSession;

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    /// The reply of a controller of 0.4.
    fn session(sent_at: u64, committed: u64) -> BrokerSession {
        BrokerSession {
            sent_at: at(sent_at),
            timeout: Duration::from_secs(5),
            fenced: false,
            may_shut_down: false,
            committed: MetadataOffset(committed),
            deposed_at: None,
            ..Default::default()
        }
    }

    #[test]
    fn a_lapsed_lease_returns_only_with_the_committed_metadata() {
        let (mut grants, mut long) = (Grants::default(), LongLeases::default());
        session(0, 0).renew(&mut grants, &mut long, at(0));
        session(4, 7).renew(&mut grants, &mut long, at(4));
        assert!(
            grants.lease().has_contact(at(9)),
            "lagging metadata alone does not matter"
        );
        session(20, 8).renew(&mut grants, &mut long, at(20));
        session(21, 9).renew(&mut grants, &mut long, at(21));
        assert!(!grants.lease().has_contact(at(21)));
        grants.closed(MetadataOffset(8));
        assert!(grants.lease().has_contact(at(26)));
    }

    #[test]
    fn only_a_valid_long_lease_is_extended() {
        let lasts_until_8 = |now, others, times| {
            let (mut grants, mut long) = (Grants::default(), LongLeases::default());
            session(0, 0).renew(&mut grants, &mut long, at(0));
            let other = strom_replication::Grantor {
                id: strom_types::BrokerId(1),
                rack: None,
                fenced: false,
            };
            grants.follow(None, vec![other; others], times);
            long.heartbeat_failed(&["a:1".to_owned()], "a:1", Some(at(3)));
            long.extend(&mut grants, at(now));
            grants.lease().has_contact(at(8))
        };
        assert!(lasts_until_8(5, 1, None));
        assert!(!lasts_until_8(6, 1, None));
        assert!(!lasts_until_8(5, 1, Some(LeaseTimes::DEFAULT)));
        assert!(lasts_until_8(5, 0, Some(LeaseTimes::DEFAULT)), "the only broker");
    }
}
