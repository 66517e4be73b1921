//! Problems of the object store, backups, certificates and the balancer.

use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::CertificateExpiry;
use strom_proto::v1::node_description::State;
use strom_proto::v1::node_problem::Kind;
use strom_types::quantity;

use super::add_effect;
use super::processes::node_name;
use crate::facts::{BalancerObstacle, Facts};
use crate::finding::FindingKind::{
    Balancer, ExpiringCertificate, IncompleteBackup, NoRestorePoints, ObjectStore, StalledMove,
    WaitingForBackup,
};
use crate::finding::Severity::{Failure, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, listed, sentence};

/// As in the alert StromCertificateExpires.
pub const CERTIFICATE_MS_MIN: i64 = 21 * 86_400_000;
/// A restart of a broker prevents restore points for a shorter time. The alert StromRestorePointOld has the same limit.
/// The alert adds one interval. Without a known obstacle, the finding adds it too, unless the doctor already fails.
const RESTORE_POINT_MS_MAX: u64 = 120_000;
/// Restore points may be late by this many intervals before they fail the doctor.
const INTERVALS_MAX: u64 = 10;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(object_store(facts));
    if let Some(finding) = restore_points(facts).or_else(|| postponed_partitions(facts)) {
        add_effect(findings, finding, |cause| {
            cause.kind == ObjectStore || cause.severity == Failure && cause.is_about_brokers()
        });
    }
    findings.extend(facts.waits_for_backup.then(|| {
        Finding::new(
            Failure,
            WaitingForBackup,
            Subject::Cluster,
            "The cluster is waiting for the topics of a backup",
        )
        .evidence("strom.restore.from is set, and the cluster has no topics yet.")
        .advice("/status on the admin ports of the brokers names any problem.")
    }));
    findings.extend(certificates(facts));
    for obstacle in &facts.balancer {
        if let Some(finding) = balancer(obstacle) {
            add_effect(findings, finding, |cause| {
                cause.kind != Balancer
                    && cause.covers(None)
                    && obstacle.broker.is_some_and(|id| cause.is_about_broker(id))
                    || cause.kind == StalledMove && obstacle.reason == "stalled"
            });
        }
    }
}

fn object_store(facts: &Facts) -> Option<Finding> {
    let running = facts
        .statuses()
        .filter(|(node, _)| node.state() == State::Running);
    let errors = BTreeMap::from_iter(running.filter_map(|(_, status)| {
        let problem = status
            .problems
            .iter()
            .find(|problem| problem.kind() == Kind::ObjectStore)?;
        Some((status.broker_id?, &problem.detail))
    }));
    let finding = Finding::new(
        Warning,
        ObjectStore,
        Subject::Cluster,
        "Requests to the object store fail",
    )
    .evidence(sentence(errors.values().next()?))
    .evidence(format!(
        "This is reported by {}: {}.",
        quantity(errors.len(), "broker"),
        listed(errors.keys())
    ))
    .symptom(
        "Backups and uploads of tiered topics stop. Their records stay on the disks until it works again.",
    )
    .advice("Check the store, the credentials of the brokers, and their permissions for the bucket.")
    .since(facts.problem_age_ms(None, |problem| problem.kind() == Kind::ObjectStore));
    Some(finding.command("strom cluster doctor"))
}

fn restore_points(facts: &Facts) -> Option<Finding> {
    // Before feature level 9, only the admin port of the active controller has the age, and it lacks the obstacle.
    let brokers = facts.inventory.brokers.values();
    let interval_ms = brokers.map(|broker| broker.backup_interval_ms).max().unwrap_or(0);
    let failing_ms = RESTORE_POINT_MS_MAX.max(interval_ms.saturating_mul(INTERVALS_MAX));
    let (address, overdue_ms) = facts
        .admin_ports
        .iter()
        .filter_map(|process| Some((process.address.clone(), process.restore_point_age_ms?)))
        .filter(|(_, ms)| *ms > failing_ms || ms.saturating_sub(interval_ms) >= RESTORE_POINT_MS_MAX)
        .max_by_key(|(_, ms)| *ms)
        .unzip();
    let obstacle = facts.nodes.restore_point_obstacle.as_deref();
    let obstacle = obstacle.or(overdue_ms.map(|_| "the status of the nodes names the obstacle"))?;
    let age_ms = overdue_ms.or(facts.nodes.restore_point_age_ms);
    let newest = age_ms.map_or_else(
        || "There is no restore point.".to_owned(),
        |ms| format!("Changes of the last {} cannot be restored.", duration(ms)),
    );
    let mut finding = Finding::new(
        Warning,
        NoRestorePoints,
        Subject::Cluster,
        "The backup gets no new restore points",
    )
    .evidence(sentence(obstacle))
    .symptom(newest)
    .names(address)
    .advice("Remove this obstacle. The controller keeps trying.");
    // Scripts check a backup with `cluster doctor --admin`.
    finding.fails_doctor = overdue_ms.is_some_and(|ms| ms > failing_ms);
    let lasted_ms = age_ms.unwrap_or(facts.nodes.observed_ms);
    (lasted_ms >= RESTORE_POINT_MS_MAX).then(|| finding.since(lasted_ms))
}

