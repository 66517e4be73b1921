//! The fetches on one connection to a broker of the source: when the next one is due, and how large it may be.

use std::sync::Arc;
use std::time::Duration;

use strom_kafka_client::Connection;
use strom_mirror::FetchLane;
use strom_types::Mono;

use super::fetch_session::FetchSession;

/// Limits of a reply. A larger first batch is returned anyway.
const REPLY_BYTES_MAX: i32 = 16 << 20;
const REPLY_BYTES_MIN: i32 = 256 << 10;
/// A backlog waits this much longer than the source asks. That leaves a part of the quota to current partitions.
const QUOTA_HEADROOM: Duration = Duration::from_millis(250);
/// A broker that works answers a fetch within this time.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// For how long operators see that the source has throttled a request.
pub(super) const THROTTLE_SHOWN: Duration = Duration::from_secs(30);

/// Limit of the time for which a fetch collects records.
const LINGER_MAX: Duration = Duration::from_millis(10);

/// Each broker of the source has one fetcher for the backlog, and one for all other partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FetcherId {
    pub(super) broker: i32,
    pub(super) is_backlog: bool,
}

impl FetcherId {
    pub(super) fn of(broker: i32, lane: FetchLane) -> Self {
        FetcherId {
            broker,
            is_backlog: lane == FetchLane::Backlog,
        }
    }
}

pub(super) struct Fetcher {
    pub(super) session: FetchSession,
    pub(super) connection: Option<Arc<Connection>>,
    /// While a fetch is in flight: when to ask whether the source has other leaders.
    pub(super) overdue_at: Option<Mono>,
    /// When the last reply arrived, and whether it had records.
    pub(super) answered: Option<(Mono, bool)>,
    pub(super) bytes_max: i32,
    /// When the last fetch was sent.
    pub(super) sent_at: Mono,
    throttled_until: Option<Mono>,
}

impl Default for Fetcher {
    fn default() -> Self {
        Fetcher {
            session: FetchSession::default(),
            connection: None,
            overdue_at: None,
            answered: None,
            bytes_max: REPLY_BYTES_MAX,
            sent_at: Mono::default(),
            throttled_until: None,
        }
    }
}

impl Fetcher {
    pub(super) fn is_due(&self, now: Mono) -> bool {
        let is_throttled = self.throttled_until.is_some_and(|until| now < until);
        self.overdue_at.is_none() && !is_throttled && !self.session.is_empty()
    }

    pub(super) fn is_answered(&self, now: Mono) -> bool {
        self.answered.is_some_and(|(at, _)| now.since(at) < SILENCE_MAX)
    }

    /// How long the next fetch collects records. The last ones have acknowledged forwarded writes, whose producers now
    /// send several more. A reply with only the first one would delay the others by a round trip.
    pub(super) fn linger(&self) -> Option<Duration> {
        let (at, _) = self.answered.filter(|(_, had_records)| *had_records)?;
        let linger = (at.since(self.sent_at) / 8).min(LINGER_MAX);
        (linger.as_millis() > 1).then_some(linger)
    }

    /// Call this when the settings of the connection have changed.
    pub(super) fn disconnect(&mut self) {
        (self.connection, self.answered) = (None, None);
    }

    pub(super) fn was_throttled(&self, now: Mono) -> bool {
        self.throttled_until
            .is_some_and(|until| now < until + THROTTLE_SHOWN)
    }

    /// Call this for each reply. Kafka returns nothing if a reply would exceed the quota, so replies shrink until they fit.
    pub(super) fn pace(&mut self, now: Mono, throttle: Duration, is_backlog: bool) {
        if throttle.is_zero() {
            self.bytes_max = (self.bytes_max + self.bytes_max / 4).min(REPLY_BYTES_MAX);
            return;
        }
        let headroom = if is_backlog {
            QUOTA_HEADROOM
        } else {
            Duration::ZERO
        };
        self.throttled_until = Some(now + throttle + headroom);
        self.bytes_max = (self.bytes_max / 4).max(REPLY_BYTES_MIN);
    }
}
