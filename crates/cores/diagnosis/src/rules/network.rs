//! Broken and slow links, and the brokers that are demoted because of them.
//!
//! `links` selects the reports that count, `causes` finds what they share, and `description` makes a finding of that.

mod causes;
mod description;
mod links;

use std::collections::BTreeSet;

use self::causes::{Cause, causes};
pub(super) use self::description::{CHECK_MACHINE, CHECK_ZONE};
use self::description::{demotion, describe};
use self::links::Topology;
pub(super) use self::links::host;
use super::partitions::explains_replicas;
use crate::facts::Facts;
use crate::finding::FindingKind::{
    CutOffNode, DemotedBroker, FailedDirectory, HangingBroker, HangingGateway, SlowDisk, SlowNode,
};
use crate::finding::Severity::Notice;
use crate::finding::{Finding, Subject};

/// Runs after the rules for single nodes, because it replaces some of their findings.
pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    let topology = Topology::from_facts(facts);
    let causes = causes(&topology, topology.bad_links(facts));
    let mut unexplained = BTreeSet::from_iter(facts.nodes.demoted_brokers.iter().copied());
    for id in causes.iter().flat_map(Cause::brokers) {
        unexplained.remove(&id);
    }
    let mut added = Vec::new();
    for cause in &causes {
        // The controller may have demoted the other end of a link.
        let ends = cause.links.iter().flat_map(|link| link.ends());
        let demoted = ends.filter_map(|node| node.broker().filter(|id| unexplained.remove(id)));
        let mut finding = describe(facts, cause, cause.brokers().chain(demoted).collect());
        finding.links = cause.links_without_tunnel().collect();
        if let Some(same) = findings.iter_mut().find(|other| has_same_cause(&finding, other)) {
            same.evidence.extend(finding.evidence);
            same.age_ms = same.age_ms.or(finding.age_ms);
            same.brokers = finding.brokers;
            same.links.extend(finding.links);
            continue;
        }
        for symptom in findings.extract_if(.., |other| is_symptom(cause, other)) {
            finding.absorb(symptom);
        }
        added.push(finding);
    }
    findings.extend(added);
    for id in unexplained.into_iter().filter(|id| facts.is_up(*id)) {
        match findings.iter_mut().find(|other| explains_replicas(other, id)) {
            Some(other) => other.evidence.push(demotion(&[id])),
            None => findings.push(returning_broker(id)),
        }
    }
}

/// Whether the rules for single nodes have already named the problem. The links are then only further evidence.
fn has_same_cause(finding: &Finding, other: &Finding) -> bool {
    finding.subject == other.subject
        && matches!(
            (finding.kind, other.kind),
            (SlowDisk, SlowDisk | FailedDirectory)
                | (CutOffNode | SlowNode, HangingBroker | HangingGateway | CutOffNode)
        )
}

fn is_symptom(cause: &Cause<'_>, other: &Finding) -> bool {
    other.is_absence()
        && cause.members.iter().any(|node| match other.controller {
            Some(id) => node.controller == Some(id),
            None => node.subject() == other.subject,
        })
}

fn returning_broker(id: i32) -> Finding {
    Finding::new(
        Notice,
        DemotedBroker,
        Subject::Broker { id },
        format!("Broker {id} was demoted, and is about to return"),
    )
    .evidence("Its links were slow or broken, or its disk was hanging. No node reports this any more.")
    .advice("Wait. The controller restores it 10 to 60 seconds after its last bad link.")
    .command(format!("strom broker describe {id}"))
}
