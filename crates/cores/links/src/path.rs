//! One way to a peer, with its own connection for pings, and the results of the last ones.

use std::time::Duration;

use strom_types::Mono;

/// The last twelve pings count.
pub(crate) const HISTORY: u16 = (1 << 12) - 1;

/// Identifies a path among those of its link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PathId(pub u64);

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathRoute {
    Direct,
    /// Through the node at this endpoint.
    Tunnel(String),
}

/// It counts pings instead of time, so a process that was paused blames nobody.
#[derive(Clone, Debug)]
pub(crate) struct Path {
    pub(crate) id: PathId,
    pub(crate) route: PathRoute,
    /// Its connection has failed.
    pub(crate) is_broken: bool,
    /// When this round's ping was sent. `None` if the round has none.
    asked: Option<Mono>,
    is_answered: bool,
    is_timely: bool,
    /// One bit for each ping, set if it was late. The newest is the lowest.
    pub(crate) history: u16,
    /// The numbers of the last rounds without any reply, and with a timely one.
    pub(crate) silent_rounds: u32,
    pub(crate) timely_rounds: u32,
    /// In how many of its timely rounds the path in use has failed.
    pub(crate) wins: u32,
    pub(crate) round_trip: Option<Duration>,
}

impl Path {
    pub(crate) fn new(id: PathId, route: PathRoute) -> Self {
        Path {
            id,
            route,
            is_broken: false,
            asked: None,
            is_answered: false,
            is_timely: false,
            history: 0,
            silent_rounds: 0,
            timely_rounds: 0,
            wins: 0,
            round_trip: None,
        }
    }

    pub(crate) fn ask(&mut self, now: Mono) {
        self.asked = Some(now);
    }

    pub(crate) fn answered(&mut self, sent_at: Mono, round_trip: Duration, is_quick: bool) {
        self.is_answered = true;
        self.silent_rounds = 0;
        self.round_trip = Some(round_trip);
        self.is_timely |= is_quick && self.asked.is_some_and(|asked| sent_at >= asked);
    }

    pub(crate) fn end_round(&mut self) {
        let (is_answered, is_timely) = (
            std::mem::take(&mut self.is_answered),
            std::mem::take(&mut self.is_timely),
        );
        if self.asked.take().is_none() {
            return;
        }
        self.history = ((self.history << 1) | u16::from(!is_timely)) & HISTORY;
        self.silent_rounds = if is_answered {
            0
        } else {
            self.silent_rounds.saturating_add(1)
        };
        self.timely_rounds = if is_timely {
            self.timely_rounds.saturating_add(1)
        } else {
            0
        };
    }

    pub(crate) fn late_pings(&self) -> u32 {
        self.history.count_ones()
    }

    /// The number of the last pings that were all late.
    pub(crate) fn late_rounds(&self) -> u32 {
        self.history.trailing_ones()
    }
}
