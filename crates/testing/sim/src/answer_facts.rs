//! What the leaders of each partition have answered, to check that none gives a stale answer.

use std::collections::BTreeMap;

use strom_metadata::Image;
use strom_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition};

/// A record that was acknowledged with acks=1: its partition, offset and id.
pub(crate) type LeaderAck = (TopicIdPartition, Offset, u64);

#[derive(Default)]
pub(crate) struct AnswerFacts {
    /// The newest leader epoch that has begun to answer.
    answering: BTreeMap<TopicIdPartition, LeaderEpoch>,
    /// The offset after the last record that was acknowledged with acks=all.
    acknowledged_ends: BTreeMap<TopicIdPartition, Offset>,
    /// The last leader epoch of each broker that has ended with its fencing.
    fenced_epochs: BTreeMap<(TopicIdPartition, BrokerId), LeaderEpoch>,
    /// `Some` while leaders change without faults. These records must not be lost.
    pub planned: Option<Vec<LeaderAck>>,
}

impl AnswerFacts {
    pub(crate) fn follow(&mut self, before: &Image, after: &Image) {
        for (key, state) in before.partitions() {
            let is_fenced = |id: &BrokerId| after.broker(*id).is_none_or(|broker| broker.fenced);
            if let Some(leader) = state.leader.filter(is_fenced) {
                self.fenced_epochs.insert((key, leader), state.leader_epoch);
            }
        }
    }

    /// OneLeaderAtATime, with short leases: no leader answers after a later epoch has begun to answer.
    pub(crate) fn answer(&mut self, key: TopicIdPartition, epoch: LeaderEpoch) -> Result<(), String> {
        let newest = self.answering.entry(key).or_insert(epoch);
        *newest = epoch.max(*newest);
        match epoch < *newest {
            true => Err(format!(
                "OneLeaderAtATime: answers in epoch {epoch} after {newest}"
            )),
            false => Ok(()),
        }
    }

    /// ReturningLeader, with long leases: no broker answers in an epoch that has ended with its fencing.
    pub(crate) fn answer_with_long_lease(
        &self,
        key: TopicIdPartition,
        broker: BrokerId,
        epoch: LeaderEpoch,
    ) -> Result<(), String> {
        match self.fenced_epochs.get(&(key, broker)) {
            Some(ended) if epoch <= *ended => Err(format!(
                "ReturningLeader: answers in epoch {epoch}, but was fenced in {ended}"
            )),
            _ => Ok(()),
        }
    }

    pub(crate) fn acknowledge(&mut self, key: TopicIdPartition, offset: Offset) {
        let end = self.acknowledged_ends.entry(key).or_default();
        *end = (offset + 1).max(*end);
    }

    /// FreshEnd, with short leases: the latest offset includes all records that were acknowledged with acks=all.
    pub(crate) fn answer_latest(&self, key: TopicIdPartition, latest: Offset) -> Result<(), String> {
        match self.acknowledged_ends.get(&key) {
            Some(end) if latest < *end => Err(format!(
                "FreshEnd: latest is {latest}, but records up to {end} are acknowledged"
            )),
            _ => Ok(()),
        }
    }
}
