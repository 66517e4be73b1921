//! Counters of the group coordinators. Those that Kafka has, too, are exposed under Kafka's names by `exposition`.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use strom_groups::GroupCounts;

/// The counters of all coordinators together. Cheap to clone.
#[derive(Clone, Default)]
pub struct GroupMetrics {
    inner: Arc<GroupFigures>,
}

#[derive(Default)]
pub struct GroupFigures {
    pub groups: Gauge,
    pub empty: Gauge,
    pub preparing_rebalance: Gauge,
    pub completing_rebalance: Gauge,
    pub stable: Gauge,
    pub assigning: Gauge,
    pub reconciling: Gauge,
    pub dead: Gauge,
    pub share: Gauge,
    pub streams: Gauge,
    pub offsets: Gauge,
    pub classic_rebalances: Gauge,
    pub consumer_rebalances: Gauge,
    pub share_rebalances: Gauge,
    pub streams_rebalances: Gauge,
    pub offset_commits: Gauge,
    /// The leaders of share partitions also count here, and register it.
    pub dead_letters_lost: Counter,
    expired_sessions: Counter,
}

impl GroupMetrics {
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "strom_group_coordinator_expired_sessions",
            "Members that were removed because their session timed out",
            self.inner.expired_sessions.clone(),
        );
    }

    pub fn figures(&self) -> &GroupFigures {
        &self.inner
    }

    /// Replaces one coordinator's counts.
    pub(super) fn recount(&self, before: &GroupCounts, now: &GroupCounts) {
        let inner = &self.inner;
        for (gauge, of) in [
            (&inner.groups, GroupCounts::groups as fn(&GroupCounts) -> usize),
            (&inner.empty, |counts| counts.empty),
            (&inner.preparing_rebalance, |counts| counts.preparing_rebalance),
            (&inner.completing_rebalance, |counts| counts.completing_rebalance),
            (&inner.stable, |counts| counts.stable),
            (&inner.assigning, |counts| counts.assigning),
            (&inner.reconciling, |counts| counts.reconciling),
            (&inner.dead, |counts| counts.dead),
            (&inner.share, |counts| counts.share),
            (&inner.streams, |counts| counts.streams),
            (&inner.offsets, |counts| counts.offsets),
        ] {
            let signed = |count| i64::try_from(count).unwrap_or(i64::MAX);
            gauge.inc_by(signed(of(now)) - signed(of(before)));
        }
        let expired = now.expired_sessions.saturating_sub(before.expired_sessions);
        inner.expired_sessions.inc_by(expired);
    }

    pub(super) fn classic_group_rebalanced(&self) {
        self.inner.classic_rebalances.inc();
    }

    pub(super) fn consumer_group_rebalanced(&self) {
        self.inner.consumer_rebalances.inc();
    }

    pub(super) fn share_group_rebalanced(&self) {
        self.inner.share_rebalances.inc();
    }

    pub(super) fn streams_group_rebalanced(&self) {
        self.inner.streams_rebalances.inc();
    }

    pub(super) fn committed(&self, offsets: usize) {
        let offsets = i64::try_from(offsets).unwrap_or(i64::MAX);
        self.inner.offset_commits.inc_by(offsets);
    }
}
