//! Membership changes. New members catch up before they vote, a leader does not remove itself, and no change leaves a
//! quorum whose majority does not respond.

use raft::StateRole;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry};
use strom_types::NodeId;
use thiserror::Error;

use protobuf::Message as _;

use super::{Driver, DriverError, OpenError, restore};
use crate::identity::{RaftId, StorageId};
use crate::state_machine::StateMachine;
use crate::store::{Store, StoreError, Transaction};

/// One membership change. The next one has to wait until this one is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Adds a learner.
    Add {
        member: RaftId,
        storage: StorageId,
    },
    /// Makes a learner that has caught up a voter. In the same change, the former disks of its node lose their votes.
    Promote {
        learner: RaftId,
        instead_of: Vec<RaftId>,
    },
    Remove(RaftId),
}

/// Why a change was refused.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum MemberChangeError {
    #[error("not the leader")]
    NotLeader,
    #[error("another membership change is in progress")]
    Pending,
    #[error("it is not a member")]
    Unknown,
    #[error("it lacks {0} entries")]
    Behind(u64),
    #[error("the leader must transfer its leadership before it is removed")]
    Leads,
    #[error("it is the last voter")]
    LastVoter,
    #[error("{silent:?} of the resulting {voters} voters do not respond, so there would be no majority")]
    NoMajority { voters: usize, silent: Vec<NodeId> },
    #[error("too much is uncommitted")]
    Overloaded,
    #[error("shutting down")]
    ShuttingDown,
}

impl<S: StateMachine, St: Store> Driver<S, St> {
    /// Proposes a change. It is done when [`Driver::describe`] shows it. A change that is lost with the leadership has
    /// to be proposed again.
    pub fn change_members(&mut self, change: &MemberChange) -> Result<(), MemberChangeError> {
        self.check_change(change)?;
        let single = |kind, member: &RaftId| {
            let mut single = ConfChangeSingle::default();
            single.set_change_type(kind);
            single.node_id = member.get();
            single
        };
        let mut entry = ConfChangeV2::default();
        let (changes, context) = match change {
            MemberChange::Add { member, storage } => (
                vec![single(ConfChangeType::AddLearnerNode, member)],
                storage.as_bytes().to_vec(),
            ),
            MemberChange::Promote { learner, instead_of } => {
                let mut changes = vec![single(ConfChangeType::AddNode, learner)];
                changes.extend(
                    instead_of
                        .iter()
                        .map(|old| single(ConfChangeType::RemoveNode, old)),
                );
                (changes, Vec::new())
            }
            MemberChange::Remove(member) => (vec![single(ConfChangeType::RemoveNode, member)], Vec::new()),
        };
        if changes.len() > 1 {
            // `leave_joint` ends the joint configuration even under a new leader. raft-rs's automatic transition does
            // not survive a change of leader.
            entry.set_transition(ConfChangeTransition::Explicit);
        }
        entry.set_changes(changes.into());
        let proposed = self.raw.propose_conf_change(context, entry);
        proposed.map_err(|_| MemberChangeError::Overloaded)
    }

