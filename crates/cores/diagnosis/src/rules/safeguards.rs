//! Safe mode, and clocks that the cluster does not trust.

use strom_proto::v1::node_description::State;
use strom_proto::v1::node_problem::Kind;
use strom_proto::v1::safe_mode::Cause;
use strom_proto::v1::{self, ClockJump};
use strom_types::USUAL_STOP_MS_MAX;
use strom_types::datetime::rfc3339;

use crate::facts::Facts;
use crate::finding::FindingKind::{LostMetadata, SafeMode, WrongClock};
use crate::finding::Severity::{Failure, Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, sentence};

const PAUSED: &str = "Retention, compaction and the balancer are paused, so disks can fill up.";

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    findings.extend(facts.nodes.safe_mode.map(|mode| safe_mode(facts, mode)));
    findings.extend(facts.nodes.clock_jump.and_then(|jump| clock_jump(facts, jump)));
    let running = facts
        .statuses()
        .filter(|(node, _)| node.state() == State::Running);
    findings.extend(running.filter_map(|(_, status)| {
        let mut problems = status.problems.iter();
        let problem = problems.find(|problem| problem.kind() == Kind::WrongClock)?;
        let id = status.broker_id?;
        let cause = format!("Most nodes do not confirm the clock of broker {id}");
        let age = facts.problem_age_ms(Some(id), |problem| problem.kind() == Kind::WrongClock);
        let finding = Finding::new(Warning, WrongClock, Subject::Broker { id }, cause).since(age);
        let advice = "Synchronize the clocks of all machines, and start or unregister brokers that are down. No data \
                      expires early meanwhile.";
        Some(finding.evidence(sentence(&problem.detail)).advice(advice))
    }));
}

/// Names the restore point.
fn restored_from(facts: &Facts) -> String {
    let restored = facts.nodes.restored_cluster.as_ref();
    match restored.and_then(|restored| restored.origin.as_ref()) {
        Some(origin) => format!(
            "The cluster was restored from the restore point of {} in the backup of cluster {}.",
            rfc3339(origin.time_ms),
            origin.cluster_id
        ),
        None => "The cluster was restored from a backup.".to_owned(),
    }
}

fn safe_mode(facts: &Facts, safe_mode: v1::SafeMode) -> Finding {
    let began = match safe_mode.cause() {
        Cause::LostMetadata => return lost_metadata(safe_mode),
        Cause::NewerManifest => return newer_manifest(),
        Cause::NewerBackup => return newer_backup(),
        Cause::Operator => "An operator has switched it on.",
        Cause::Recovery => {
            "The controllers were recovered, and may have lost changes of topics and their configs."
        }
        Cause::Restore => &restored_from(facts),
    };
    Finding::new(Warning, SafeMode, Subject::Cluster, "The cluster is in safe mode")
        .evidence(began)
        .symptom(PAUSED)
        .advice("Check the topics and their retention. Then end safe mode, which first shows what expires.")
        .command("strom cluster safe-mode off")
}

fn newer_backup() -> Finding {
    let cause = "The backup is newer than the cluster's disks";
    Finding::new(Warning, SafeMode, Subject::Cluster, cause)
        .evidence("The disks come from snapshots, or another cluster has used this id.")
        .symptom("The cluster is in safe mode, and takes no restore points. Ending safe mode does not resume them.")
        .symptom(PAUSED)
        .advice(
            "Bring back the newest disks, or restore a new cluster from the backup. To keep this cluster without the newer \
             records, change the prefix in strom.object.store.url, restart the nodes, and end safe mode. That is not \
             possible with tiered topics.",
        )
}

fn newer_manifest() -> Finding {
    let cause = "The object store is newer than the cluster's disks";
    Finding::new(Failure, SafeMode, Subject::Cluster, cause)
        .evidence("The manifest of a partition was written after changes that the metadata lacks.")
        .symptom("Such partitions serve only the records on their disks, and upload nothing. The cluster is in safe mode.")
        .advice(
            "All disks come from snapshots. Bring back the newest ones. If they are lost, recover the cluster.",
        )
        .command("strom cluster recover")
}

fn lost_metadata(v1::SafeMode { broker_id, index, .. }: v1::SafeMode) -> Finding {
    let cause = "The controllers lack metadata that brokers have seen";
    Finding::new(Failure, LostMetadata, Subject::Controllers, cause)
        .evidence(format!("Broker {broker_id} has seen entry {index} of another history."))
        .symptom("Such brokers keep all their logs and serve nothing. The cluster is in safe mode.")
        .advice(
            "The disks of the controllers are empty or old copies. Bring back the newest ones. If they are lost, recover \
             the cluster.",
        )
        .command("strom cluster recover")
}

/// A single node that was off for some days is not reported.
fn clock_jump(facts: &Facts, jump: ClockJump) -> Option<Finding> {
    let severity = match jump.length_ms {
        ..=USUAL_STOP_MS_MAX if facts.brokers.len() <= 1 => return None,
        ..=USUAL_STOP_MS_MAX => Notice,
        _ => Warning,
    };
    let cause = "The clocks have jumped ahead, or the cluster was stopped";
    let finding = Finding::new(severity, WrongClock, Subject::Cluster, cause).evidence(format!(
        "The time has advanced by {} at once.",
        duration(jump.length_ms.unsigned_abs())
    ));
    Some(match jump.left_ms {
        0 => finding
            .symptom("Older data has aged by that time, and may have expired.")
            .advice("If the clocks are wrong, correct them, and look for expired records in the trash.")
            .event(true),
        left_ms => finding
            .symptom(format!(
                "Older data ages by that time in {}, and may then expire.",
                duration(left_ms)
            ))
            .advice(
                "If the clocks are wrong, correct them before then. Otherwise, nothing needs to be done.",
            ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::BrokerFacts;

    #[test]
    fn a_single_node_may_be_off_for_a_weekend() {
        let severity = |brokers: i32, days: i64| {
            let facts = Facts {
                brokers: (0..brokers).map(|id| (id, BrokerFacts::default())).collect(),
                ..Facts::default()
            };
            let jump = ClockJump {
                length_ms: days * 86_400_000,
                ..ClockJump::default()
            };
            clock_jump(&facts, jump).map(|finding| finding.severity)
        };
        assert_eq!(
            [severity(1, 3), severity(3, 3), severity(1, 365)],
            [None, Some(Notice), Some(Warning)]
        );
    }

    #[test]
    fn a_jump_that_holds_nothing_back_is_an_event() {
        let is_event = |left_ms| {
            let jump = ClockJump {
                length_ms: 365 * 86_400_000,
                left_ms,
                ..ClockJump::default()
            };
            clock_jump(&Facts::default(), jump).unwrap().is_event
        };
        assert_eq!([0, 60_000].map(is_event), [true, false]);
    }
}