fn postponed_partitions(facts: &Facts) -> Option<Finding> {
    let postponed = facts.nodes.postponed_partitions.as_ref()?;
    let cause = format!(
        "The backup lacks the newest records of {}",
        quantity(postponed.count, "partition")
    );
    let finding = Finding::new(Warning, IncompleteBackup, Subject::Cluster, cause)
        .evidence(format!("The leader of {} has not uploaded them yet.", postponed.example))
        .symptom("A restore refuses such partitions, and the deletion of their topics waits.")
        .advice("This ends by itself after a restore or an outage of the object store. Otherwise, read the leader's log.");
    Some(finding)
}

/// With the names of their nodes. Admin ports add those that no node reports, such as the certificates of controllers.
fn known_certificates(facts: &Facts) -> Vec<(&CertificateExpiry, String)> {
    let mut known = Vec::new();
    for (_, status) in facts
        .statuses()
        .filter(|(node, _)| node.state() == State::Running)
    {
        known.extend(
            status
                .certificates
                .iter()
                .map(|certificate| (certificate, node_name(facts, status))),
        );
    }
    let reported = BTreeSet::from_iter(known.iter().map(|&(one, _)| (&one.name, one.expires_ms)));
    for process in &facts.admin_ports {
        let others = process
            .certificates
            .iter()
            .filter(|one| !reported.contains(&(&one.name, one.expires_ms)));
        known.extend(others.map(|certificate| (certificate, process.address.clone())));
    }
    known
}

fn certificates(facts: &Facts) -> impl Iterator<Item = Finding> {
    let mut expiring: BTreeMap<&str, (i64, BTreeSet<String>)> = BTreeMap::new();
    for (certificate, node) in known_certificates(facts) {
        let left_ms = certificate.expires_ms.saturating_sub(facts.now_ms);
        if left_ms < CERTIFICATE_MS_MIN {
            let (soonest, nodes) = expiring
                .entry(&certificate.name)
                .or_insert((left_ms, BTreeSet::new()));
            *soonest = left_ms.min(*soonest);
            nodes.insert(node);
        }
    }
    expiring.into_iter().map(|(name, (left_ms, nodes))| {
        let (whose, peers) = match name {
            "grpc" => ("for connections between nodes".to_owned(), "nodes"),
            listener => (format!("of the listener {listener}"), "clients"),
        };
        let is_expiring = |one: &CertificateExpiry| {
            one.name == name && one.expires_ms.saturating_sub(facts.now_ms) < CERTIFICATE_MS_MIN
        };
        let processes = facts
            .admin_ports
            .iter()
            .filter(|process| process.certificates.iter().any(is_expiring));
        let time = duration(left_ms.unsigned_abs());
        let (severity, state, when) = match left_ms {
            ..=0 => (Failure, "has expired", format!("It expired {time} ago")),
            _ => (Warning, "expires soon", format!("It expires in {time}")),
        };
        Finding::new(
            severity,
            ExpiringCertificate,
            Subject::Cluster,
            format!("The certificate {whose} {state}"),
        )
        .evidence(format!("{when} on {}.", listed(nodes)))
        .names(processes.map(|process| process.address.clone()))
        .symptom(format!(
            "With an expired certificate, {peers} cannot open new connections."
        ))
        .advice("Renew the certificate. Nodes load the new file without a restart.")
        .since((left_ms <= 0).then_some(left_ms.unsigned_abs()))
        .command("strom cluster doctor")
    })
}

/// `None` for the obstacles that end by themselves.
fn balancer(obstacle: &BalancerObstacle) -> Option<Finding> {
    let advice = match obstacle.reason.as_str() {
        "feature_level" => "Raise the feature level with `strom features upgrade`.",
        "no_leader" => "Start a broker that had the records.",
        "no_broker" => "Start the lost broker, or add one.",
        "no_room" => "Enlarge the volumes, or add a broker.",
        "disk_full" => "Enlarge the volumes, add a broker, or lower the retention.",
        "no_report" | "unstable_broker" => "Look for the cause in the broker's log.",
        "wrong_report" => "Check the file system of its log directories.",
        "stray_logs" => "Check the topics. Then end safe mode, or raise the feature level to 10.",
        "stalled" => "Check the brokers that get the replicas, and the throttle.",
        _ => return None,
    };
    let subject = obstacle
        .broker
        .map_or(Subject::Cluster, |id| Subject::Broker { id });
    let mut finding = Finding::new(
        Warning,
        Balancer,
        subject,
        format!("The balancer waits: {}", obstacle.message),
    );
    // The failures are over, or else the broker has a finding of its own.
    finding.is_event = obstacle.reason == "unstable_broker";
    Some(finding.advice(advice).command("strom cluster health"))
}
