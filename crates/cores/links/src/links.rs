//! All links of a process. They are tested in rounds, with one ping for each path.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strom_proto::v1;
use strom_proto::v1::link_problem::State;
use strom_types::{MetadataOffset, Mono};

use crate::contact::{CONTACT_ROUNDS, Contact};
use crate::link::{Link, LinkEffect, PathFailure, PingResult};
use crate::path::{PathId, PathRoute};
use crate::topology::{Peer, Topology};

const RELAYS_TRIED: usize = 3;
/// With more live brokers, flawless links are not pinged in every round. Each round still reaches some of these brokers.
const PINGS_PER_ROUND: usize = 25;
const PERIOD_ROUNDS_MAX: usize = 5;
/// A broker that needs more rounds for its answer is no contact. A transaction needs six round trips or more.
const CONTACT_ROUND_TRIP_ROUNDS_MAX: u32 = 2;
const PROBLEMS_MAX: usize = 64;
/// A process that has no metadata after this number of rounds looks for a tunnel to the controllers.
const ROUNDS_WITHOUT_METADATA: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkTimes {
    pub round: Duration,
    /// A ping is late after this time. It is below a lease, because a slower link could not renew one.
    pub late: Duration,
}

impl Default for LinkTimes {
    fn default() -> Self {
        LinkTimes {
            round: Duration::from_millis(500),
            late: Duration::from_millis(400),
        }
    }
}

/// The result of the last round.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LinkReport {
    /// For heartbeats.
    pub bad_brokers: Vec<v1::BadLink>,
    /// The endpoints of the controllers with a bad link, if another one has a good link.
    pub slow_controllers: Vec<String>,
    pub problems: Vec<v1::LinkProblem>,
    /// No broker that this process reaches has been in steady contact with the cluster, or it reaches only demoted
    /// brokers in time.
    pub has_lost_brokers: bool,
    /// For how long no controller that this process reaches has had a quorum. `None` = one had it recently.
    pub without_quorum: Option<Duration>,
    /// The last metadata entry that a broker with contact has received.
    pub metadata_offset: MetadataOffset,
}

/// The effects for the link to the peer at each endpoint.
type Effects = Vec<(String, LinkEffect)>;

#[derive(Debug)]
pub struct Links {
    times: LinkTimes,
    has_tunnels: bool,
    topology: Arc<Topology>,
    /// The endpoints of this process's own roles.
    own: BTreeSet<String>,
    by_endpoint: BTreeMap<String, Link>,
    rounds: usize,
    contact: Contact,
    /// It grows by one round in each round, so a pause of this process adds little.
    quorum_age: Duration,
    metadata_offset: MetadataOffset,
}

impl Links {
    pub fn new(times: LinkTimes, has_tunnels: bool) -> Self {
        Links {
            times,
            has_tunnels,
            topology: Arc::default(),
            own: BTreeSet::new(),
            by_endpoint: BTreeMap::new(),
            rounds: 0,
            contact: Contact::new(times.round),
            quorum_age: Duration::ZERO,
            metadata_offset: MetadataOffset(0),
        }
    }

    /// Sets the nodes. A broker that has registered again gets a new link.
    pub fn follow(&mut self, topology: Arc<Topology>, own: BTreeSet<String>) -> Effects {
        let before = std::mem::replace(&mut self.topology, topology);
        self.own = own;
        let process = |peer: &Peer| peer.broker.as_ref().map(|broker| (broker.id, broker.epoch));
        let is_active = self.is_active();
        let is_over = |endpoint: &String, _: &mut Link| {
            let [before, now] = [&before, &self.topology].map(|topology| topology.peers.get(endpoint));
            let is_same = before.zip(now).is_some_and(|(before, now)| {
                process(before).is_none_or(|before| Some(before) == process(now))
            });
            !is_active || !is_same || self.own.contains(endpoint)
        };
        let over = self.by_endpoint.extract_if(.., is_over);
        over.flat_map(|(endpoint, link)| link.close().map(move |effect| (endpoint.clone(), effect)))
            .collect()
    }

    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    fn is_active(&self) -> bool {
        let lacks_metadata = self.topology.index == MetadataOffset(0);
        self.topology.has_pings || (lacks_metadata && self.rounds > ROUNDS_WITHOUT_METADATA)
    }

