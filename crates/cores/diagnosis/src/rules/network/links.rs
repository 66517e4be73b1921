//! The nodes, and those of their bad links that no crash, shutdown or restart explains.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use strom_proto::v1::link_problem::State as LinkState;
use strom_proto::v1::node_description::State;
use strom_proto::v1::{LinkPeer, LinkProblem, NodeStatus};

use crate::facts::{Facts, QuorumFacts};
use crate::finding::Subject;
use crate::rules::gateways::gateway_name;
use crate::rules::restarts::RESTART_MS_MAX;
use crate::rules::witnesses::{is_reporting, is_silent, links_to, reports};

/// A problem that begins this soon after the start of a node may be caused by the start.
const STARTING_MS: u64 = 5_000;
/// Such a problem has ended by this uptime, or by the second one if only a tunnel remains of it.
const STARTED_MS: u64 = 10_000;
const SETTLED_MS: u64 = 45_000;
/// A ping is late after this time.
const LATE_MS: u64 = 400;
/// The quorum has missed a controller that has stopped by the time that its links have been silent for this long.
const MISSED_VOTER_MS: u64 = 5_000;
/// A link to a controller that has returned is flawless after three seconds. A report of this age is from that time.
const RECENT_REPORT_MS: u64 = 2_500;

/// A process with a broker and a controller counts as a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeLabel {
    Broker(i32),
    Controller(i32),
    /// A controller whose id no node knows.
    Endpoint(String),
    Gateway(String),
}

impl fmt::Display for NodeLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Controller(id) => write!(f, "controller {id}"),
            Self::Endpoint(endpoint) => write!(f, "the controller at {endpoint}"),
            Self::Gateway(name) => write!(f, "gateway {name}"),
        }
    }
}

/// What shows that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    /// A broker or a gateway, which reports its uptime. Controllers do not.
    Started {
        ms_ago: u64,
    },
    /// A controller that is in the quorum, and has answered a node's pings for some seconds.
    Answering,
    /// A controller that is in the quorum, but answers no node's pings.
    OnlyInQuorum,
    Unknown,
}

impl Presence {
    fn of_voter(facts: &Facts, endpoint: &str, id: Option<i32>) -> Self {
        let links = links_to(facts, |peer| {
            peer.endpoint == endpoint || id.is_some() && peer.controller_id == id
        });
        if links.iter().any(Option::is_none) {
            Presence::Answering
        } else if links.into_iter().all(is_silent) {
            Presence::OnlyInQuorum
        } else {
            Presence::Unknown
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node<'a> {
    pub(super) label: NodeLabel,
    /// The machine and the zone are empty if they are unknown.
    pub(super) machine: &'a str,
    pub(super) zone: &'a str,
    /// The controller in its process.
    pub(super) controller: Option<i32>,
    /// The active controller does not hear from it.
    pub(super) is_silent: bool,
    pub(super) has_stepped_aside: bool,
    presence: Presence,
}

impl Node<'_> {
    pub(super) fn broker(&self) -> Option<i32> {
        match self.label {
            NodeLabel::Broker(id) => Some(id),
            _ => None,
        }
    }

    pub(super) fn is_gateway(&self) -> bool {
        matches!(self.label, NodeLabel::Gateway(_))
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_silent || self.has_stepped_aside
    }

    pub(super) fn subject(&self) -> Subject {
        match &self.label {
            NodeLabel::Broker(id) => Subject::Broker { id: *id },
            NodeLabel::Controller(_) | NodeLabel::Endpoint(_) => Subject::Controllers,
            NodeLabel::Gateway(name) => Subject::Gateway { name: name.clone() },
        }
    }
}

/// One direction, as `from` reports it.
#[derive(Clone, Copy)]
pub(super) struct BadLink<'a> {
    pub(super) from: &'a Node<'a>,
    pub(super) to: &'a Node<'a>,
    pub(super) problem: &'a LinkProblem,
    /// Includes the age of the report.
    pub(super) lasted_ms: u64,
}

impl<'a> BadLink<'a> {
    /// The same for both directions.
    pub(super) fn ends(&self) -> [&'a Node<'a>; 2] {
        [self.from.min(self.to), self.from.max(self.to)]
    }

    /// Reports lag, and a link counts as bad for some time after its peer has returned.
    fn may_be_restart(&self) -> bool {
        let has_recovered = self.problem.round_trip_ms.is_some_and(|ms| ms < LATE_MS);
        let end_ms = if has_recovered { SETTLED_MS } else { STARTED_MS };
        let is_of_start = |ms: u64| ms < end_ms && self.lasted_ms.saturating_add(STARTING_MS) > ms;
        let is_broken = self.problem.state() == LinkState::Silent;
        let is_recent = self.lasted_ms.saturating_sub(self.problem.lasted_ms) < RECENT_REPORT_MS;
        let is_confirmed = self.problem.state() == LinkState::Flapping
            || is_broken && is_recent && self.lasted_ms >= MISSED_VOTER_MS;
        [self.from, self.to].into_iter().any(|node| match node.presence {
            Presence::Started { ms_ago } => is_of_start(ms_ago),
            Presence::Answering | Presence::OnlyInQuorum if is_confirmed => false,
            _ => node.is_silent || (is_broken || has_recovered) && self.lasted_ms < RESTART_MS_MAX,
        })
    }

    /// A controller that has returned is in the quorum a moment before the first node reports that it answers.
    pub(super) fn may_be_outdated(&self) -> bool {
        self.to.presence == Presence::OnlyInQuorum && self.lasted_ms < RESTART_MS_MAX
    }
}

