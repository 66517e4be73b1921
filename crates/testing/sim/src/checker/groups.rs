//! Committed offsets never decrease, and a request never returns a lower offset than was known before it.

use std::collections::BTreeMap;

use strom_types::Offset;

use super::{Anomaly, AnomalyKind, report};
use crate::history::{Event, Operation};

type Highest<'a> = BTreeMap<(&'a str, i32), Offset>;

/// Raises a value and returns the old one.
fn raise<'a>(highest: &mut Highest<'a>, place: (&'a str, i32), offset: Offset) -> Offset {
    let highest = highest.entry(place).or_insert(offset);
    let before = *highest;
    *highest = before.max(offset);
    before
}

pub(super) fn check_commits(events: &[Event], found: &mut Vec<Anomaly>) {
    let mut acknowledged: Highest<'_> = BTreeMap::new();
    let mut known: Highest<'_> = BTreeMap::new();
    let mut at_asking: BTreeMap<u64, Highest<'_>> = BTreeMap::new();
    let mut in_transactions: BTreeMap<u64, Highest<'_>> = BTreeMap::new();
    for event in events {
        match &event.operation {
            Operation::Committed {
                group,
                partition,
                offset,
            } => {
                raise(&mut known, (group, *partition), *offset);
                let highest = raise(&mut acknowledged, (group, *partition), *offset);
                if highest > *offset {
                    let what = format!("{group}/{partition}: {offset} after {highest}");
                    report(found, AnomalyKind::NonmonotonicCommit, what);
                }
            }
            Operation::CommitInTransaction {
                transaction,
                group,
                partition,
                offset,
            } => {
                let commits = in_transactions.entry(*transaction).or_default();
                commits.insert((group, *partition), *offset);
            }
            // The producer may learn the outcome after later commits were acknowledged.
            Operation::Ended {
                transaction,
                committed: Some(true),
            } => {
                for (place, offset) in in_transactions.remove(transaction).into_iter().flatten() {
                    raise(&mut known, place, offset);
                }
            }
            Operation::AskCommitted { asked } => drop(at_asking.insert(*asked, known.clone())),
            Operation::FoundCommitted {
                asked,
                group,
                partition,
                offset,
            } => {
                let place = (group.as_str(), *partition);
                raise(&mut known, place, *offset);
                let then = at_asking.get(asked).and_then(|then| then.get(&place));
                if let Some(then) = then
                    && offset < then
                {
                    let what = format!(
                        "{group}/{partition}: returned {offset}, but {then} was known before the request"
                    );
                    report(found, AnomalyKind::StaleCommit, what);
                }
            }
            _ => {}
        }
    }
}