    /// Ends a round and begins the next one. Call this every [`LinkTimes::round`], and do not make up for missed calls.
    pub fn round(&mut self, now: Mono) -> Effects {
        self.rounds += 1;
        let has_pings = self.topology.has_pings;
        if has_pings {
            self.contact.end_round();
            self.quorum_age += self.times.round;
        } else {
            (self.contact, self.quorum_age) = (Contact::new(self.times.round), Duration::ZERO);
        }
        if !self.is_active() {
            return Vec::new();
        }
        let topology = self.topology.clone();
        let relays = self.relays(&topology);
        let (mut all, mut effects) = (Vec::new(), Vec::new());
        let live = topology.peers.values().filter_map(Peer::live_broker).count();
        let period = live.div_ceil(PINGS_PER_ROUND).clamp(1, PERIOD_ROUNDS_MAX);
        let others = topology
            .peers
            .iter()
            .filter(|(endpoint, _)| !self.own.contains(*endpoint));
        for ((endpoint, peer), turn) in others.zip(self.rounds..) {
            let link = self.by_endpoint.entry(endpoint.clone()).or_insert_with(Link::new);
            link.end_round(has_pings, &mut effects);
            link.troubled_since = link.problem().map(|_| link.troubled_since.unwrap_or(now));
            if turn % period == 0 || !link.is_flawless() {
                link.begin_round(
                    now,
                    || choose_relays(&relays, (endpoint, peer), turn),
                    &mut effects,
                );
            }
            all.extend(effects.drain(..).map(|effect| (endpoint.clone(), effect)));
        }
        all
    }

