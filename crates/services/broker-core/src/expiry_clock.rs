//! The time by which data expires, and with which it is stamped. One wrong clock must not delete records, offsets or
//! producers, so brokers follow the cluster time of the active controller.

mod local_clock;

use std::time::Duration;

use strom_locks::RwLock;
use strom_metadata::CLOCK_SKEW_MS_MAX;
use strom_proto::v1;
use strom_tasks::Clock;
use strom_types::{ExpiryHold, Mono, ProcessMutant, WallMs};
use tracing::{info, warn};

use local_clock::{LocalClock, mono_ms};

/// Nodes that restart are silent for less than this.
const DISAGREEMENT_MIN: Duration = Duration::from_secs(600);

pub struct ExpiryClock {
    clock: Clock,
    local: LocalClock,
    state: RwLock<ClockState>,
}

#[derive(Clone, Copy, Default)]
struct ClockState {
    /// The feature level has a cluster time.
    needs_cluster_time: bool,
    is_paused: bool,
    awaits_recovery: bool,
    cluster: Option<ClusterTime>,
    /// Since when no majority of the clocks has confirmed a time.
    disagreed_at: Option<Mono>,
    /// The cluster settings may be outdated, because the metadata lacks this broker's vote.
    lacks_vote: bool,
    retention: Option<CoordinatorRetention>,
}

/// How long coordinators keep what is no longer used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CoordinatorRetention {
    pub offsets_ms: i64,
    pub transactional_ids_ms: i64,
}

#[derive(Clone, Copy)]
struct ClusterTime {
    /// How many milliseconds it is ahead of the monotonic clock.
    ahead_ms: i64,
    /// The same for the last time that this broker got from a majority.
    agreed_ahead_ms: Option<i64>,
    /// The same for the time of new data.
    stamp_ahead_ms: i64,
    is_agreed: bool,
    hold: ExpiryHold,
}

impl ExpiryClock {
    pub(crate) fn new(clock: Clock) -> Self {
        ExpiryClock {
            local: LocalClock::new(clock.clone()),
            clock,
            state: RwLock::default(),
        }
    }

    /// Call this before the replicas apply a metadata change.
    pub(crate) fn follow_metadata(&self, needs_cluster_time: bool, is_paused: bool) {
        let mut state = self.state.write();
        state.cluster.take_if(|_| !needs_cluster_time);
        state.needs_cluster_time = needs_cluster_time;
        if !needs_cluster_time {
            state.disagreed_at = None;
        } else if state.cluster.is_none() && state.disagreed_at.is_none() {
            state.disagreed_at = Some(self.clock.mono());
        }
        match (std::mem::replace(&mut state.is_paused, is_paused), is_paused) {
            (false, true) => warn!("retention, compaction and expiry are paused"),
            (true, false) => info!("retention, compaction and expiry continue"),
            _ => {}
        }
    }

    pub(crate) fn follow_recovery(&self, awaits_recovery: bool) {
        self.state.write().awaits_recovery = awaits_recovery;
    }

    /// Call this after the replicas have got the configs of a metadata change.
    pub(crate) fn follow_settings(&self, retention: CoordinatorRetention, lacks_vote: bool) {
        let mut state = self.state.write();
        (state.retention, state.lacks_vote) = (Some(retention), lacks_vote);
    }

    /// `None` before the first metadata. Read [`hold`](Self::hold) first.
    pub(crate) fn coordinator_retention(&self) -> Option<CoordinatorRetention> {
        self.state.read().retention
    }

    /// Takes the time from the reply to a heartbeat.
    pub fn follow_cluster(&self, time: v1::ClusterTimeReading, is_agreed: bool) {
        let hold = time.jump.map_or(ExpiryHold::None, |jump| ExpiryHold::Jump {
            from: WallMs(jump.from_ms),
            length_ms: jump.length_ms,
        });
        let (now, mut state) = (self.clock.mono(), self.state.write());
        state.disagreed_at = (!is_agreed).then_some(state.disagreed_at.unwrap_or(now));
        let ahead_ms = time.time_ms.saturating_sub(mono_ms(now));
        let agreed_before = state.cluster.and_then(|cluster| cluster.agreed_ahead_ms);
        let agreed_ahead_ms = is_agreed.then_some(ahead_ms).or(agreed_before);
        let latest_ahead_ms = time.latest_clock_ms.saturating_sub(mono_ms(now));
        state.cluster = Some(ClusterTime {
            ahead_ms,
            agreed_ahead_ms,
            stamp_ahead_ms: agreed_ahead_ms.unwrap_or(latest_ahead_ms).max(ahead_ms),
            is_agreed,
            hold,
        });
    }

