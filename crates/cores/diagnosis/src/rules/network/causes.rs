//! Divides the bad links among few causes, by repeatedly choosing the node, machine or zone that explains the most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::link_problem::State;

use super::links::{BadLink, Node, Topology};

/// More causes at once are a problem of the whole network. This also limits the passes over the links.
const CAUSES_MAX: usize = 10;

/// If two scopes explain the same number of links, the earlier one is the cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope<'a> {
    Disk(&'a Node<'a>),
    Link([&'a Node<'a>; 2]),
    Node(&'a Node<'a>),
    Machine(&'a str),
    Zone(&'a str),
    Network,
}

impl<'a> Scope<'a> {
    fn around(node: &'a Node<'a>) -> impl Iterator<Item = Scope<'a>> {
        let machine = (!node.machine.is_empty()).then_some(Scope::Machine(node.machine));
        let zone = (!node.zone.is_empty()).then_some(Scope::Zone(node.zone));
        [Some(Scope::Node(node)), machine, zone].into_iter().flatten()
    }

    pub(super) fn contains(self, node: &'a Node<'a>) -> bool {
        match self {
            Scope::Disk(own) | Scope::Node(own) => own == node,
            // Unless both ends are brokers, only the node that sends the pings is affected.
            Scope::Link([_, second]) if second.is_gateway() => second == node,
            Scope::Link([first, second]) => first == node || second == node && node.broker().is_some(),
            Scope::Machine(name) => node.machine == name,
            Scope::Zone(name) => node.zone == name,
            Scope::Network => true,
        }
    }

    fn explains(self, link: &BadLink<'a>) -> bool {
        match self {
            Scope::Link(ends) => link.ends() == ends,
            _ => suspects(link.ends()).any(|(node, _)| self.contains(node)),
        }
    }
}

pub(super) struct Cause<'a> {
    pub(super) scope: Scope<'a>,
    /// The nodes in the scope.
    pub(super) members: Vec<&'a Node<'a>>,
    pub(super) links: Vec<BadLink<'a>>,
}

impl<'a> Cause<'a> {
    fn new(scope: Scope<'a>, nodes: &[&'a Node<'a>], links: Vec<BadLink<'a>>) -> Self {
        let members = nodes.iter().copied().filter(|node| scope.contains(node));
        Cause {
            scope,
            members: members.collect(),
            links,
        }
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = i32> {
        self.members.iter().filter_map(|node| node.broker())
    }

    /// Only those between brokers.
    pub(super) fn links_without_tunnel(&self) -> impl Iterator<Item = (i32, i32)> {
        let links = self
            .links
            .iter()
            .filter(|link| link.problem.state() != State::Bypassed);
        links.filter_map(|link| link.from.broker().zip(link.to.broker()))
    }

    /// The number of brokers that it blames although they still report.
    fn blamed_brokers(&self) -> usize {
        let reporting = self.members.iter().filter(|node| !node.is_silent);
        let count = reporting.filter_map(|node| node.broker()).count();
        match self.scope {
            Scope::Link(_) => count / 2,
            _ => count,
        }
    }
}

pub(super) fn causes<'a>(topology: &'a Topology<'a>, mut links: Vec<BadLink<'a>>) -> Vec<Cause<'a>> {
    let nodes = Vec::from_iter(topology.nodes());
    let mut stalled: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for link in links.extract_if(.., |link| link.problem.state() == State::StalledDisk) {
        stalled.entry(Scope::Disk(link.to)).or_default().push(link);
    }
    let (mut causes, mut remaining) = (Vec::new(), links.clone());
    while causes.len() <= CAUSES_MAX
        && let Some(scope) = best_scope(&nodes, &remaining)
    {
        let own = remaining.extract_if(.., |link| scope.explains(link)).collect();
        causes.push(Cause::new(scope, &nodes, own));
    }
    let brokers = nodes.iter().filter_map(|node| node.broker()).count();
    let blamed: usize = causes.iter().map(Cause::blamed_brokers).sum();
    if causes.len() > CAUSES_MAX || causes.len() > 1 && blamed > brokers / 2 {
        causes = vec![Cause::new(Scope::Network, &nodes, links)];
    }
    causes.extend(
        stalled
            .into_iter()
            .map(|(scope, own)| Cause::new(scope, &nodes, own)),
    );
    causes
}

/// The ends that may be at fault, each with the other end. A node that is cut off clears its peer.
fn suspects<'a>([first, second]: [&'a Node<'a>; 2]) -> impl Iterator<Item = (&'a Node<'a>, &'a Node<'a>)> {
    let both = [(first, second), (second, first)].into_iter();
    both.filter(|(node, peer)| node.is_cut_off() || !peer.is_cut_off())
}

/// The signs that a scope is at fault.
#[derive(Default)]
struct Suspicion<'a> {
    /// One for each bad link that leaves the scope, and one for each member that is cut off.
    score: usize,
    affected: BTreeSet<&'a Node<'a>>,
    unaffected: usize,
    brokers: usize,
}

/// `None` if there are no links.
fn best_scope<'a>(nodes: &[&'a Node<'a>], links: &[BadLink<'a>]) -> Option<Scope<'a>> {
    let pairs = BTreeSet::from_iter(links.iter().map(BadLink::ends));
    let mut degrees: BTreeMap<&Node<'a>, usize> = BTreeMap::new();
    for &node in pairs.iter().flatten() {
        *degrees.entry(node).or_default() += 1;
    }
    let degree = |node: &'a Node<'a>| degrees.get(&node).copied().unwrap_or_default();
    let mut suspicions: BTreeMap<Scope<'a>, Suspicion<'a>> = BTreeMap::new();
    for (node, peer) in pairs.iter().copied().flat_map(suspects) {
        // A few slow nodes have bad links to all members of every zone.
        if !node.is_cut_off() && 2 * degree(node) < degree(peer) {
            continue;
        }
        for scope in Scope::around(node).filter(|scope| !scope.contains(peer)) {
            let suspicion = suspicions.entry(scope).or_default();
            suspicion.score += 1;
            suspicion.affected.insert(node);
        }
    }
    for &node in nodes {
        for scope in Scope::around(node) {
            let Some(suspicion) = suspicions.get_mut(&scope) else {
                continue;
            };
            suspicion.brokers += usize::from(node.broker().is_some());
            if node.is_cut_off() {
                suspicion.score += 1;
                suspicion.affected.insert(node);
            } else if !node.is_gateway() && !suspicion.affected.contains(&node) {
                // Gateways do not count, because their links are left out if a broker reports the same.
                suspicion.unaffected += 1;
            }
        }
    }
    let brokers = nodes.iter().filter_map(|node| node.broker()).count();
    let plausible = suspicions.into_iter().filter(|(scope, suspicion)| {
        let affected = suspicion.affected.len();
        let is_shared = affected > 1 && affected >= 3 * suspicion.unaffected && suspicion.brokers < brokers;
        suspicion.score > 1 && (matches!(scope, Scope::Node(_)) || is_shared)
    });
    let best = plausible.max_by_key(|(scope, suspicion)| (suspicion.score, Reverse(*scope)));
    best.map(|(scope, _)| scope)
        .or(pairs.first().copied().map(Scope::Link))
}
