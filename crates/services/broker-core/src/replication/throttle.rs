//! Replication throttling: holds back throttled replicas while a quota is exceeded, as Kafka does.
//!
//! Only replicas that lack records below the leader's high watermark are held back. The high watermark waits for
//! every replica that is in the ISR or proposed for it, so these are never throttled, and a replica that has caught
//! up can join the ISR.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use strom_types::{BrokerId, TopicIdPartition};
use tokio::time::Instant;

use super::ReplicationParts;
use super::follower_partition::FollowerPartition;
use crate::partition::Partition;
use crate::replication_quota::ReplicationQuota;

/// The setting that throttles a replica on its leader. Kafka's has precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Limit {
    /// `leader.replication.throttled.replicas`.
    ThrottledReplicas,
    /// `strom.reassignment.rate`.
    ReassignmentRate,
}

impl Limit {
    fn quota(self, parts: &ReplicationParts) -> &ReplicationQuota {
        let quotas = parts.context.replication_quotas();
        match self {
            Limit::ThrottledReplicas => &quotas.leader,
            Limit::ReassignmentRate => &quotas.reassignment_out,
        }
    }
}

/// Throttles one follower stream on the leader.
pub struct LeaderThrottle {
    parts: Arc<ReplicationParts>,
    follower: BrokerId,
    /// Partitions with records that wait for a quota, and when to check them again.
    held_back: BTreeMap<Limit, (Instant, Vec<Arc<FollowerPartition>>)>,
}

impl LeaderThrottle {
    pub fn new(parts: Arc<ReplicationParts>, follower: BrokerId) -> Self {
        LeaderThrottle {
            parts,
            follower,
            held_back: BTreeMap::new(),
        }
    }

    /// The limit that the partition's last records count towards.
    fn limit(&self, of: &FollowerPartition) -> Option<Limit> {
        let (parts, key) = (&self.parts, of.key());
        let config = || of.partition().config();
        let is_listed = || {
            config()
                .leader_throttled_replicas
                .contains(key.partition, parts.id.get())
        };
        if Limit::ThrottledReplicas.quota(parts).is_limited() && is_listed() {
            return Some(Limit::ThrottledReplicas);
        }
        let is_gaining = || {
            parts
                .partitions
                .with_catch_up(key, self.follower, |copy| copy.is_gaining)
        };
        (Limit::ReassignmentRate.quota(parts).is_limited() && is_gaining()?)
            .then_some(Limit::ReassignmentRate)
    }

    pub(super) fn sent(&self, of: &FollowerPartition, bytes: usize) {
        let partitions = &self.parts.partitions;
        if partitions.is_being_added(of.key(), self.follower) {
            self.parts.context.metrics().reassigned_out(bytes);
            let lag = of.lag();
            partitions.with_catch_up(of.key(), self.follower, |copy| copy.advance(lag));
        }
        if let Some(limit) = self.limit(of) {
            limit.quota(&self.parts).record(bytes);
        }
    }

    /// Whether the partition must wait for a quota. If so, it is kept for [`release`](Self::release).
    pub fn holds_back(&mut self, next: &Arc<FollowerPartition>) -> bool {
        let exceeded = |limit: Limit| Some((limit, limit.quota(&self.parts).exceeded_until()?));
        let Some((limit, until)) = self.limit(next).and_then(exceeded).filter(|_| next.lag() > 0) else {
            return false;
        };
        if next.keep_mark() {
            let (_, partitions) = self.held_back.entry(limit).or_insert((until, Vec::new()));
            partitions.push(next.clone());
        }
        true
    }

    #[cfg(any(test, feature = "test-hooks"))]
    pub fn held_back(&self) -> usize {
        self.held_back
            .values()
            .map(|(_, partitions)| partitions.len())
            .sum()
    }

    /// When to call [`release`](Self::release).
    pub(super) fn due(&self) -> Option<Instant> {
        self.held_back.values().map(|(until, _)| *until).min()
    }

    /// Queues the partitions that were held back, once their quota allows it. While it does not, they are also queued every
    /// second, because their limit may no longer apply.
    pub fn release(&mut self) {
        let released = self.held_back.extract_if(.., |limit, (until, _)| {
            *until <= Instant::now() || limit.quota(&self.parts).exceeded_until().is_none()
        });
        released
            .flat_map(|(_, (_, partitions))| partitions)
            .for_each(|next| next.queue_again());
    }
}

/// Throttles one stream on the follower.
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

    /// The quota that the partition's last records count towards.
    fn quota(&self, key: TopicIdPartition) -> Option<&ReplicationQuota> {
        let (parts, quotas) = (&self.parts, self.parts.context.replication_quotas());
        let is_listed = |partition: Arc<Partition>| {
            let throttled = &partition.config().follower_throttled_replicas;
            throttled.contains(key.partition, parts.id.get())
        };
        if quotas.follower.is_limited() && parts.partitions.get(key).is_some_and(is_listed) {
            return Some(&quotas.follower);
        }
        let is_gaining = || {
            parts
                .partitions
                .with_catch_up(key, parts.id, |copy| copy.is_gaining)
        };
        (quotas.reassignment_in.is_limited() && is_gaining()?).then_some(&quotas.reassignment_in)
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
        let parts = &self.parts;
        if parts.partitions.is_being_added(key, parts.id) {
            parts.context.metrics().reassigned_in(bytes);
            parts
                .partitions
                .with_catch_up(key, parts.id, |copy| copy.advance(lag));
        }
        let quota = self.quota(key)?;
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
            .quota(key)
            .filter(|_| self.is_paused(key))
            .and_then(ReplicationQuota::exceeded_until);
        if until.is_none() {
            self.paused.remove(&key);
        }
        until
    }
}
