//! Mirrors that cannot copy, are behind, or whose clients use both clusters.

use strom_types::quantity;

use super::add_effect;
use crate::facts::{Facts, MirrorFacts};
use crate::finding::FindingKind::{Mirror, NoQuorum};
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::text::{duration, last_argument, listed, sentence};

/// As in the alert StromMirrorBehind.
const BEHIND_MS: u64 = 300_000;
const PROBLEMS_SHOWN: usize = 5;

pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    for mirror in &facts.mirrors {
        let mut copying = [source(mirror), failed(mirror), behind(mirror)]
            .into_iter()
            .flatten();
        if let Some(mut first) = copying.next() {
            copying.for_each(|effect| first.explain(effect));
            let age_ms = Some(mirror.lag_ms).filter(|ms| *ms > 0);
            add_effect(findings, first.since(age_ms), |cause| cause.kind == NoQuorum);
        }
        findings.extend(
            [
                diverged(mirror),
                late(mirror),
                on_both_sides(mirror),
                incomplete(mirror),
                missed(mirror),
            ]
            .into_iter()
            .flatten(),
        );
    }
}

fn finding(MirrorFacts { name, .. }: &MirrorFacts, problem: &str) -> Finding {
    Finding::new(
        Warning,
        Mirror,
        Subject::Mirror { name: name.clone() },
        format!("Mirror {name} {problem}"),
    )
    .command(format!(
        "strom mirror describe --partitions {}",
        last_argument(name)
    ))
}

/// The groups whose new members a mirror does not admit yet. That is intended, so it is only a notice by itself.
pub(super) fn waiting_groups(mirror: &MirrorFacts) -> impl Iterator<Item = Finding> {
    mirror.waiting_groups.iter().map(|(group, awaited)| {
        let mut finding = finding(mirror, &format!("keeps new members of the group {group} waiting"))
            .evidence(format!("The group waits for {awaited}."))
            .advice(
                "The members join by themselves when this wait ends. If the group is to move, it must have no members in the \
                 source cluster, and the mirror must have copied its offsets and records. In a standby, its topics must also be \
                 promoted or failed over. A failover gives up the records that are not copied yet.",
            );
        (finding.severity, finding.subject) = (Notice, Subject::Group { name: group.clone() });
        finding
    })
}

fn source(mirror: &MirrorFacts) -> Option<Finding> {
    let (_, message) = mirror.problems.iter().find(|(subject, _)| subject.is_empty())?;
    let finding = finding(mirror, "cannot use its source cluster")
        .evidence(sentence(message))
        .symptom("New records, topics and offsets of the source may not arrive.")
        .advice("Check that the source cluster runs, and check the mirror's address and login.");
    Some(finding)
}

fn failed(mirror: &MirrorFacts) -> Option<Finding> {
    (!mirror.failed_topics.is_empty()).then(|| {
        finding(mirror, "can no longer copy some topics")
            .symptom(format!(
                "These topics have failed: {}.",
                listed(&mirror.failed_topics)
            ))
            .advice("This cluster may have the only copy of some records. strom mirror failover keeps them, and makes a topic an ordinary one. strom mirror recopy copies a topic again, if the source cluster has all its records.")
    })
}

fn behind(mirror: &MirrorFacts) -> Option<Finding> {
    (mirror.lag_ms > BEHIND_MS).then(|| {
        finding(mirror, "is behind")
            .evidence(format!("The copy is {} behind.", duration(mirror.lag_ms)))
            .advice("This is normal during the first copy. If the lag does not fall, check the source cluster, the network and mirror.replication.throttled.rate.")
    })
}

fn diverged(mirror: &MirrorFacts) -> Option<Finding> {
    (!mirror.diverged_topics.is_empty()).then(|| {
        finding(mirror, "can no longer revert some topics")
            .symptom(format!(
                "The source cluster does not get the new records of {}.",
                listed(&mirror.diverged_topics)
            ))
            .advice("The command shows the cause for each partition. If clients still use the source cluster, move them. Then strom mirror append-late appends the records that only the source cluster has.")
    })
}

fn late(mirror: &MirrorFacts) -> Option<Finding> {
    (mirror.late_records > 0).then(|| {
        finding(mirror, "has promoted topics that are still written at the source")
            .evidence(format!(
                "The source cluster got {} after the promotion.",
                quantity(mirror.late_records, "record")
            ))
            .symptom("The mirror does not copy them.")
            .advice("Find the producers that still write there, and stop them. Then strom mirror append-late appends the records that are still missing here. This finding stays until you delete the mirror.")
    })
}

fn on_both_sides(mirror: &MirrorFacts) -> Option<Finding> {
    let groups = &mirror.groups_on_both_sides;
    let mut finding = finding(mirror, "has groups with members in both clusters")
        .symptom(format!("Records may be processed twice by {}.", listed(groups)))
        .advice("Stop the members in one of the clusters.");
    finding.groups.extend(groups.iter().cloned());
    (!groups.is_empty()).then_some(finding)
}

fn incomplete(mirror: &MirrorFacts) -> Option<Finding> {
    let mut finding = finding(mirror, "cannot copy some topics or groups")
        .advice("Remove these obstacles. The mirror keeps trying.");
    let named = mirror.problems.iter().filter(|(subject, _)| !subject.is_empty());
    finding.evidence.extend(
        named
            .take(PROBLEMS_SHOWN)
            .map(|(subject, message)| format!("{subject}: {message}.")),
    );
    (!finding.evidence.is_empty()).then_some(finding)
}

fn missed(mirror: &MirrorFacts) -> Option<Finding> {
    (mirror.missed_records > 0).then(|| {
        finding(mirror, "has missed records")
            .evidence(format!(
                "The source cluster deleted {} before the mirror read them.",
                quantity(mirror.missed_records, "record")
            ))
            .advice("Increase the retention there until the copy has caught up.")
            .event(true)
    })
}
