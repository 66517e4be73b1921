//! Faults that destroy replicas. They happen only if enough other replicas are left.

use crate::broker_node::{BrokerNode, broker_index};
use crate::cluster_plan::ClusterPlan;
use crate::world::World;

impl World {
    pub(crate) fn is_everything_in_sync(&self) -> bool {
        let image = &self.ctx.invariants.image;
        let serves = |node: &BrokerNode| {
            let known = image.broker(node.id()).filter(|broker| !broker.fenced);
            known.is_some_and(|broker| node.registered() == Some(broker.epoch))
        };
        self.brokers.iter().all(serves)
            && image
                .partitions()
                .all(|(_, state)| state.isr.len() == state.replicas.len())
    }

    /// Empties a broker's disk, if all partitions have other complete replicas.
    pub(crate) fn wipe(&mut self, at: usize) {
        let free = !self.plan.page_cache
            && !self.plan.sole_copies
            && self
                .brokers
                .iter()
                .all(|node| !node.disk.wiped && !node.disk.is_rotten())
            && self.is_everything_in_sync();
        if !free {
            return;
        }
        self.crash_broker(at, true);
        if let Some(node) = self.brokers.get_mut(at) {
            node.disk.wipe(&mut self.ctx.rng);
        }
    }

    /// Damages one log, if all other replicas of its partition are complete.
    pub(crate) fn rot(&mut self, at: usize) {
        let ClusterPlan {
            plain, transactional, ..
        } = &self.plan;
        let keys = [plain.as_slice(), transactional.as_slice()].concat();
        let Some(key) = self.ctx.rng.pick(&keys) else {
            return;
        };
        let sound = self
            .brokers
            .iter()
            .all(|node| !node.disk.wiped && !node.is_rotten(key));
        let Some(state) = self.ctx.invariants.image.partition(key).filter(|_| sound) else {
            return;
        };
        let mut others = state.replicas.iter().filter(|id| broker_index(**id) != at);
        let safe = !self.plan.page_cache
            && !self.plan.sole_copies
            && state.replicas.len() > 2
            && others.all(|id| state.isr.contains(id));
        if let Some(node) = self.brokers.get_mut(at).filter(|_| safe) {
            node.rot(key);
        }
    }
}
