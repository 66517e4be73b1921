//! Replication throttling: holds back throttled replicas while a quota is exceeded, as Kafka does.
//!
//! Only replicas that lack records below the leader's high watermark are held back. The high watermark waits for
//! every replica that is in the ISR or proposed for it, so these are never throttled, and a replica that has caught
//! up can join the ISR.

use std::collections::HashSet;
use std::sync::Arc;

use strom_types::{BrokerId, TopicIdPartition};
use tokio::time::Instant;

use super::ReplicationParts;
use super::follower_partition::FollowerPartition;

/// Throttles one follower stream on the leader (`leader.replication.throttled.replicas`).
pub struct LeaderThrottle {
    parts: Arc<ReplicationParts>,
    follower: BrokerId,
    /// Partitions with records that wait for the quota.
    held_back: Vec<Arc<FollowerPartition>>,
}

impl LeaderThrottle {
    pub fn new(parts: Arc<ReplicationParts>, follower: BrokerId) -> Self {
        LeaderThrottle {
            parts,
            follower,
            held_back: Vec::new(),
        }
    }

    fn is_throttled(&self, of: &FollowerPartition) -> bool {
        let quota = &self.parts.context.replication_quotas().leader;
        let config = || of.partition().config();
        quota.is_limited()
            && config()
                .leader_throttled_replicas
                .contains(of.key().partition, self.parts.id.get())
    }

    pub(super) fn sent(&self, of: &FollowerPartition, bytes: usize) {
        if self.parts.partitions.is_being_added(of.key(), self.follower) {
            self.parts.context.metrics().reassigned_out(bytes);
        }
        if self.is_throttled(of) {
            self.parts.context.replication_quotas().leader.record(bytes);
        }
    }

    /// Whether the partition must wait for the quota. If so, it is kept for [`release`](Self::release).
    pub fn holds_back(&mut self, next: &Arc<FollowerPartition>) -> bool {
        let quota = &self.parts.context.replication_quotas().leader;
        let held_back = self.is_throttled(next) && quota.exceeded_until().is_some() && next.lags();
        if held_back && next.keep_mark() {
            self.held_back.push(next.clone());
        }
        held_back
    }

    #[cfg(any(test, feature = "test-hooks"))]
    pub fn held_back(&self) -> usize {
        self.held_back.len()
    }

    /// When to call [`release`](Self::release).
    pub(super) fn due(&self) -> Option<Instant> {
        let quota = &self.parts.context.replication_quotas().leader;
        (!self.held_back.is_empty()).then(|| quota.exceeded_until().unwrap_or_else(Instant::now))
    }

    /// Queues the partitions that were held back, once the quota allows it.
    pub fn release(&mut self) {
        if self.due().is_some_and(|due| due <= Instant::now()) {
            self.held_back.drain(..).for_each(|next| next.queue_again());
        }
    }
}

/// Throttles one stream on the follower (`follower.replication.throttled.replicas`).
pub(super) struct FollowerThrottle {
    parts: Arc<ReplicationParts>,
    /// Partitions for which the leader sends nothing until it gets their next position.
    paused: HashSet<TopicIdPartition>,
}

impl FollowerThrottle {
    pub(super) fn new(parts: Arc<ReplicationParts>) -> Self {
        FollowerThrottle {
            parts,
            paused: HashSet::new(),
        }
    }

    /// Counts received records. If the quota is exceeded, the leader must stop sending the partition, and this
    /// returns when to resume. `lag` is the number of records that are still missing below the leader's high
    /// watermark.
    pub(super) fn record_received(
        &mut self,
        key: TopicIdPartition,
        bytes: usize,
        lag: i64,
    ) -> Option<Instant> {
        if bytes == 0 {
            return None;
        }
        if self.parts.partitions.is_being_added(key, self.parts.id) {
            self.parts.context.metrics().reassigned_in(bytes);
        }
        let quota = &self.parts.context.replication_quotas().follower;
        if !quota.is_limited() {
            return None;
        }
        let partition = self.parts.partitions.get(key)?;
        let throttled = &partition.config().follower_throttled_replicas;
        if !throttled.contains(key.partition, self.parts.id.get()) {
            return None;
        }
        quota.record(bytes);
        let until = quota.exceeded_until()?;
        (lag > 0 && self.paused.insert(key)).then_some(until)
    }

    pub(super) fn is_paused(&self, key: TopicIdPartition) -> bool {
        !self.paused.is_empty() && self.paused.contains(&key)
    }

    /// Ends a partition's pause, or returns its new end if the quota is still exceeded.
    pub(super) fn resume(&mut self, key: TopicIdPartition) -> Option<Instant> {
        let until = self
            .is_paused(key)
            .then(|| self.parts.context.replication_quotas().follower.exceeded_until());
        let until = until.flatten();
        if until.is_none() {
            self.paused.remove(&key);
        }
        until
    }
}
