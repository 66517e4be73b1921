//! The link to one peer. While the path in use loses pings, other paths compete with it.

use std::time::Duration;

use strom_proto::v1::link_problem::State;
use strom_types::Mono;

use crate::interruptions::Interruptions;
use crate::path::{Path, PathId, PathRoute};

/// Other paths are tried from this number of late pings on, and a link is bad from the second.
const DOUBTFUL_PINGS: u32 = 2;
const BAD_PINGS: u32 = 6;
/// Calls fail at once after this number of rounds without a reply.
const SILENT_ROUNDS: u32 = 6;
/// A path replaces the one in use when it has been better in this number of rounds. A peer that is slow or paused
/// delays all paths alike, so none wins.
const WINS: u32 = 2;
/// A bypassed link counts as repaired after this number of timely pings, and replaces the tunnel after the second.
const REPAIRED_ROUNDS: u32 = 20;
const RETURN_ROUNDS: u32 = 60;
/// A path that is not in use is given up after this number of late pings in a row.
const TRIAL_ROUNDS: u32 = 4;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkEffect {
    /// Opens a new connection for the pings of a path.
    Open(PathId, PathRoute),
    Ping(PathId),
    Close(PathId),
    /// Breaks all other connections to the peer. New ones take this route, or fail at once without one.
    Reroute(Option<PathRoute>),
}

/// Why the connection of a path has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PathFailure {
    pub reason: String,
    /// The peer's address has refused the connection, so calls fail at once by themselves.
    pub is_refused: bool,
}

#[derive(Debug)]
pub(crate) struct Link {
    current: Path,
    trials: Vec<Path>,
    paths_opened: u64,
    /// The number of rounds until other relays may be tried.
    relay_pause: u32,
    /// The route of the other connections, and whether they were broken because the peer is silent.
    route: Option<PathRoute>,
    is_given_up: bool,
    direct_failure: Option<PathFailure>,
    is_disk_stalled: bool,
    interruptions: Interruptions,
    pub(crate) troubled_since: Option<Mono>,
}

impl Link {
    pub(crate) fn new() -> Self {
        let mut current = Path::new(PathId(0), PathRoute::Direct);
        current.is_broken = true;
        Link {
            current,
            trials: Vec::new(),
            paths_opened: 0,
            relay_pause: 0,
            route: Some(PathRoute::Direct),
            is_given_up: false,
            direct_failure: None,
            is_disk_stalled: false,
            interruptions: Interruptions::default(),
            troubled_since: None,
        }
    }

    /// Judges the pings of the last round, and changes the route if there is a better one. Without `may_give_up`, a
    /// silent peer keeps its connections.
    pub(crate) fn end_round(&mut self, may_give_up: bool, effects: &mut Vec<LinkEffect>) {
        self.current.end_round();
        self.interruptions.end_round(self.current.silent_rounds);
        let current = &self.current;
        for trial in &mut self.trials {
            trial.end_round();
            // A new connection on the same route helps only if the old one hangs.
            let has_failed = match trial.route == current.route {
                true => current.silent_rounds > 0,
                false => current.late_rounds() > 0,
            };
            trial.wins = if trial.timely_rounds > 0 {
                trial.wins + u32::from(has_failed)
            } else {
                0
            };
        }
        let is_better = |trial: &Path| {
            let returns = trial.route == PathRoute::Direct && current.route != PathRoute::Direct;
            trial.wins >= WINS || (returns && trial.timely_rounds >= RETURN_ROUNDS)
        };
        let better = self.trials.iter().filter(|trial| is_better(trial));
        match better
            .min_by_key(|trial| trial.route != PathRoute::Direct)
            .cloned()
        {
            Some(path) => self.switch_to(path, effects),
            None if may_give_up && self.current.silent_rounds >= SILENT_ROUNDS => self.give_up(effects),
            None => {}
        }
    }

    fn switch_to(&mut self, mut path: Path, effects: &mut Vec<LinkEffect>) {
        // A flapping link must not look new each time.
        if path.route == self.current.route {
            path.history = self.current.history;
        }
        self.trials.retain(|trial| trial.id != path.id);
        let old = self
            .trials
            .drain(..)
            .chain([std::mem::replace(&mut self.current, path)]);
        effects.extend(old.map(|path| LinkEffect::Close(path.id)));
        self.reroute(Some(self.current.route.clone()), false, effects);
    }

    fn give_up(&mut self, effects: &mut Vec<LinkEffect>) {
        // A process that is restarted must be reachable without waiting for a ping.
        let is_refused = self
            .direct_failure
            .as_ref()
            .is_some_and(|failure| failure.is_refused);
        let route = is_refused.then_some(PathRoute::Direct);
        if !self.is_given_up || route != self.route {
            self.reroute(route, true, effects);
        }
    }

    fn reroute(&mut self, route: Option<PathRoute>, is_given_up: bool, effects: &mut Vec<LinkEffect>) {
        (self.route, self.is_given_up) = (route.clone(), is_given_up);
        effects.push(LinkEffect::Reroute(route));
    }

