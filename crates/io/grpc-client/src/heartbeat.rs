//! Interprets the controllers' replies to a broker's heartbeats.

use std::time::Duration;

use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_replication::{Grant, Grants, Lease};
use strom_types::{ErrorCode, MetadataOffset, Mono};

use crate::long_leases::{LongLeases, WrongNode};

/// Number of heartbeats in each session timeout.
const PER_SESSION: u32 = 6;
const SESSION_MIN: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HeartbeatAnswer {
    Counted(BrokerSession),
    /// The controllers no longer accept this broker epoch.
    Ended(ErrorCode),
    /// The broker must try another controller.
    NotLeader {
        error: ErrorCode,
        /// If set, the controller neither led nor knew a leader at this time of the broker's clock.
        leaderless_at: Option<Mono>,
    },
}

/// The state of the broker's session on the controllers, from the reply to an accepted heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct BrokerSession {
    /// When the heartbeat was sent. The lease begins at this time.
    pub sent_at: Mono,
    pub timeout: Duration,
    pub fenced: bool,
    /// The broker no longer leads any partition.
    pub may_shut_down: bool,
    /// The index that the quorum leader has committed. Controllers of older versions send 0.
    pub committed: MetadataOffset,
    /// See [`Grant::deposed_at`]. `None` if the reply is no grant.
    pub deposed_at: Option<MetadataOffset>,
    /// The broker has seen metadata that the controllers lack.
    pub is_ahead: bool,
    pub cluster_time: Option<v1::ClusterTimeReading>,
    /// Most clocks show the cluster time.
    pub is_time_agreed: bool,
}

impl BrokerSession {
    /// The time until the next heartbeat. It is `waiting` while the broker waits to be unfenced or for its controlled
    /// shutdown.
    pub fn interval(&self, lease: &Lease, wants_shutdown: bool, waiting: Duration) -> Duration {
        let longest = match self.fenced || wants_shutdown {
            true => waiting,
            false => self.timeout / PER_SESSION,
        };
        lease.interval().map_or(longest, |interval| interval.min(longest))
    }

    /// Renews or revokes the broker's lease.
    pub fn renew(&self, grants: &mut Grants, long_leases: &mut LongLeases, now: Mono) {
        let unfenced = (!self.fenced).then_some((self.sent_at, self.timeout));
        let substitute = long_leases.deposed_at(unfenced, self.committed);
        match self.deposed_at.or((!grants.is_short()).then_some(substitute)) {
            _ if self.fenced => grants.revoke(),
            Some(deposed_at) => {
                let grant = Grant {
                    sent_at: self.sent_at,
                    round_trip: now.since(self.sent_at),
                    deposed_at,
                };
                grants.add_of_controller(grant, self.timeout);
            }
            None => {}
        }
    }
}

impl HeartbeatAnswer {
    /// Interprets a reply. If it comes from a `wrong_node`, it proves nothing about the controller that was called.
    pub fn new(reply: &v1::BrokerHeartbeatReply, wrong_node: Option<WrongNode>) -> Self {
        let sent_at = Mono(reply.sent_at);
        match error_code(reply.error) {
            ErrorCode::None => HeartbeatAnswer::Counted(BrokerSession {
                sent_at,
                timeout: Duration::from_millis(reply.session_timeout_ms).max(SESSION_MIN),
                fenced: reply.fenced,
                may_shut_down: reply.may_shut_down,
                committed: MetadataOffset(reply.metadata_offset),
                deposed_at: reply.deposed_at.map(MetadataOffset),
                is_ahead: reply.is_ahead,
                cluster_time: reply.cluster_time,
                is_time_agreed: reply.is_time_agreed,
            }),
            error @ (ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                HeartbeatAnswer::Ended(error)
            }
            error => HeartbeatAnswer::NotLeader {
                error,
                leaderless_at: (error == ErrorCode::ControllerUnavailable && wrong_node.is_none())
                    .then_some(sent_at),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_types::NodeId;

    use super::*;

    fn reply(error: ErrorCode) -> v1::BrokerHeartbeatReply {
        v1::BrokerHeartbeatReply {
            sent_at: 7,
            error: error as i32,
            session_timeout_ms: 6_000,
            ..Default::default()
        }
    }

    fn answer(error: ErrorCode) -> HeartbeatAnswer {
        HeartbeatAnswer::new(&reply(error), None)
    }

    #[test]
    fn another_controller_can_renew_a_session_but_cannot_prove_that_none_leads() {
        let other = |error| HeartbeatAnswer::new(&reply(error), Some(WrongNode::OtherController(NodeId(2))));
        assert_eq!(other(ErrorCode::None), answer(ErrorCode::None));
        let error = ErrorCode::ControllerUnavailable;
        assert_eq!(
            other(error),
            HeartbeatAnswer::NotLeader {
                error,
                leaderless_at: None
            }
        );
    }

    #[test]
    fn only_a_controller_without_a_leader_proves_that_none_leads() {
        let of = |error| match answer(error) {
            HeartbeatAnswer::NotLeader { leaderless_at, .. } => leaderless_at,
            other => panic!("{other:?}"),
        };
        assert_eq!(of(ErrorCode::NotController), None);
        assert_eq!(of(ErrorCode::ControllerUnavailable), Some(Mono(7)));
        assert_eq!(
            answer(ErrorCode::StaleBrokerEpoch),
            HeartbeatAnswer::Ended(ErrorCode::StaleBrokerEpoch)
        );
    }

    #[test]
    fn waiting_brokers_send_heartbeats_more_often() {
        let HeartbeatAnswer::Counted(mut session) = answer(ErrorCode::None) else {
            panic!("it counted");
        };
        let waiting = Duration::from_millis(100);
        assert_eq!(
            session.interval(&Lease::default(), false, waiting),
            Duration::from_secs(1)
        );
        assert_eq!(session.interval(&Lease::default(), true, waiting), waiting);
        session.fenced = true;
        assert_eq!(session.interval(&Lease::default(), false, waiting), waiting);
    }
}
