//! Transactions are atomic, their producers get the right outcome, and each record is processed exactly once.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::{Offset, TopicIdPartition};

use super::{Anomaly, AnomalyKind, FinalState, report};
use crate::history::{Event, Operation};

pub(super) fn check(events: &[Event], last: &FinalState, found: &mut Vec<Anomaly>) {
    let values = last.logs.values().flat_map(|(_, values)| values);
    let hidden = |id: &u64| last.markers.contains(id) || last.aborted.contains(id);
    let committed: BTreeSet<u64> = values.filter(|id| !hidden(id)).copied().collect();
    check_outcomes(events, &committed, found);
    check_reads(events, last, found);
    check_processing(events, last, &committed, found);
}

/// All values of a transaction are committed in the final logs, or none.
fn check_outcomes(events: &[Event], committed: &BTreeSet<u64>, found: &mut Vec<Anomaly>) {
    let mut sent: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for event in events {
        match &event.operation {
            Operation::Send {
                id,
                transaction: Some(transaction),
                ..
            } => sent.entry(*transaction).or_default().push(*id),
            Operation::Ended {
                transaction,
                committed: Some(outcome),
            } => {
                let ids = sent.get(transaction).into_iter().flatten();
                if let Some(id) = ids.clone().find(|id| committed.contains(id) != *outcome) {
                    let outcome = if *outcome { "committed" } else { "aborted" };
                    let what =
                        format!("transaction {transaction} was reported as {outcome}, but {id} is not");
                    report(found, AnomalyKind::FalseOutcome, what);
                }
            }
            _ => {}
        }
    }
    for (transaction, ids) in sent {
        let count = ids.iter().filter(|id| committed.contains(id)).count();
        if count > 0 && count < ids.len() {
            let what = format!("{count} of {} records of transaction {transaction}", ids.len());
            report(found, AnomalyKind::TornTransaction, what);
        }
    }
}

/// Consumers return all committed records. Those with read_committed return no others.
fn check_reads(events: &[Event], last: &FinalState, found: &mut Vec<Anomaly>) {
    let mut read_committed = BTreeSet::new();
    for event in events {
        match &event.operation {
            Operation::ReadCommitted => drop(read_committed.insert(event.client)),
            Operation::Poll { key, id, .. }
                if read_committed.contains(&event.client) && last.aborted.contains(id) =>
            {
                let what = format!("{key}: client {} read the aborted {id}", event.client);
                report(found, AnomalyKind::AbortedRead, what);
            }
            Operation::Pass { key, id, .. } if !last.markers.contains(id) && !last.aborted.contains(id) => {
                let what = format!("{key}: client {} skipped the committed {id}", event.client);
                report(found, AnomalyKind::HiddenRecord, what);
            }
            _ => {}
        }
    }
}

/// If clients processed a partition, each of its records has exactly one committed result.
fn check_processing(
    events: &[Event],
    last: &FinalState,
    committed: &BTreeSet<u64>,
    found: &mut Vec<Anomaly>,
) {
    let mut made: BTreeMap<TopicIdPartition, BTreeMap<Offset, usize>> = BTreeMap::new();
    for event in events {
        if let Operation::Made { id, from, offset } = &event.operation {
            let times = made.entry(*from).or_default().entry(*offset).or_default();
            *times += usize::from(committed.contains(id));
        }
    }
    for (key, made) in made {
        let Some((start, values)) = last.logs.get(&key) else {
            continue;
        };
        for (offset, _) in (*start..).zip(values) {
            let times = made.get(&offset).copied().unwrap_or(0);
            if times != 1 {
                let what = format!("{key}: the record at {offset} was processed {times} times");
                report(found, AnomalyKind::NotExactlyOnce, what);
            }
        }
    }
}