    fn relays<'a>(&self, topology: &'a Topology) -> Vec<(&'a String, &'a Peer)> {
        let can_relay = |endpoint: &String| self.by_endpoint.get(endpoint).is_some_and(Link::can_relay);
        let all = topology.peers.iter();
        all.filter(|(endpoint, _)| self.has_tunnels && can_relay(endpoint))
            .collect()
    }

    /// The paths in use to all other brokers, for pings between the rounds.
    pub fn paths_to_brokers(&self) -> impl Iterator<Item = (&String, PathId)> {
        let is_broker = |endpoint: &String| {
            self.topology
                .peers
                .get(endpoint)
                .is_some_and(|peer| peer.broker.is_some())
        };
        let all = self.by_endpoint.iter();
        all.filter(move |(endpoint, _)| is_broker(endpoint))
            .map(|(endpoint, link)| (endpoint, link.current().id))
    }

    /// Records a reply that [`Topology::verified`] has returned.
    pub fn answered(
        &mut self,
        now: Mono,
        endpoint: &str,
        path: PathId,
        reply: &v1::PingReply,
    ) -> Option<LinkEffect> {
        let link = self.by_endpoint.get_mut(endpoint)?;
        if reply.broker.is_none() && reply.controller.is_none() {
            // The process may just be starting, so calls must not wait for the next ping.
            let failure = PathFailure {
                reason: "another node answers at this address".to_owned(),
                is_refused: true,
            };
            link.failed(path, failure);
            return None;
        }
        let sent_at = Mono(reply.sent_at);
        let result = PingResult {
            sent_at,
            round_trip: now.since(sent_at),
            is_quick: now.since(sent_at) <= self.times.late,
            is_disk_stalled: reply.broker.as_ref().is_some_and(|broker| broker.is_disk_stalled),
        };
        let effect = link.answered(path, result);
        self.record_contact(now, reply);
        effect
    }

    /// Also call this before each round with the reply of this process's own roles.
    pub fn record_contact(&mut self, now: Mono, reply: &v1::PingReply) {
        let round_trip = now.since(Mono(reply.sent_at));
        let mut live = self.topology.peers.values().filter_map(Peer::live_broker);
        if reply
            .controller
            .as_ref()
            .is_some_and(|controller| controller.has_quorum)
        {
            self.quorum_age = self.quorum_age.min(round_trip);
            // No other gateway can do better, and tools need one while all brokers are down.
            if live.clone().next().is_none() {
                self.contact.record(now, round_trip);
            }
        }
        let Some((broker, age_ms)) = reply
            .broker
            .as_ref()
            .and_then(|it| Some((it, it.contact_age_ms?)))
        else {
            return;
        };
        let age = Duration::from_millis(age_ms).saturating_add(round_trip);
        // A demoted broker leads next to nothing.
        let is_demoted = live.any(|known| known.demoted && known.id.get() == broker.broker_id);
        let is_too_far = round_trip > self.times.round * CONTACT_ROUND_TRIP_ROUNDS_MAX;
        if !is_demoted && !is_too_far && self.contact.record(now, age) {
            self.metadata_offset = MetadataOffset(broker.metadata_offset);
        }
    }

    pub fn failed(&mut self, endpoint: &str, path: PathId, failure: PathFailure) {
        if let Some(link) = self.by_endpoint.get_mut(endpoint) {
            link.failed(path, failure);
        }
    }

    pub fn report(&self, now: Mono) -> LinkReport {
        let mut report = LinkReport {
            has_lost_brokers: self.contact.is_lost() || self.is_on_demoted_side(),
            without_quorum: Some(self.quorum_age).filter(|age| *age > self.times.round * CONTACT_ROUNDS),
            metadata_offset: self.metadata_offset,
            ..LinkReport::default()
        };
        let mut has_good_controller = false;
        for (endpoint, peer) in &self.topology.peers {
            let link = self.by_endpoint.get(endpoint);
            let bad = link.filter(|link| link.is_bad());
            if let Some((link, broker)) = bad.zip(peer.live_broker()) {
                report.bad_brokers.push(v1::BadLink {
                    broker_id: broker.id.get(),
                    broker_epoch: broker.epoch.get(),
                    is_silent: link.problem() == Some(State::Silent),
                });
            }
            if peer.has_controller && bad.is_some() {
                report.slow_controllers.push(endpoint.clone());
            }
            has_good_controller |= peer.has_controller && bad.is_none();
            if report.problems.len() < PROBLEMS_MAX {
                report
                    .problems
                    .extend(link.and_then(|link| self.problem(now, endpoint, link)));
            }
        }
        report.slow_controllers.retain(|_| has_good_controller);
        report
    }

    /// Whether this process shares the slow links of demoted brokers. Late pings alone are no reason to step aside, because
    /// an overload would affect all gateways.
    fn is_on_demoted_side(&self) -> bool {
        let has_broker = |is_demoted: bool, is_bad: bool| {
            self.topology.peers.iter().any(|(endpoint, peer)| {
                peer.live_broker()
                    .is_some_and(|broker| broker.demoted == is_demoted)
                    && self.by_endpoint.get(endpoint).is_some_and(Link::is_bad) == is_bad
            })
        };
        has_broker(true, false) && has_broker(false, true) && !has_broker(false, false)
    }

    fn problem(&self, now: Mono, endpoint: &str, link: &Link) -> Option<v1::LinkProblem> {
        let state = link.problem()?;
        let (round_trip, failure) = link.direct_results();
        Some(v1::LinkProblem {
            state: state.into(),
            peer: Some(self.topology.describe(endpoint)),
            relay: match &link.current().route {
                PathRoute::Direct => None,
                PathRoute::Tunnel(relay) => Some(self.topology.describe(relay)),
            },
            round_trip_ms: round_trip.and_then(|time| time.as_millis().try_into().ok()),
            error: failure.map(|one| one.reason.clone()).unwrap_or_default(),
            is_refused: failure.is_some_and(|one| one.is_refused),
            lasted_ms: link.troubled_since.map_or(0, |since| now.ms_since(since)),
        })
    }
}

/// Controllers relay only to controllers, so they never carry records. Each attempt begins at another relay, and takes
/// one of each rack first.
fn choose_relays(relays: &[(&String, &Peer)], (at, to): (&String, &Peer), turn: usize) -> Vec<String> {
    let fits = |relay: &Peer| match to.live_broker() {
        Some(_) => relay.live_broker().is_some(),
        None => to.has_controller && (relay.has_controller || relay.live_broker().is_some()),
    };
    let mut fitting: Vec<_> = relays
        .iter()
        .filter(|(endpoint, relay)| fits(relay) && *endpoint != at)
        .collect();
    let first = turn.checked_rem(fitting.len()).unwrap_or(0);
    fitting.rotate_left(first);
    let mut kinds = BTreeSet::new();
    let (firsts, others): (Vec<_>, Vec<_>) = fitting
        .into_iter()
        .partition(|(_, relay)| kinds.insert(relay.broker.as_ref().map(|broker| &broker.rack)));
    let chosen = firsts.into_iter().chain(others).take(RELAYS_TRIED);
    chosen.map(|(endpoint, _)| (*endpoint).clone()).collect()
}
