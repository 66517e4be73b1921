//! What the nodes that still report know about another node.

use strom_proto::v1::link_problem::State as LinkState;
use strom_proto::v1::node_description::State;
use strom_proto::v1::{LinkPeer, LinkProblem, NodeDescription, NodeStatus};

use crate::facts::Facts;
use crate::finding::FindingKind::CutOffNode;
use crate::finding::{Finding, FindingKind, Severity, Subject};
use crate::text::duration;

/// A node that has not reported for this long has missed a report.
pub(super) const MISSED_REPORT_MS: u64 = 4_000;
/// By this time after the last report of a process that has ended, all attempts to reach it have failed.
const NOTICED_MS: u64 = 10_000;
/// A report with this number of links may omit others.
const LINK_PROBLEMS_MAX: usize = 64;

pub(super) fn is_reporting(node: &NodeDescription) -> bool {
    node.state() == State::Running && node.reported_ms_ago < MISSED_REPORT_MS
}

/// An old report accuses no node.
pub(super) fn reports(facts: &Facts) -> impl Iterator<Item = (&NodeDescription, &NodeStatus)> {
    facts.statuses().filter(|(node, _)| is_reporting(node))
}

/// The problem that each node has with its link to a peer. Leaves out the nodes that may not know it yet. A peer
/// answers on a flapping link, so that counts as none.
pub(super) fn links_to(facts: &Facts, is_peer: impl Fn(&LinkPeer) -> bool) -> Vec<Option<&LinkProblem>> {
    let settled = reports(facts).filter(|(_, status)| status.uptime_ms >= NOTICED_MS);
    let links = settled.filter_map(|(_, status)| {
        let problems = status.link_problems.iter();
        let mut of_peer = problems.filter(|problem| problem.peer.as_ref().is_some_and(&is_peer));
        let problem = of_peer.find(|problem| problem.state() != LinkState::Flapping);
        (problem.is_some() || status.link_problems.len() < LINK_PROBLEMS_MAX).then_some(problem)
    });
    links.collect()
}

pub(super) fn is_silent(link: Option<&LinkProblem>) -> bool {
    link.is_some_and(|problem| problem.state() == LinkState::Silent)
}

/// Whether a controller still runs, although the active one has not heard from it for `silent_ms`.
pub(super) fn controller_answers_pings(facts: &Facts, id: i32, silent_ms: u64) -> bool {
    // A peer that has never answered may be this controller.
    let links = links_to(facts, |peer| peer.controller_id.is_none_or(|other| other == id));
    let working = links.iter().filter(|link| link.is_none()).count();
    facts.has_pings && silent_ms >= NOTICED_MS && 2 * working > links.len()
}

/// A node whose connection to the active controller has ended without a shutdown. A firewall that rejects packets ends
/// it just as a crash does.
pub(super) struct LostNode<'a> {
    /// Starts a sentence.
    pub(super) name: &'a str,
    pub(super) subject: Subject,
    pub(super) node: &'a NodeDescription,
    pub(super) status: &'a NodeStatus,
}

impl LostNode<'_> {
    /// `kind` and `start` are the kind and the advice for a process that has ended.
    pub(super) fn finding(
        &self,
        facts: &Facts,
        severity: Severity,
        kind: FindingKind,
        start: &str,
    ) -> Finding {
        const CHECK_NETWORK: &str = "the firewall rules and routes between it and the controllers.";
        let ago = duration(self.node.reported_ms_ago);
        let finding = |kind, problem: &str| {
            Finding::new(
                severity,
                kind,
                self.subject.clone(),
                format!("{} {problem}", self.name),
            )
            .evidence(format!("Its connection ended {ago} ago, without a shutdown."))
        };
        let machine = &self.status.machine;
        if let Some(sign) = self.sign_of_life(facts) {
            finding(CutOffNode, "runs, but is cut off from the active controller")
                .evidence(sign)
                .advice(format!("Check {CHECK_NETWORK}"))
        } else if !machine.is_empty() && reports(facts).any(|(_, other)| other.machine == *machine) {
            finding(kind, "is down, because its process has crashed or was killed")
                .evidence("Other nodes on its machine still report.")
                .advice(format!("Read the end of its log. {start}"))
        } else {
            finding(kind, "has crashed or was killed, or is cut off from the network")
                .evidence("A firewall that rejects connections looks like a crash.")
                .advice(format!(
                    "If its process runs, check {CHECK_NETWORK} Otherwise, read the end of its log. {start}"
                ))
        }
    }

    fn sign_of_life(&self, facts: &Facts) -> Option<&'static str> {
        if self.node.reported_ms_ago < NOTICED_MS {
            return None;
        }
        match &self.subject {
            Subject::Broker { id } if facts.has_pings => {
                let links = links_to(facts, |peer| peer.broker_id == Some(*id));
                // A single node may have been paused, and has then missed no pings.
                let silent = links.iter().filter(|link| is_silent(**link)).count();
                (2 * silent < links.len()).then_some("It still answers the pings of most other nodes.")
            }
            Subject::Gateway { name } if facts.answering_addresses.contains(name) => {
                Some("It still answers this tool.")
            }
            _ => None,
        }
    }
}
