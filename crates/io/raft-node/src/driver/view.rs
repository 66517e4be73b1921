//! Reports a driver's status, and describes the quorum.

use std::time::Duration;

use raft::StateRole;
use strom_proto::v1::FeatureRange;

use super::Driver;
use crate::identity::RaftId;
use crate::state_machine::StateMachine;
use crate::status::{Member, QuorumDescription, RaftRole, RaftStatus};
use crate::store::Store;

impl<S: StateMachine, St: Store> Driver<S, St> {
    pub fn status(&self) -> RaftStatus {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Leader => RaftRole::Leader,
            StateRole::Follower => RaftRole::Follower,
            StateRole::Candidate | StateRole::PreCandidate => RaftRole::Candidate,
        };
        RaftStatus {
            role,
            term: raft.term,
            leader: RaftId::from_raft(raft.leader_id).and_then(RaftId::node),
            commit: raft.raft_log.committed,
            applied: self.applied,
            is_member: raft.prs().get(self.id.get()).is_some(),
            ready_to_lead: role == RaftRole::Leader && self.applied_term == raft.term,
            feature_level_max: self.feature_level_max(),
        }
    }

    fn feature_level_max(&self) -> i32 {
        let members = self.raw.raft.prs().iter();
        let levels = members.map(|(id, _)| self.features_of(*id).map_or(0, |features| features.max));
        levels.min().unwrap_or(0)
    }

    fn features_of(&self, id: u64) -> Option<FeatureRange> {
        if id == self.id.get() {
            return Some(self.config.features);
        }
        self.features.get(&RaftId::from_raft(id)?).copied()
    }

    pub(super) fn successor(&self) -> Option<RaftId> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader {
            return None;
        }
        let voters = self.conf_state().voters.into_iter().filter_map(RaftId::from_raft);
        let answering = voters.filter(|id| *id != self.id && !self.is_silent(*id));
        answering.max_by_key(|id| {
            let matched = raft.prs().get(id.get()).map(|progress| progress.matched);
            (matched, self.last_contact.get(id))
        })
    }

    pub fn describe(&self) -> QuorumDescription {
        let raft = &self.raw.raft;
        let leads = raft.state == StateRole::Leader;
        let member = |id: u64| {
            let peer = RaftId::from_raft(id)?;
            let own = peer == self.id;
            let matched = match raft.prs().get(id) {
                _ if own => Some(raft.raft_log.persisted),
                Some(progress) if leads => Some(progress.matched),
                _ => None,
            };
            let silent = self
                .last_contact
                .get(&peer)
                .map(|at| self.now.saturating_sub(*at));
            let silent = silent.map(|ticks| self.config.tick * u32::try_from(ticks).unwrap_or(u32::MAX));
            Some(Member {
                node: peer.node()?,
                raft_id: peer,
                storage: if own {
                    self.identity().map(|identity| identity.storage)
                } else {
                    self.admission.storage_of(peer)
                },
                matched,
                last_contact: if own { Some(Duration::ZERO) } else { silent },
                features: self.features_of(id),
            })
        };
        let conf = self.conf_state();
        QuorumDescription {
            status: self.status(),
            vote: RaftId::from_raft(raft.vote).and_then(RaftId::node),
            id: self.id,
            storage: self.identity().map(|identity| identity.storage),
            voters: conf.voters.iter().copied().filter_map(member).collect(),
            learners: conf.learners.iter().copied().filter_map(member).collect(),
            successor: self.successor().and_then(RaftId::node),
            has_pending_change: self.is_changing_members() || (leads && !self.are_members_known()),
            log_end: raft.raft_log.last_index(),
            snapshot: self.raw.store().header().snapshot.map_or(0, |meta| meta.index),
            is_admitted: self.admission.is_complete(),
            unconfirmed_by: self.admission.unconfirmed_by().filter_map(RaftId::node).collect(),
            dropped: self
                .dropped
                .iter()
                .map(|(reason, count)| (reason.name(), *count))
                .collect(),
        }
    }
}