/// The brokers and gateways that are not known to have ended, and the controllers that reports name.
#[derive(Default)]
pub(super) struct Topology<'a> {
    nodes: BTreeMap<NodeLabel, Node<'a>>,
    /// By endpoint. A node does not know the id of a controller that has never answered it.
    controller_ids: BTreeMap<&'a str, i32>,
}

impl<'a> Topology<'a> {
    pub(super) fn from_facts(facts: &'a Facts) -> Self {
        let mut topology = Topology::default();
        for (node, status) in facts.statuses() {
            if matches!(node.state(), State::Running | State::Silent) {
                let label = label_of(facts, status);
                let own = Node {
                    label: label.clone(),
                    machine: &status.machine,
                    zone: &status.rack,
                    controller: None,
                    is_silent: !is_reporting(node),
                    has_stepped_aside: status.has_stepped_aside,
                    presence: Presence::Started {
                        ms_ago: status.uptime_ms.saturating_add(node.reported_ms_ago),
                    },
                };
                topology.nodes.insert(label, own);
            }
        }
        topology.add_controllers(facts);
        topology
    }

    /// A controller is on the machine of the broker whose endpoint has the same host.
    fn add_controllers(&mut self, facts: &'a Facts) {
        let problems = reports(facts).flat_map(|(_, status)| &status.link_problems);
        let peers = Vec::from_iter(problems.filter_map(|problem| problem.peer.as_ref()));
        let mut machines = BTreeMap::new();
        for &peer in &peers {
            self.controller_ids
                .extend(peer.controller_id.map(|id| (peer.endpoint.as_str(), id)));
            if let Some(broker) = peer
                .broker_id
                .and_then(|id| self.nodes.get_mut(&NodeLabel::Broker(id)))
            {
                broker.controller = broker.controller.or(peer.controller_id);
                machines.insert(host(peer), broker.machine);
            }
        }
        let mut zones = BTreeMap::new();
        for broker in self.nodes.values().filter(|node| node.broker().is_some()) {
            let zone = zones.entry(broker.machine).or_insert(broker.zone);
            if *zone != broker.zone {
                *zone = "";
            }
        }
        for peer in peers.into_iter().filter(|peer| peer.broker_id.is_none()) {
            let (label, machine) = (
                self.label(peer),
                machines.get(host(peer)).copied().unwrap_or(host(peer)),
            );
            let controller = self.controller_ids.get(peer.endpoint.as_str()).copied();
            let is_in_quorum = match &facts.quorum {
                QuorumFacts::Active { silent, .. } => {
                    Some(controller.map_or(silent.is_empty(), |id| !silent.contains_key(&id)))
                }
                QuorumFacts::Unknown | QuorumFacts::NoLeader { .. } => None,
            };
            self.nodes.entry(label.clone()).or_insert_with(|| Node {
                label,
                machine,
                zone: zones.get(machine).copied().unwrap_or_default(),
                controller,
                is_silent: is_in_quorum == Some(false),
                has_stepped_aside: false,
                presence: match is_in_quorum {
                    Some(true) => Presence::of_voter(facts, &peer.endpoint, controller),
                    _ => Presence::Unknown,
                },
            });
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node<'a>> {
        self.nodes.values()
    }

    fn label(&self, peer: &LinkPeer) -> NodeLabel {
        match (peer.broker_id, self.controller_ids.get(peer.endpoint.as_str())) {
            (None, Some(id)) => NodeLabel::Controller(*id),
            _ => label_of_peer(peer),
        }
    }

    pub(super) fn bad_links(&'a self, facts: &'a Facts) -> Vec<BadLink<'a>> {
        let mut links: Vec<BadLink<'a>> = Vec::new();
        for (node, status) in reports(facts) {
            let from = self.nodes.get(&label_of(facts, status));
            links.extend(status.link_problems.iter().filter_map(|problem| {
                Some(BadLink {
                    from: from?,
                    to: self.nodes.get(&self.label(problem.peer.as_ref()?))?,
                    problem,
                    lasted_ms: problem.lasted_ms.saturating_add(node.reported_ms_ago),
                })
            }));
        }
        // A gateway in a broker's process repeats the broker's report.
        let of_brokers = links.iter().filter(|link| !link.from.is_gateway());
        let repeated = BTreeSet::from_iter(of_brokers.map(|link| (link.from.machine, link.to)));
        links.retain(|link| {
            let is_repeated = link.from.is_gateway()
                && !link.from.has_stepped_aside
                && repeated.contains(&(link.from.machine, link.to));
            let is_understood = match link.problem.state() {
                LinkState::Unknown => false,
                LinkState::StalledDisk => link.to.broker().is_some(),
                LinkState::Bypassed | LinkState::Slow | LinkState::Silent | LinkState::Flapping => {
                    link.from != link.to
                }
            };
            is_understood && !is_repeated && !link.may_be_restart()
        });
        links
    }
}

fn label_of(facts: &Facts, status: &NodeStatus) -> NodeLabel {
    let gateway = || NodeLabel::Gateway(gateway_name(facts, status));
    status.broker_id.map_or_else(gateway, NodeLabel::Broker)
}

pub(super) fn label_of_peer(peer: &LinkPeer) -> NodeLabel {
    match (peer.broker_id, peer.controller_id) {
        (Some(id), _) => NodeLabel::Broker(id),
        (None, Some(id)) => NodeLabel::Controller(id),
        (None, None) => NodeLabel::Endpoint(peer.endpoint.clone()),
    }
}

pub(in crate::rules) fn host(peer: &LinkPeer) -> &str {
    peer.endpoint.rsplit_once(':').map_or("", |(host, _)| host)
}
