//! Weak points in how a cluster is set up: its voters, versions, racks, leaders, ACLs and processes.

mod processes;

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::node_description::State;
use strom_types::quantity;

use super::gateways::{STARTED_MS_MAX, gateway_name, reports};
use super::partitions::CATCH_UP_MS_MAX;
use crate::facts::{Facts, Placement, QuorumFacts};
use crate::finding::FindingKind::{
    MixedVersions, PausedRetention, RackWithoutGateway, UnenforcedAcl, UnevenLeaders, UnfinishedUpgrade,
    VoterCount,
};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{listed, sentence};

/// Features that are raised at the end of an upgrade. Kafka's other features are enabled individually.
const RAISED_BY_UPGRADES: [&str; 2] = ["strom.version", "metadata.version"];
/// A broker leads too many partitions if it exceeds the average by this factor and by this number.
const UNEVEN_TIMES: usize = 2;
const UNEVEN_MORE: usize = 10;
const ACLS_MAX: usize = 10;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(voter_count(facts));
    findings.extend(mixed_versions(facts));
    findings.extend(
        RAISED_BY_UPGRADES
            .iter()
            .filter_map(|name| unfinished_upgrade(facts, name)),
    );
    findings.extend(paused_retention(facts));
    findings.extend(unenforced_acls(facts));
    findings.extend(gateways_without_rack(facts));
    findings.extend(racks_without_gateway(facts));
    findings.extend(uneven_leaders(facts));
    processes::add(facts, findings);
}

fn has_recent_start(facts: &Facts) -> bool {
    facts
        .statuses()
        .any(|(_, status)| status.uptime_ms < CATCH_UP_MS_MAX)
}

fn lacks_node(facts: &Facts) -> bool {
    facts.brokers.values().any(|broker| !broker.is_up)
        || facts
            .nodes
            .nodes
            .iter()
            .any(|node| node.state() != State::Running)
        || matches!(&facts.quorum, QuorumFacts::Active { silent, .. } if !silent.is_empty())
}

/// Missing voters and observers have their own findings.
fn voter_count(facts: &Facts) -> Option<Finding> {
    let QuorumFacts::Active { voters, silent } = &facts.quorum else {
        return None;
    };
    let cause = match *voters {
        _ if !silent.is_empty() || !facts.observers.is_empty() => return None,
        1 if facts.brokers.len() > 1 => {
            "The cluster cannot make changes while its only voter is down".to_owned()
        }
        2.. if voters.is_multiple_of(2) => {
            format!("{voters} voters tolerate no more failures than {}", voters - 1)
        }
        _ => return None,
    };
    let advice = "Use an odd number of controllers. Three tolerate one failure. Start another one, and run `strom quorum add ID`.";
    Some(
        Finding::new(Warning, VoterCount, Subject::Controllers, cause)
            .advice(advice)
            .command("strom quorum status"),
    )
}

fn mixed_versions(facts: &Facts) -> Option<Finding> {
    let mut by_offer: BTreeMap<_, Vec<i32>> = BTreeMap::new();
    for (id, broker) in &facts.inventory.brokers {
        let levels = RAISED_BY_UPGRADES.map(|name| broker.features.get(name).map(|one| one.supported_max));
        by_offer.entry((&broker.apis, levels)).or_default().push(*id);
    }
    let mut by_release: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for process in &facts.admin_ports {
        if let Some(version) = &process.version {
            by_release.entry(version).or_default().push(&process.address);
        }
    }
    let (name, evidence) = if by_release.len() > 1 {
        let sides = by_release
            .iter()
            .map(|(version, nodes)| format!("{version} at {}", listed(nodes)));
        ("nodes", format!("They run {}.", Vec::from_iter(sides).join("; ")))
    } else if by_offer.len() > 1 {
        let sides = Vec::from_iter(by_offer.values().map(listed)).join(" | ");
        (
            "brokers",
            format!("The APIs or feature levels differ between the addresses of these brokers: {sides}."),
        )
    } else {
        return None;
    };
    let severity = if has_recent_start(facts) { Notice } else { Warning };
    let cause = "The nodes run different versions";
    let advice =
        "Upgrade all nodes to the same version. Different versions are only meant for a rolling upgrade.";
    let finding = Finding::new(severity, MixedVersions, Subject::Cluster, cause);
    Some(finding.names([name.to_owned()]).evidence(evidence).advice(advice))
}

fn unfinished_upgrade(facts: &Facts, name: &str) -> Option<Finding> {
    let features = || {
        facts
            .inventory
            .brokers
            .values()
            .filter_map(|broker| broker.features.get(name))
    };
    let supported = features().map(|feature| feature.supported_max).min()?;
    let finalized = features().filter_map(|feature| feature.finalized).max()?;
    (finalized < supported).then(|| {
        let cause = format!("The last upgrade has not raised {name}");
        let is_rolling = has_recent_start(facts) || lacks_node(facts);
        let severity = if is_rolling { Notice } else { Warning };
        let finding = Finding::new(severity, UnfinishedUpgrade, Subject::Cluster, cause)
            .names([name.to_owned()])
            .evidence(format!(
                "The finalized level is {finalized}, and all nodes that replied support {supported}."
            ));
        match is_rolling {
            true => finding.advice(
                "A node is down or has just started. Finish the rolling upgrade, and check that the new version works. A \
                 downgrade is possible until the level is raised.",
            ),
            false => finding
                .advice("Raise it when all nodes are upgraded. It can be lowered again until a new feature is used.")
                .command("strom features upgrade"),
        }
    })
}

