//! Open transactions, and the groups that wait for them.

use strom_proto::v1::PartitionProgress;
use strom_types::{TopicPartition, quantity};

use crate::facts::{Facts, GroupFacts, OpenTransaction};
use crate::finding::FindingKind::OpenTransaction as Open;
use crate::finding::Severity::{Notice, Warning};
use crate::finding::{Finding, Subject};
use crate::pace::{STALL_MS_MIN, key_of, waited_ms, waits_at_stable_offset};
use crate::text::{duration, last_argument, listed};

/// A transaction that blocks no known group is only a notice, because some frameworks keep theirs open for minutes.
pub(super) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    for transaction in &facts.transactions {
        let OpenTransaction { id, partitions, .. } = transaction;
        let age_ms = age_ms(facts, transaction);
        let (age, timeout) = (duration(age_ms), duration(transaction.timeout_ms));
        let mut finding = Finding::new(
            Notice,
            Open,
            Subject::Transaction { name: id.clone() },
            format!("The transaction {id} is still open"),
        )
        .evidence(format!(
            "It has been open for {age}, and is aborted after {timeout}."
        ))
        .symptom(format!(
            "Consumers with read_committed cannot read past it in {}.",
            listed(partitions)
        ))
        .advice("Check its producer. A restart of the producer with the same transactional.id aborts it.")
        .command(format!("strom txn describe {}", last_argument(id)));
        for (group, keys) in &transaction.waiting_groups {
            finding.symptoms.push(waits(group, keys));
            finding.groups.insert(group.clone());
        }
        findings.push(finding.since(age_ms));
    }
}

/// Adds the group to the transactions that block it. Returns whether there is one.
pub(super) fn add_blocked_group(facts: &Facts, group: &GroupFacts, findings: &mut Vec<Finding>) -> bool {
    if group.progress.lacks_commits {
        return false;
    }
    let limit_ms = group.stall_limit_ms();
    let blocked = Vec::from_iter(
        group
            .partitions()
            .filter(|partition| is_at_stable_offset(facts, partition)),
    );
    let name = &group.progress.group_id;
    let keys = |partitions: &[&PartitionProgress]| Vec::from_iter(partitions.iter().map(|one| key_of(one)));
    let mut is_blocked = false;
    for transaction in &facts.transactions {
        // A tool that has just begun to watch the group knows only the age of the transaction.
        let is_old = group.usual_stall_ms().is_none() && age_ms(facts, transaction) >= limit_ms;
        let waits_long = |one: &&PartitionProgress| {
            (is_old || waited_ms(one) >= limit_ms) && transaction.partitions.contains(&key_of(one))
        };
        let own = Vec::from_iter(blocked.iter().copied().filter(waits_long));
        let subject = Subject::Transaction {
            name: transaction.id.clone(),
        };
        if let Some(finding) = findings
            .iter_mut()
            .find(|finding| finding.kind == Open && finding.subject == subject && !own.is_empty())
        {
            finding.severity = Warning;
            finding.cause = format!("The open transaction {} blocks consumers", transaction.id);
            if finding.groups.insert(name.clone()) {
                finding.symptoms.push(waits(name, &keys(&own)));
            }
            is_blocked = true;
        }
    }
    let long = Vec::from_iter(
        blocked
            .into_iter()
            .filter(|partition| waited_ms(partition) >= limit_ms),
    );
    if !is_blocked && !long.is_empty() {
        let mut finding = Finding::new(
            Warning,
            Open,
            Subject::Group { name: name.clone() },
            format!("An open transaction blocks group {name}"),
        )
        .evidence(
            "Its transactional id is unknown. It may be a hanging transaction, or hidden from this user.",
        )
        .symptom(waits(name, &keys(&long)))
        .advice("Look for a hanging transaction, as a user that may describe all transactional ids. A hidden one may still commit.")
        .command("strom txn find-hanging")
        .since(long.iter().map(|one| waited_ms(one)).max().unwrap_or(0));
        finding.groups.insert(name.clone());
        findings.push(finding);
    }
    is_blocked || !long.is_empty()
}

fn waits(group: &str, keys: &[TopicPartition]) -> String {
    format!(
        "Group {group} waits at the last stable offset of {}: {}.",
        quantity(keys.len(), "partition"),
        listed(keys)
    )
}

pub(super) fn is_at_stable_offset(facts: &Facts, partition: &PartitionProgress) -> bool {
    let Some(&stable) = facts.stable_offsets.get(&key_of(partition)) else {
        return false;
    };
    let waits_at = |position| waits_at_stable_offset(position, stable, partition.end);
    match (partition.committed, partition.expired_ms.and(partition.start)) {
        // The group has no commit, and its first records are deleted. Its wait includes them, so use the age of the log start.
        (None, Some(start)) => waits_at(start.min(stable)) && partition.start_age_ms >= Some(STALL_MS_MIN),
        (committed, _) => waits_at(committed.unwrap_or(stable)),
    }
}

fn age_ms(facts: &Facts, transaction: &OpenTransaction) -> u64 {
    u64::try_from(facts.now_ms.saturating_sub(transaction.started_ms)).unwrap_or(0)
}