    /// This broker's clock, and the cluster time if it differs.
    fn read(&self) -> (WallMs, Option<WallMs>) {
        let (own, cluster) = (self.clock.wall(), self.cluster_time());
        (
            own,
            cluster.filter(|time| time.0.abs_diff(own.0) > CLOCK_SKEW_MS_MAX),
        )
    }

    /// The time for expiry, which is never later than this broker's clock. Read [`hold`](Self::hold) afterwards.
    pub fn now(&self) -> WallMs {
        if !self.state.read().needs_cluster_time || ProcessMutant::NoClusterTime.is_active() {
            return self.local.now();
        }
        let (own, other) = self.read();
        other.map_or(own, |cluster| cluster.min(own))
    }

    /// The data that does not expire by [`now`](Self::now) yet.
    pub fn hold(&self) -> ExpiryHold {
        let state = *self.state.read();
        match state.cluster {
            _ if state.is_paused || state.awaits_recovery || state.lacks_vote => ExpiryHold::All,
            Some(cluster) => cluster.hold,
            None if state.needs_cluster_time => ExpiryHold::All,
            None => ExpiryHold::None,
        }
    }

    /// The same for a [`timestamp`](Self::timestamp). Nothing expires by one that is ahead of the cluster time.
    pub(crate) fn hold_at(&self, time: WallMs) -> ExpiryHold {
        match self.cluster_time() {
            Some(cluster) if time.since(cluster) > Duration::from_millis(CLOCK_SKEW_MS_MAX) => {
                ExpiryHold::All
            }
            _ => self.hold(),
        }
    }

    /// Whether nothing may be deleted automatically.
    pub fn holds_all(&self) -> bool {
        self.hold() == ExpiryHold::All
    }

    /// `None` below feature level 10, and until the controller has sent a time.
    pub fn cluster_time(&self) -> Option<WallMs> {
        let ahead_ms = self.state.read().cluster?.ahead_ms;
        Some(WallMs(ahead_ms.saturating_add(mono_ms(self.clock.mono()))))
    }

    /// The time for new data. It is that of this broker's clock, unless most clocks have another one. Without a
    /// majority, the latest time that may be right applies, because data with an early timestamp expires too soon.
    pub fn timestamp(&self) -> WallMs {
        let (own, cluster) = (self.clock.wall(), self.state.read().cluster);
        let Some(cluster) = cluster else { return own };
        let time = WallMs(cluster.stamp_ahead_ms.saturating_add(mono_ms(self.clock.mono())));
        match time.0.abs_diff(own.0) > CLOCK_SKEW_MS_MAX && (cluster.is_agreed || time > own) {
            true => time,
            false => own,
        }
    }

    /// How many milliseconds this broker's clock is ahead of the cluster time, if they differ.
    pub fn skew_ms(&self) -> Option<i64> {
        let (own, other) = self.read();
        other.map(|cluster| own.0.saturating_sub(cluster.0))
    }

    /// For how many milliseconds the cluster time has lacked a majority, if that is longer than a restart takes.
    pub fn disagreement_ms(&self) -> Option<u64> {
        let (since, now) = (self.state.read().disagreed_at?, self.clock.mono());
        (now.since(since) >= DISAGREEMENT_MIN).then(|| now.ms_since(since))
    }