    /// Pings all paths. `relays` returns the nodes to try, and is called only if the link needs some.
    pub(crate) fn begin_round(
        &mut self,
        now: Mono,
        relays: impl FnOnce() -> Vec<String>,
        effects: &mut Vec<LinkEffect>,
    ) {
        let is_doubtful = self.current.late_pings() >= DOUBTFUL_PINGS;
        let is_tunnel = self.current.route != PathRoute::Direct;
        let is_over = |trial: &mut Path| {
            let is_wanted = is_doubtful || (is_tunnel && trial.route == PathRoute::Direct);
            !is_wanted || trial.is_broken || trial.late_rounds() >= TRIAL_ROUNDS
        };
        effects.extend(
            self.trials
                .extract_if(.., is_over)
                .map(|path| LinkEffect::Close(path.id)),
        );
        let hangs = !self.current.is_broken && self.current.silent_rounds >= DOUBTFUL_PINGS;
        let tried_directly = self
            .trials
            .iter()
            .filter(|trial| trial.route == PathRoute::Direct);
        let tried_directly = tried_directly.count();
        let mut routes =
            Vec::from_iter(((is_tunnel || hangs) && tried_directly == 0).then_some(PathRoute::Direct));
        self.relay_pause = self.relay_pause.saturating_sub(1);
        if is_doubtful && self.relay_pause == 0 && self.trials.len() == tried_directly {
            self.relay_pause = TRIAL_ROUNDS;
            let tunnels = relays().into_iter().map(PathRoute::Tunnel);
            routes.extend(tunnels.filter(|route| *route != self.current.route));
        }
        for route in routes {
            let id = self.open(&route, effects);
            self.trials.push(Path::new(id, route));
        }
        if std::mem::take(&mut self.current.is_broken) {
            effects.push(LinkEffect::Close(self.current.id));
            self.current.id = self.open(&self.current.route.clone(), effects);
        }
        for path in self.trials.iter_mut().chain([&mut self.current]) {
            path.ask(now);
            effects.push(LinkEffect::Ping(path.id));
        }
    }

    fn open(&mut self, route: &PathRoute, effects: &mut Vec<LinkEffect>) -> PathId {
        self.paths_opened += 1;
        let id = PathId(self.paths_opened);
        effects.push(LinkEffect::Open(id, route.clone()));
        id
    }

    fn path(&mut self, id: PathId) -> Option<&mut Path> {
        let mut all = self.trials.iter_mut().chain([&mut self.current]);
        all.find(|path| path.id == id)
    }

    /// Returns the effect that ends the time in which the peer was given up.
    pub(crate) fn answered(&mut self, id: PathId, answer: PingResult) -> Option<LinkEffect> {
        let path = self.path(id)?;
        path.answered(
            answer.sent_at,
            answer.round_trip,
            answer.is_quick && !answer.is_disk_stalled,
        );
        if path.route == PathRoute::Direct {
            self.direct_failure = None;
        }
        self.is_disk_stalled = answer.is_disk_stalled;
        if id != self.current.id || !std::mem::take(&mut self.is_given_up) {
            return None;
        }
        let route = Some(self.current.route.clone());
        (std::mem::replace(&mut self.route, route.clone()) != route).then_some(LinkEffect::Reroute(route))
    }

    pub(crate) fn failed(&mut self, id: PathId, failure: PathFailure) {
        let Some(path) = self.path(id) else { return };
        path.is_broken = true;
        if path.route == PathRoute::Direct {
            self.direct_failure = Some(failure);
        }
    }

    /// The effects that end the link.
    pub(crate) fn close(self) -> impl Iterator<Item = LinkEffect> {
        let direct = Some(PathRoute::Direct);
        let reroute = (self.route != direct).then_some(LinkEffect::Reroute(direct));
        let paths = self.trials.into_iter().chain([self.current]);
        paths.map(|path| LinkEffect::Close(path.id)).chain(reroute)
    }

    pub(crate) fn current(&self) -> &Path {
        &self.current
    }

    /// Whether the direct path has answered all recent pings in time.
    pub(crate) fn is_flawless(&self) -> bool {
        self.current.route == PathRoute::Direct && self.current.history == 0 && !self.current.is_broken
    }

    /// Whether the peer can be a relay. A few late pings may come from its start.
    pub(crate) fn can_relay(&self) -> bool {
        self.current.route == PathRoute::Direct && self.current.timely_rounds >= WINS
    }

    pub(crate) fn is_bad(&self) -> bool {
        self.current.late_pings() >= BAD_PINGS
    }

    pub(crate) fn problem(&self) -> Option<State> {
        match self.is_bad() {
            true if self.current.silent_rounds >= SILENT_ROUNDS => Some(State::Silent),
            true if self.is_disk_stalled => Some(State::StalledDisk),
            true => Some(State::Slow),
            false if self.needs_tunnel() => Some(State::Bypassed),
            false => self.interruptions.is_flapping().then_some(State::Flapping),
        }
    }

    fn needs_tunnel(&self) -> bool {
        let is_repaired =
            |trial: &Path| trial.route == PathRoute::Direct && trial.timely_rounds >= REPAIRED_ROUNDS;
        self.current.route != PathRoute::Direct && !self.trials.iter().any(is_repaired)
    }

    /// The round-trip time of the direct path, unless that is silent, and its last error.
    pub(crate) fn direct_results(&self) -> (Option<Duration>, Option<&PathFailure>) {
        let all = self.trials.iter().chain([&self.current]);
        let direct = all.filter(|path| path.route == PathRoute::Direct && path.silent_rounds < SILENT_ROUNDS);
        let round_trip = direct.filter_map(|path| path.round_trip).min();
        (round_trip, self.direct_failure.as_ref())
    }
}

/// What a reply shows about its path.
#[derive(Clone, Copy)]
pub(crate) struct PingResult {
    pub(crate) sent_at: Mono,
    pub(crate) round_trip: Duration,
    pub(crate) is_quick: bool,
    pub(crate) is_disk_stalled: bool,
}
