//! Finds replicas outside the ISR that make no progress, whatever the reason.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_config::BalancerConfig;
use strom_types::{BrokerId, Mono, TopicIdPartition};

use super::outages::{Outages, is_down};
use super::reports::Reports;
use crate::features::MOVES_LEVEL;
use crate::image::Image;

/// Progress shows only in reports, and a throttled copy pauses. So a replica gets at least this many intervals.
const PATIENCE_INTERVALS_MIN: u32 = 20;
/// A replica may wait this many timeouts for its turn, while others on its broker make progress.
const QUEUED_TIMEOUTS: u32 = 8;
/// A broker is avoided for this many timeouts after a replica has stalled on it.
const AVOIDED_TIMEOUTS: u32 = 4;

struct LaggingReplica {
    since: Mono,
    bytes: u64,
    progress_at: Mono,
    is_stalled: bool,
    /// The leaders since the last progress, and when the last one was added.
    sources: Vec<BrokerId>,
    source_since: Mono,
}

#[derive(Default)]
pub(super) struct Stalls {
    timeout: Duration,
    lagging: BTreeMap<(TopicIdPartition, BrokerId), LaggingReplica>,
    /// When any lagging replica of a broker last made progress, and when one was last stalled.
    progress_at: BTreeMap<BrokerId, Mono>,
    stalled_at: BTreeMap<BrokerId, Mono>,
}

impl Stalls {
    /// Call this before each plan.
    pub(super) fn follow(
        &mut self,
        image: &Image,
        reports: &Reports,
        outages: &Outages,
        config: &BalancerConfig,
        now: Mono,
    ) {
        let timeout_min = config.interval.saturating_mul(PATIENCE_INTERVALS_MIN);
        self.timeout = config.broker_timeout.max(timeout_min);
        let mut earlier = std::mem::take(&mut self.lagging);
        for (key, state) in image.partitions() {
            // No other broker could copy this partition either.
            if state.leader.is_none() || reports.cannot_copy(key, state) {
                continue;
            }
            for id in state
                .replicas
                .iter()
                .copied()
                .filter(|id| !state.isr.contains(id))
            {
                // An outage has its own timer, and a broker that returns gets time to catch up, unless it keeps crashing.
                let is_crashing = outages.is_in_crash_loop(id, config, now);
                if is_down(image, (id, state.directory_of(id))) && !is_crashing {
                    continue;
                }
                let mut replica = earlier.remove(&(key, id)).unwrap_or(LaggingReplica {
                    since: now,
                    bytes: u64::MAX,
                    progress_at: now,
                    is_stalled: false,
                    sources: Vec::new(),
                    source_since: now,
                });
                let has_grown = match reports.replica_size(id, key) {
                    Some(bytes) => std::mem::replace(&mut replica.bytes, bytes) < bytes,
                    // At lower levels, a healthy broker may not know that it should report.
                    None => image.feature_level() < MOVES_LEVEL && reports.check(id).is_none(),
                };
                if has_grown && !is_crashing {
                    replica.progress_at = now;
                    replica.sources.clear();
                    self.progress_at.insert(id, now);
                }
                if let Some(leader) = state.leader
                    && !replica.sources.contains(&leader)
                {
                    replica.sources.push(leader);
                    replica.source_since = now;
                }
                self.lagging.insert((key, id), replica);
            }
        }
        for (key, id) in earlier.into_keys() {
            let has_caught_up = image.partition(key).is_some_and(|state| state.isr.contains(&id));
            if has_caught_up && !outages.is_in_crash_loop(id, config, now) {
                self.progress_at.insert(id, now);
            }
        }
        self.mark_stalled(now);
    }

    fn mark_stalled(&mut self, now: Mono) {
        let timeout = self.timeout;
        self.progress_at.retain(|_, at| now.since(*at) < timeout);
        self.stalled_at
            .retain(|_, at| now.since(*at) < timeout.saturating_mul(AVOIDED_TIMEOUTS));
        for ((_, id), replica) in &mut self.lagging {
            let is_queued = !replica.is_stalled && self.progress_at.contains_key(id);
            let timeouts = if is_queued { QUEUED_TIMEOUTS } else { 1 };
            replica.is_stalled = now.since(replica.progress_at) >= timeout.saturating_mul(timeouts);
            if replica.is_stalled {
                self.stalled_at.insert(*id, now);
            }
        }
    }

    pub(super) fn any(&self) -> bool {
        self.lagging.values().any(|replica| replica.is_stalled)
    }

    pub(super) fn is_stalled(&self, key: TopicIdPartition, id: BrokerId) -> bool {
        self.lagging
            .get(&(key, id))
            .is_some_and(|replica| replica.is_stalled)
    }

    /// Whether a stalled replica should copy from `source` next. Each source gets one timeout, so leaders come to rest.
    pub(super) fn should_try(
        &self,
        key: TopicIdPartition,
        id: BrokerId,
        source: BrokerId,
        now: Mono,
    ) -> bool {
        self.lagging.get(&(key, id)).is_some_and(|replica| {
            replica.is_stalled
                && !replica.sources.contains(&source)
                && now.since(replica.source_since) >= self.timeout
        })
    }

    /// Whether the replica has begun to lag within the timeout.
    pub(super) fn is_awaited(&self, key: TopicIdPartition, id: BrokerId, now: Mono) -> bool {
        let replica = self.lagging.get(&(key, id));
        replica.is_some_and(|replica| now.since(replica.since) < self.timeout)
    }

    pub(super) fn is_avoided(&self, id: BrokerId) -> bool {
        self.stalled_at.contains_key(&id)
    }
}