    /// Call this every few seconds.
    pub fn compare(&self) {
        if !self.state.read().needs_cluster_time {
            self.local.compare();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRUE_MS: i64 = 1_700_000_000_000;
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    const TIME: v1::ClusterTimeReading = v1::ClusterTimeReading {
        time_ms: TRUE_MS,
        jump: None,
        latest_clock_ms: TRUE_MS,
    };

    #[test]
    fn the_latest_clock_stamps_data_until_a_majority_has_agreed() {
        let expiry = ExpiryClock::new(Clock::manual(Mono(0), WallMs(TRUE_MS - YEAR_MS)).0);
        expiry.follow_metadata(true, false);
        for (outage_ms, lead_ms, is_agreed) in [
            (3_000_000, 0, false),
            (0, YEAR_MS, true),
            (3_000_000, YEAR_MS, false),
        ] {
            let time = v1::ClusterTimeReading {
                time_ms: TRUE_MS - outage_ms,
                jump: None,
                latest_clock_ms: TRUE_MS + lead_ms,
            };
            expiry.follow_cluster(time, is_agreed);
            assert_eq!(expiry.timestamp(), WallMs(TRUE_MS), "{time:?}");
            assert_eq!(expiry.hold_at(expiry.timestamp()) == ExpiryHold::None, is_agreed);
        }
    }

    #[test]
    fn a_clock_that_is_wrong_from_the_start_neither_expires_nor_stamps_data() {
        for skew_ms in [YEAR_MS, -YEAR_MS] {
            let (clock, hand) = Clock::manual(Mono(7_000_000), WallMs(TRUE_MS + skew_ms));
            let expiry = ExpiryClock::new(clock.clone());
            expiry.follow_metadata(true, false);
            assert!(expiry.holds_all(), "before the first heartbeat");
            expiry.follow_cluster(TIME, true);
            hand.advance(Duration::from_secs(5));
            let now = WallMs(TRUE_MS + 5_000);
            assert_eq!(
                (expiry.now(), expiry.hold()),
                (now.min(clock.wall()), ExpiryHold::None)
            );
            assert_eq!((expiry.timestamp(), expiry.skew_ms()), (now, Some(skew_ms)));
            expiry.follow_cluster(TIME, false);
            assert_eq!(
                expiry.timestamp(),
                clock.wall().max(now),
                "the later time, without a majority"
            );
        }
    }

    #[test]
    fn a_right_clock_applies_unchanged_until_safe_mode_holds_everything() {
        let (clock, _hand) = Clock::manual(Mono(0), WallMs(TRUE_MS + 40));
        let expiry = ExpiryClock::new(clock.clone());
        expiry.follow_metadata(true, false);
        expiry.follow_cluster(TIME, true);
        assert_eq!((expiry.now(), expiry.skew_ms()), (clock.wall(), None));
        assert!(!expiry.holds_all());
        expiry.follow_metadata(true, true);
        assert!(expiry.holds_all());
    }

    #[test]
    fn nothing_expires_until_the_metadata_has_the_vote_of_this_broker() {
        let expiry = ExpiryClock::new(Clock::manual(Mono(0), WallMs(TRUE_MS)).0);
        expiry.follow_metadata(true, false);
        expiry.follow_cluster(TIME, true);
        for (offsets_ms, lacks_vote) in [(1, true), (900, false)] {
            let retention = CoordinatorRetention {
                offsets_ms,
                transactional_ids_ms: 1,
            };
            expiry.follow_settings(retention, lacks_vote);
            assert_eq!(
                (expiry.holds_all(), expiry.coordinator_retention()),
                (lacks_vote, Some(retention))
            );
        }
    }

    #[test]
    fn a_lasting_lack_of_a_majority_is_reported() {
        let (clock, hand) = Clock::manual(Mono(0), WallMs(TRUE_MS));
        let expiry = ExpiryClock::new(clock);
        expiry.follow_metadata(true, false);
        assert_eq!(expiry.disagreement_ms(), None);
        hand.advance(DISAGREEMENT_MIN);
        assert_eq!(expiry.disagreement_ms(), Some(600_000), "there is no time");
        expiry.follow_cluster(TIME, false);
        assert_eq!(expiry.disagreement_ms(), Some(600_000));
        expiry.follow_cluster(TIME, true);
        expiry.follow_cluster(TIME, false);
        assert_eq!(expiry.disagreement_ms(), None, "a node restarts");
    }
}
