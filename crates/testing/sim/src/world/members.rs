//! The operator of the quorum, in some runs: controllers join, become voters, lose their disks and are removed.

use strom_controller::QuorumRequest;
use strom_raft_node::{Member, QuorumDescription};
use strom_types::NodeId;
use uuid::Uuid;

use super::World;
use crate::controller_client::endpoint;
use crate::controller_node::ControllerNode;

impl World {
    /// Sometimes requests a membership change. After the healing there are only changes that make all controllers
    /// voters again.
    pub(super) fn administer_quorum(&mut self) {
        let changes = self.recovered || self.plan.founders < self.controllers.len();
        if !changes || !self.ctx.quorum_rng.one_in(8) {
            return;
        }
        // Controllers from before a recovery may have a leader of their own.
        let timeline = Some(self.ctx.invariants.image.index.timeline());
        let active = self.controllers.iter().position(|node| {
            node.leads().is_some() && node.image().map(|image| image.index.timeline()) == timeline
        });
        let at = self.ctx.quorum_rng.index(self.controllers.len());
        let Some(active) = active else { return };
        let leader = self.controllers.get(active).and_then(|node| node.quorum());
        let Some(node) = self.controllers.get(at) else {
            return;
        };
        let (Some(quorum), Some(own)) = (leader, node.quorum()) else {
            return;
        };
        let id = NodeId(i32::try_from(at).unwrap_or(i32::MAX));
        let storage = Uuid::from(node.storage());
        let is_own = |member: &Member| member.raft_id == own.id && own.is_admitted;
        let request = if quorum.learners.iter().any(is_own) {
            QuorumRequest::Vote {
                node: id,
                storage: Some(storage),
                replace: true,
            }
        } else if !quorum.voters.iter().any(is_own) {
            let generation = self.generation_of(id, storage);
            if let Some(generation) = generation.filter(|new| *new > own.id.generation()) {
                if let Some(node) = self.controllers.get_mut(at) {
                    node.admitted(&mut self.ctx, generation);
                }
                return;
            }
            QuorumRequest::Join {
                node: id,
                storage,
                endpoint: endpoint(at),
            }
        } else if !self.faulty || quorum.voters.len() < 3 || !self.is_settled(&quorum) {
            return;
        } else if quorum.voters.len() > 3 && self.ctx.quorum_rng.one_in(3) {
            QuorumRequest::Remove {
                node: id,
                storage: None,
            }
        } else if self.ctx.quorum_rng.one_in(6) {
            self.ctx
                .trace
                .line(self.ctx.now, format_args!("controller {at} loses its disk"));
            if let Some(node) = self.controllers.get_mut(at) {
                node.wipe(&mut self.ctx);
            }
            return;
        } else {
            return;
        };
        if let Some(leader) = self.controllers.get_mut(active) {
            leader.change_quorum(request);
        }
    }

    fn generation_of(&self, node: NodeId, storage: Uuid) -> Option<u32> {
        let mut all = self.ctx.invariants.image.controllers();
        let known = all.find(|known| known.id.node == node && known.storage == storage);
        known.map(|known| known.id.generation)
    }

    /// Whether the quorum tolerates the loss of one disk: all voters have the disk that they joined with, no change is
    /// in progress, and no later leader may have made one.
    fn is_settled(&self, quorum: &QuorumDescription) -> bool {
        let is_latest = |node: &ControllerNode| {
            let term = node.quorum().map(|quorum| quorum.status.term);
            term <= Some(quorum.status.term)
        };
        let has_its_disk = |voter: &Member| {
            let at = usize::try_from(voter.node.get()).unwrap_or(usize::MAX);
            let node = self.controllers.get(at);
            node.is_some_and(|node| voter.storage == Some(node.storage()))
        };
        !quorum.has_pending_change
            && self.controllers.iter().all(is_latest)
            && quorum.voters.iter().all(has_its_disk)
    }
}