/// From feature level 10 on, safe mode pauses retention instead.
fn paused_retention(facts: &Facts) -> Option<Finding> {
    let restored = facts.nodes.restored_cluster.as_ref();
    let is_intended = facts.waits_for_backup || restored.is_some_and(|restored| restored.began_safe_mode);
    let brokers = facts
        .inventory
        .brokers
        .iter()
        .filter(|(_, broker)| broker.has_restore_source);
    let brokers = Vec::from_iter(brokers.map(|(id, _)| format!("broker {id}")));
    (!is_intended && !brokers.is_empty()).then(|| {
        Finding::new(Warning, PausedRetention, Subject::Cluster, "No data expires while strom.restore.from is set")
            .evidence(format!("It is set on {}, so the disks fill.", listed(&brokers)))
            .advice("Check the restored data and its retention. Then remove the setting and restart the brokers. Old records expire at once.")
            .names(brokers)
    })
}

fn unenforced_acls(facts: &Facts) -> Option<Finding> {
    let acls = &facts.inventory.unenforced_acls;
    let mut finding = Finding::new(
        Warning,
        UnenforcedAcl,
        Subject::Cluster,
        "Stored ACLs are not enforced",
    )
    .names(acls.iter().map(|(name, _)| name.clone()))
    .symptom(format!(
        "{} may allow or deny nobody.",
        quantity(acls.len(), "ACL")
    ))
    .advice("Finish the upgrade if an ACL needs it. Otherwise, add a corrected ACL, and remove the old one.")
    .command("strom acl list");
    let reasons = acls
        .iter()
        .take(ACLS_MAX)
        .map(|(name, reason)| sentence(&format!("{name}: {reason}")));
    finding.evidence.extend(reasons);
    (!acls.is_empty()).then_some(finding)
}

fn gateways_without_rack(facts: &Facts) -> Option<Finding> {
    let without = reports(facts).filter(|(_, status)| status.reads_from_own_rack && status.rack.is_empty());
    let names = Vec::from_iter(without.map(|(_, status)| gateway_name(facts, status)));
    (!names.is_empty() && !facts.racks.is_empty()).then(|| {
        let cause = "strom.fetch.from.own.rack has no effect on gateways without a rack";
        Finding::new(Warning, RackWithoutGateway, Subject::Cluster, cause)
            .evidence(format!("This concerns {}.", listed(&names)))
            .advice("Set broker.rack on them. On Kubernetes, check that their pods have the zone label.")
            .names(names)
    })
}

/// Gateways that are restarting count, too.
fn racks_without_gateway(facts: &Facts) -> Option<Finding> {
    // Those in the processes of brokers are behind the bootstrap address only if there are no others.
    let has_free_standing = reports(facts).any(|(_, status)| !status.has_direct_address);
    let bootstrap = reports(facts).filter(|(_, status)| status.has_direct_address != has_free_standing);
    let served = BTreeSet::from_iter(bootstrap.map(|(_, status)| &status.rack));
    // Older gateways do not report their racks.
    let is_known = facts.nodes.observed_ms >= STARTED_MS_MAX
        && reports(facts).all(|(_, status)| !status.listeners.is_empty());
    let matters = reports(facts).any(|(_, status)| status.reads_from_own_rack);
    let racks = facts
        .racks
        .iter()
        .filter(|(id, rack)| facts.is_up(**id) && !served.contains(rack));
    let racks = BTreeSet::from_iter(racks.map(|(_, rack)| format!("rack {rack}")));
    (is_known && matters && !racks.is_empty()).then(|| {
        Finding::new(Warning, RackWithoutGateway, Subject::Cluster, "Racks have brokers, but no gateway")
            .evidence(format!("Despite strom.fetch.from.own.rack, clients in {} read from other racks.", listed(&racks)))
            .advice("Start a gateway with this broker.rack. On Kubernetes, raise gateway.replicaCount, or check where the gateways run.")
            .names(racks)
    })
}

/// The average number of partitions that a running broker leads, and the brokers with far more.
fn busy_brokers(facts: &Facts, leader: fn(&Placement) -> Option<i32>) -> (usize, BTreeMap<i32, usize>) {
    let up = facts.brokers.keys().filter(|id| facts.is_up(**id));
    let mut counts = BTreeMap::from_iter(up.map(|id| (*id, 0)));
    for id in facts
        .placement
        .values()
        .flat_map(BTreeMap::values)
        .filter_map(leader)
    {
        counts.entry(id).and_modify(|count| *count += 1);
    }
    let average = counts.values().sum::<usize>() / counts.len().max(1);
    counts.retain(|_, count| *count > (average * UNEVEN_TIMES).max(average + UNEVEN_MORE));
    (average, counts)
}

/// After a restart, the controllers restore the preferred leaders by themselves.
fn uneven_leaders(facts: &Facts) -> Option<Finding> {
    let (average, busy) = busy_brokers(facts, |partition| partition.leader);
    let (&id, count) = busy
        .iter()
        .max_by_key(|(_, count)| **count)
        .filter(|_| facts.moves.is_empty())?;
    let (_, preferred) = busy_brokers(facts, |partition| partition.replicas.first().copied());
    let (severity, advice, command) = match preferred.contains_key(&id) {
        true => (
            Warning,
            "Spread the replicas and the preferred leaders.",
            "strom cluster rebalance",
        ),
        false if has_recent_start(facts) => return None,
        false => (
            Notice,
            "Restore the preferred leaders, and check auto.leader.rebalance.enable.",
            "strom topic elect-leader",
        ),
    };
    let cause = format!("Broker {id} leads far more partitions than others");
    let finding = Finding::new(severity, UnevenLeaders, Subject::Cluster, cause)
        .names(busy.keys().map(|id| format!("broker {id}")))
        .evidence(format!(
            "It leads {}, where the average is {average}.",
            quantity(*count, "partition")
        ));
    Some(finding.advice(advice).command(command))
}