    fn check_change(&self, change: &MemberChange) -> Result<(), MemberChangeError> {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return Err(MemberChangeError::NotLeader);
        }
        if self.is_changing_members() {
            return Err(MemberChangeError::Pending);
        }
        let conf = self.conf_state();
        let mut voters = conf.voters;
        match change {
            MemberChange::Add { .. } => return Ok(()),
            MemberChange::Promote { learner, instead_of } => {
                let known = conf.learners.contains(&learner.get());
                let progress = raft.prs().get(learner.get()).filter(|_| known);
                let matched = progress.ok_or(MemberChangeError::Unknown)?.matched;
                let behind = raft.raft_log.last_index().saturating_sub(matched);
                let lag_max = self.config.tuning.promotion_lag_max;
                if lag_max.is_some_and(|max| matched == 0 || behind > max) {
                    return Err(MemberChangeError::Behind(behind));
                }
                voters.retain(|voter| instead_of.iter().all(|old| old.get() != *voter));
                voters.push(learner.get());
                if instead_of.contains(&self.id) {
                    return Err(MemberChangeError::Leads);
                }
            }
            MemberChange::Remove(member) => {
                if conf.learners.contains(&member.get()) {
                    return Ok(());
                }
                if !voters.contains(&member.get()) {
                    return Err(MemberChangeError::Unknown);
                }
                voters.retain(|voter| *voter != member.get());
                if voters.is_empty() {
                    return Err(MemberChangeError::LastVoter);
                }
            }
        }
        self.check_majority(&voters)?;
        if *change == MemberChange::Remove(self.id) {
            return Err(MemberChangeError::Leads);
        }
        Ok(())
    }

    /// Whether a change is proposed, its joint configuration is still in force, or the entries that a new leader took
    /// over may contain one.
    pub(super) fn is_changing_members(&self) -> bool {
        self.raw.raft.has_pending_conf() || !self.conf_state().voters_outgoing.is_empty()
    }

    /// Whether all voters that respond know that the current members are committed. Before that, the loss of a disk can
    /// stop the quorum: a voter that still counts by the former members may need the vote of a lost one.
    pub(super) fn are_members_known(&self) -> bool {
        let voters = self.conf_state().voters.into_iter().filter_map(RaftId::from_raft);
        let mut responding = voters.filter(|id| *id != self.id && !self.is_silent(*id));
        responding.all(|id| {
            let progress = self.raw.raft.prs().get(id.get());
            progress.is_some_and(|progress| progress.committed_index >= self.members_since)
        })
    }

    /// Whether another member has sent nothing for two election timeouts.
    pub(super) fn is_silent(&self, id: RaftId) -> bool {
        let silence_max = u64::try_from(self.config.tuning.election_ticks * 2).unwrap_or(u64::MAX);
        let heard = self.last_contact.get(&id);
        id != self.id && heard.is_none_or(|at| self.now.saturating_sub(*at) > silence_max)
    }

    fn check_majority(&self, voters: &[u64]) -> Result<(), MemberChangeError> {
        let ids = voters.iter().copied().filter_map(RaftId::from_raft);
        let silent = ids.filter(|id| self.is_silent(*id));
        let silent: Vec<NodeId> = silent.filter_map(RaftId::node).collect();
        if voters.len() - silent.len() > voters.len() / 2 {
            return Ok(());
        }
        Err(MemberChangeError::NoMajority {
            voters: voters.len(),
            silent,
        })
    }

    /// Ends a joint configuration, in which decisions need both the old and the new majority.
    pub(super) fn leave_joint(&mut self) {
        let raft = &self.raw.raft;
        if raft.state == StateRole::Leader
            && !raft.has_pending_conf()
            && !self.conf_state().voters_outgoing.is_empty()
        {
            // Refused during a leadership transfer. The next tick retries.
            let _ = self.raw.propose_conf_change(Vec::new(), ConfChangeV2::default());
        }
    }

    pub(super) fn apply_member_change(&mut self, entry: &Entry) -> Result<(), DriverError> {
        let change = ConfChangeV2::parse_from_carllerche_bytes(&entry.data).map_err(StoreError::from)?;
        match self.raw.apply_conf_change(&change) {
            Ok(conf) => {
                tracing::info!(node = %self.config.node_id, index = entry.index, conf = ?Members(&conf), "the members of the quorum changed");
            }
            Err(error) => {
                // All members reject it.
                tracing::warn!(node = %self.config.node_id, index = entry.index, %error, "ignored an invalid membership change");
                return Ok(());
            }
        }
        let added = change
            .get_changes()
            .iter()
            .find(|single| single.get_change_type() == ConfChangeType::AddLearnerNode);
        let added = added.and_then(|single| RaftId::from_raft(single.node_id));
        if let (Some(member), Some(storage)) = (added, StorageId::from_slice(&entry.context))
            && member != self.id
            && self.admission.storage_of(member).is_none()
        {
            self.raw
                .mut_store()
                .commit(Transaction::new().pin(member, storage))?;
            self.admission.add_pin(member, storage);
        }
        self.members_changed = true;
        self.members_since = entry.index;
        self.step_down_if_removed();
        Ok(())
    }

    /// Steps down if this node became leader before its own removal was applied. raft-rs panics on a leader that is not
    /// a member, and on messages of a former leader that are left in the middle of a turn.
    fn step_down_if_removed(&mut self) {
        let own = self.id.get();
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && raft.prs().get(own).is_none() {
            raft.become_follower(raft.term, raft::INVALID_ID);
            raft.msgs.clear();
        }
    }

    /// Continues as the new member of this generation, which the leader has added to the quorum. The log, the state and
    /// the vote are deleted. [Abandon](Driver::abandon) the waiting requests first.
    pub fn join(self, generation: u32) -> Result<Self, OpenError> {
        let Driver {
            raw,
            mut machine,
            config,
            ..
        } = self;
        let mut store = raw.raft.r.raft_log.store;
        store.commit(Transaction::new().join(generation))?;
        restore(&mut machine, 0, Vec::new())?;
        Driver::open(config, store, machine)
    }
}

/// Formats the members for log lines.
struct Members<'a>(&'a ConfState);

impl std::fmt::Debug for Members<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let named =
            |ids: &[u64]| -> Vec<RaftId> { ids.iter().copied().filter_map(RaftId::from_raft).collect() };
        let mut parts = f.debug_struct("Members");
        parts.field("voters", &named(&self.0.voters));
        parts.field("learners", &named(&self.0.learners));
        if !self.0.voters_outgoing.is_empty() {
            parts.field("leaving", &named(&self.0.voters_outgoing));
        }
        parts.finish()
    }
}
