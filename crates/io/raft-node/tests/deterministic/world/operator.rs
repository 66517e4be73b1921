//! The operator of the simulated quorum, who adds, promotes and removes members, and replaces disks.

use strom_raft_node::{Member, MemberChange, MemberChangeError, QuorumDescription, RaftId};
use strom_types::NodeId;

use super::World;
use super::network::machine_of;

#[derive(Default)]
pub(crate) struct Operator {
    generations: u32,
    /// Number of completed changes.
    pub(crate) promoted: u64,
    pub(crate) removed: u64,
    pub(crate) replaced: u64,
}

fn of_node(members: &[Member], at: usize) -> Vec<RaftId> {
    let is_of = |member: &&Member| usize::try_from(member.node.get()) == Ok(at);
    members
        .iter()
        .filter(is_of)
        .map(|member| member.raft_id)
        .collect()
}

impl World {
    /// Proposes a change to the leader.
    pub(crate) fn change(&mut self, change: &MemberChange) -> Result<(), MemberChangeError> {
        let leader = self.leader().ok_or(MemberChangeError::NotLeader)?;
        let mut outcome = Ok(());
        self.act(leader, |node| {
            outcome = node.change_members(change);
            Ok(())
        });
        outcome
    }

    /// Restarts a machine as a new member. Returns the change that adds it to the quorum.
    pub(crate) fn join(&mut self, at: usize) -> MemberChange {
        let admission = self.admission(at);
        self.rejoin(at, self.operator.generations);
        admission
    }

    fn admission(&mut self, at: usize) -> MemberChange {
        self.operator.generations += 1;
        let generation = self.operator.generations;
        let node = NodeId(i32::try_from(at).unwrap());
        MemberChange::Add {
            member: RaftId::new(node, generation).unwrap(),
            storage: self.storage(at),
        }
    }

    /// Performs one step of an operation on a random machine.
    pub(crate) fn administer(&mut self) {
        let Some(leader) = self.leader() else { return };
        let at = usize::try_from(self.random.below(u64::try_from(self.size()).unwrap())).unwrap();
        let (Some(quorum), Some(node)) = (self.node(leader).map(|node| node.describe()), self.node(at))
        else {
            return;
        };
        let own = node.id();
        let is_admitted = node.describe().is_admitted;
        let voters = of_node(&quorum.voters, at);
        let learner = quorum
            .learners
            .iter()
            .find(|member| machine_of(member.raft_id) == at);
        if let Some(learner) = learner {
            let id = learner.raft_id;
            if id == own {
                let change = MemberChange::Promote {
                    learner: own,
                    instead_of: voters.clone(),
                };
                if self.change(&change).is_ok() {
                    self.operator.promoted += 1;
                    self.operator.replaced += u64::from(!voters.is_empty());
                }
            } else if learner.storage == Some(self.storage(at)) {
                // A former leader may report an outdated state.
                if id.generation() > own.generation() {
                    self.rejoin(at, id.generation());
                }
            } else {
                // The machine was added and has lost its disk since.
                let _ = self.change(&MemberChange::Remove(id));
            }
        } else if !voters.contains(&own) || !is_admitted {
            // The machine gives up its old identity only after the members have agreed.
            let admission = self.admission(at);
            let _ = self.change(&admission);
        } else if !self.is_settled(&quorum) {
            // Only one loss at a time, because the leader notices a lost disk only after a while.
        } else if self.random.chance_per_mille(500) {
            self.operator.removed += u64::from(self.change(&MemberChange::Remove(own)).is_ok());
        } else if quorum.voters.len() >= 3 {
            self.wipe(at);
        }
    }

    /// Whether the quorum tolerates the loss of one machine: every machine is a member, each voter runs on the disk
    /// that it was added with, and no change is in progress or was made by a later leader.
    fn is_settled(&self, quorum: &QuorumDescription) -> bool {
        let take_part = (0..self.size()).all(|at| {
            let node = self.node(at).map(|node| node.describe());
            node.is_some_and(|node| node.is_admitted && node.status.term <= quorum.status.term)
        });
        let is_home = |voter: &Member| {
            let node = self.node(machine_of(voter.raft_id));
            node.is_some_and(|node| node.id() == voter.raft_id)
        };
        take_part && !quorum.has_pending_change && quorum.voters.iter().all(is_home)
    }
}
