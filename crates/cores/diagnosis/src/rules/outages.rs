//! Zones and machines from which several processes have vanished, and no node reports.
//!
//! The rules for links leave out the nodes that may have ended. This rule needs no links, so it also covers a firewall
//! that rejects connections, and the nodes that a new active controller has never heard from.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::node_description::State;
use strom_proto::v1::{LinkPeer, LinkProblem, NodeDescription};

use super::gateways::gateway_name;
use super::network::{CHECK_MACHINE, CHECK_ZONE, host};
use super::witnesses::{is_reporting, reports};
use crate::facts::Facts;
use crate::finding::FindingKind::{BadMachine, BadZone, CutOffNode};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, FindingKind, Subject};
use crate::text::sentence;

/// A broker or a gateway. The machine and the zone are empty if they are unknown.
struct Member<'a> {
    subject: Subject,
    machine: &'a str,
    zone: &'a str,
    is_alive: bool,
    is_stopped: bool,
}

impl Member<'_> {
    fn broker(&self) -> Option<i32> {
        match self.subject {
            Subject::Broker { id } => Some(id),
            _ => None,
        }
    }
}

/// Runs after the rules for single nodes and for links, and replaces the findings that these have left separate.
pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    if facts.nodes.nodes.is_empty() || !facts.brokers.values().any(|broker| broker.is_up) {
        return;
    }
    let members = members(facts);
    for kind in [BadZone, BadMachine] {
        let mut places: BTreeMap<&str, Vec<&Member<'_>>> = BTreeMap::new();
        for member in &members {
            let name = if kind == BadZone {
                member.zone
            } else {
                member.machine
            };
            places.entry(name).or_default().push(member);
        }
        places.retain(|name, members| !name.is_empty() && !members.iter().any(|member| member.is_alive));
        for (name, members) in places {
            let outage = Outage::new(facts, members, findings);
            if outage.processes() > 1 && (kind == BadMachine || !outage.has_one_machine()) {
                let symptoms = findings.extract_if(.., |other| outage.explains(other)).collect();
                findings.push(outage.finding(kind, name, symptoms));
            }
        }
    }
}

fn members(facts: &Facts) -> Vec<Member<'_>> {
    let is_stopped = |node: &NodeDescription| node.state() == State::Stopped;
    let brokers = facts.brokers.iter().map(|(&id, broker)| {
        let report = facts.broker_status(id);
        Member {
            subject: Subject::Broker { id },
            machine: report.map_or("", |(_, status)| &status.machine),
            zone: facts.racks.get(&id).map_or("", String::as_str),
            is_alive: broker.is_up || report.is_some_and(|(node, _)| is_reporting(node)),
            is_stopped: report.is_some_and(|(node, _)| is_stopped(node)),
        }
    });
    let gateways = facts.statuses().filter(|(_, status)| status.broker_id.is_none());
    let gateways = gateways.map(|(node, status)| Member {
        subject: Subject::Gateway {
            name: gateway_name(facts, status),
        },
        machine: &status.machine,
        zone: &status.rack,
        is_alive: is_reporting(node),
        is_stopped: is_stopped(node),
    });
    brokers.chain(gateways).collect()
}

/// A node that is known to be cut off still runs.
fn may_be_down(finding: &Finding) -> bool {
    finding.is_absence() && finding.kind != CutOffNode
}

/// The nodes of one zone or machine that are missing without a shutdown.
struct Outage<'a> {
    members: Vec<&'a Member<'a>>,
    /// The controllers on the hosts of its brokers, and whether each is a process of its own.
    controllers: BTreeMap<i32, bool>,
    /// A link to one of its brokers whose connection has failed.
    failed_link: Option<(&'a LinkPeer, &'a LinkProblem)>,
}

impl<'a> Outage<'a> {
    fn new(facts: &'a Facts, mut members: Vec<&'a Member<'a>>, findings: &[Finding]) -> Self {
        let absences = || findings.iter().filter(|finding| may_be_down(finding));
        members.retain(|member| !member.is_stopped && absences().any(|one| one.subject == member.subject));
        let brokers = BTreeSet::from_iter(members.iter().filter_map(|member| member.broker()));
        let problems = reports(facts).flat_map(|(_, status)| &status.link_problems);
        let links = problems.filter_map(|problem| Some((problem.peer.as_ref()?, problem)));
        let links = Vec::from_iter(links);
        let is_own = |peer: &LinkPeer| peer.broker_id.is_some_and(|id| brokers.contains(&id));
        let mut own = links.iter().copied().filter(|(peer, _)| is_own(peer));
        let hosts = BTreeSet::from_iter(own.clone().map(|(peer, _)| host(peer)));
        let controllers = links.iter().filter_map(|(peer, _)| {
            let (id, is_separate) = (peer.controller_id?, peer.broker_id.is_none());
            let is_here = is_own(peer) || is_separate && hosts.contains(host(peer));
            (is_here && absences().any(|one| one.controller == Some(id))).then_some((id, is_separate))
        });
        Outage {
            members,
            controllers: controllers.collect(),
            failed_link: own.find(|(_, problem)| !problem.error.is_empty()),
        }
    }

    fn brokers(&self) -> impl Iterator<Item = &Member<'a>> {
        let members = self.members.iter().copied();
        members.filter(|member| member.broker().is_some())
    }

    /// A gateway on the machine of a broker does not count, because it may be in the broker's process.
    fn processes(&self) -> usize {
        let is_separate = |member: &Member<'_>| {
            member.broker().is_some() || self.brokers().all(|broker| broker.machine != member.machine)
        };
        let controllers = self.controllers.values().filter(|is_separate| **is_separate);
        self.members.iter().filter(|member| is_separate(member)).count() + controllers.count()
    }

    fn has_one_machine(&self) -> bool {
        let machines = BTreeSet::from_iter(self.members.iter().map(|member| member.machine));
        machines.len() == 1 && !machines.contains("")
    }

    fn explains(&self, other: &Finding) -> bool {
        may_be_down(other)
            && match other.controller {
                Some(id) => self.controllers.contains_key(&id),
                None => self.members.iter().any(|member| member.subject == other.subject),
            }
    }

    fn finding(&self, kind: FindingKind, name: &str, symptoms: Vec<Finding>) -> Finding {
        let (place, advice) = match kind {
            BadZone => ("Zone", CHECK_ZONE),
            _ => ("Machine", CHECK_MACHINE),
        };
        // A rolling restart stops one broker at a time, and a new active controller does not know about the shutdown.
        let severity = if self.brokers().count() > 1 {
            Warning
        } else {
            Notice
        };
        let cause = format!("{place} {name} is down, or is cut off from the network");
        let mut finding = Finding::new(severity, kind, Subject::Cluster, cause)
            .evidence("None of its nodes reports to the active controller.")
            .advice(advice)
            .command("strom cluster doctor");
        finding.evidence.extend(self.failed_link.map(|(peer, problem)| {
            sentence(&format!(
                "the last connection to {} has failed: {}",
                peer.endpoint, problem.error
            ))
        }));
        finding.brokers = self.brokers().filter_map(Member::broker).collect();
        finding.age_ms = symptoms.iter().filter_map(|symptom| symptom.age_ms).min();
        symptoms.into_iter().for_each(|symptom| finding.absorb(symptom));
        finding
    }
}
