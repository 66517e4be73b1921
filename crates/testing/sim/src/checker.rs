//! Finds anomalies in a history: results that no client may ever see, whatever has failed. One pass builds an index.
//! The checks are linear.

mod groups;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use crate::history::{Event, History, Operation};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AnomalyKind {
    InconsistentOffset,
    Duplicate,
    LostWrite,
    FalseRefusal,
    Reordered,
    NonmonotonicSend,
    PollSkip,
    LostPosition,
    BrokenProducer,
    NonmonotonicLatest,
    NonmonotonicCommit,
    StaleCommit,
    UnknownValue,
    /// Only a part of a transaction is committed.
    TornTransaction,
    /// The producer of a transaction got the wrong outcome.
    FalseOutcome,
    AbortedRead,
    /// A consumer skipped a committed record.
    HiddenRecord,
    /// A record was processed twice, or not at all.
    NotExactlyOnce,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Anomaly {
    pub kind: AnomalyKind,
    pub what: String,
}

/// The final logs, as a new consumer reads them after the healing.
#[derive(Clone, Debug, Default)]
pub struct FinalState {
    /// The log start and the values of each partition.
    pub logs: BTreeMap<TopicIdPartition, (Offset, Vec<u64>)>,
    /// Values that are transaction markers.
    pub markers: BTreeSet<u64>,
    /// Values of aborted transactions.
    pub aborted: BTreeSet<u64>,
}

struct SentValue {
    key: TopicIdPartition,
    client: usize,
    ordered: bool,
    all: bool,
    /// Position in the history.
    place: usize,
}

#[derive(Default)]
struct Index {
    sent: BTreeMap<u64, SentValue>,
    acked: BTreeMap<u64, Offset>,
    refused: BTreeSet<u64>,
    /// The value at each offset, by acknowledgements, polls and the final logs.
    seen: BTreeMap<(TopicIdPartition, Offset), u64>,
    places: BTreeMap<(TopicIdPartition, u64), BTreeSet<Offset>>,
}

/// Returns all anomalies of a history.
pub fn check(history: &History, last: &FinalState) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let index = Index::of(history, last, &mut found);
    index.check_values(last, &mut found);
    index.check_order(&mut found);
    check_sends(&history.events, &index, &mut found);
    check_polls(&history.events, &mut found);
    check_latest(&history.events, &mut found);
    groups::check_commits(&history.events, &mut found);
    transactions::check(&history.events, last, &mut found);
    found
}

fn report(found: &mut Vec<Anomaly>, kind: AnomalyKind, what: String) {
    found.push(Anomaly { kind, what });
}

impl Index {
    fn of(history: &History, last: &FinalState, found: &mut Vec<Anomaly>) -> Index {
        let mut index = Index::default();
        for (place, event) in history.events.iter().enumerate() {
            match &event.operation {
                Operation::Send {
                    key,
                    id,
                    ordered,
                    all,
                    ..
                } => {
                    let sent = SentValue {
                        key: *key,
                        client: event.client,
                        ordered: *ordered,
                        all: *all,
                        place,
                    };
                    index.sent.insert(*id, sent);
                }
                Operation::Acked { key, id, offset } => {
                    index.acked.insert(*id, *offset);
                    // With acks=1 an acknowledged value may be replaced.
                    if index.sent.get(id).is_some_and(|sent| sent.all) {
                        index.see(*key, *offset, *id, found);
                    }
                }
                Operation::Refused { id, .. } => drop(index.refused.insert(*id)),
                Operation::Poll { key, offset, id } => index.see(*key, *offset, *id, found),
                Operation::Pass { key, offset, id } if !last.markers.contains(id) => {
                    index.see(*key, *offset, *id, found);
                }
                Operation::Broken { key, id, why } => {
                    report(
                        found,
                        AnomalyKind::BrokenProducer,
                        format!("{key}: {id} ends its producer: {why}"),
                    );
                }
                Operation::LostPosition { key, offset } => {
                    report(
                        found,
                        AnomalyKind::LostPosition,
                        format!("{key}: a consumer has lost its position {offset}"),
                    );
                }
                _ => {}
            }
        }
        for (key, (start, values)) in &last.logs {
            let values = (*start..).zip(values);
            for (offset, id) in values.filter(|(_, id)| !last.markers.contains(id)) {
                index.see(*key, offset, *id, found);
            }
        }
        index
    }

    fn see(&mut self, key: TopicIdPartition, offset: Offset, id: u64, found: &mut Vec<Anomaly>) {
        let first = *self.seen.entry((key, offset)).or_insert(id);
        if first != id {
            let what = format!("{key}: {first} and {id} at {offset}");
            report(found, AnomalyKind::InconsistentOffset, what);
        }
        self.places.entry((key, id)).or_default().insert(offset);
    }

    fn check_values(&self, last: &FinalState, found: &mut Vec<Anomaly>) {
        for ((key, id), offsets) in &self.places {
            match self.sent.get(id) {
                None => report(
                    found,
                    AnomalyKind::UnknownValue,
                    format!("{key}: no client sent {id}"),
                ),
                Some(sent) if sent.ordered && offsets.len() > 1 => {
                    report(
                        found,
                        AnomalyKind::Duplicate,
                        format!("{key}: {id} at {offsets:?}"),
                    );
                }
                Some(_) => {}
            }
            if self.refused.contains(id) {
                let what = format!("{key}: {id} was refused with a definite error, but is at {offsets:?}");
                report(found, AnomalyKind::FalseRefusal, what);
            }
        }
        for (id, offset) in &self.acked {
            let Some(sent) = self.sent.get(id) else { continue };
            let Some((start, values)) = last.logs.get(&sent.key) else {
                continue;
            };
            let held = usize::try_from(offset - start).ok().and_then(|at| values.get(at));
            if sent.all && offset >= start && held != Some(id) {
                let what = format!("{}: {id}, acknowledged at {offset}, is {held:?}", sent.key);
                report(found, AnomalyKind::LostWrite, what);
            }
        }
    }

    /// Values of an idempotent producer are in the order in which they were sent.
    fn check_order(&self, found: &mut Vec<Anomaly>) {
        let mut last: BTreeMap<(TopicIdPartition, usize), (usize, u64)> = BTreeMap::new();
        for ((key, offset), id) in &self.seen {
            let Some(sent) = self.sent.get(id).filter(|sent| sent.ordered) else {
                continue;
            };
            let before = last.insert((*key, sent.client), (sent.place, *id));
            if let Some((place, earlier)) = before
                && place > sent.place
            {
                let what = format!("{key}: {id} at {offset} after {earlier}, which was sent later");
                report(found, AnomalyKind::Reordered, what);
            }
        }
    }
}

/// Acknowledged offsets of an idempotent producer increase in the order of its sends.
fn check_sends(events: &[Event], index: &Index, found: &mut Vec<Anomaly>) {
    let mut by_place: BTreeMap<(TopicIdPartition, usize), BTreeMap<usize, Offset>> = BTreeMap::new();
    for event in events {
        if let Operation::Acked { key, id, offset } = &event.operation
            && let Some(sent) = index.sent.get(id).filter(|sent| sent.ordered)
        {
            let acked = by_place.entry((*key, event.client)).or_default();
            acked.insert(sent.place, *offset);
        }
    }
    for ((key, client), acked) in by_place {
        let offsets: Vec<Offset> = acked.into_values().collect();
        if let Some(pair) = offsets.windows(2).find(|pair| pair.first() >= pair.get(1)) {
            report(
                found,
                AnomalyKind::NonmonotonicSend,
                format!("{key}: client {client} got the offsets {pair:?}"),
            );
        }
    }
}

/// Between two seeks a consumer reads consecutive offsets.
fn check_polls(events: &[Event], found: &mut Vec<Anomaly>) {
    let mut next: BTreeMap<(usize, TopicIdPartition), Offset> = BTreeMap::new();
    for event in events {
        match &event.operation {
            Operation::Seek { key, offset } => drop(next.insert((event.client, *key), *offset)),
            Operation::Poll { key, offset, .. } | Operation::Pass { key, offset, .. } => {
                let expected = next.insert((event.client, *key), offset + 1).unwrap_or(0);
                if expected != *offset {
                    let what = format!(
                        "{key}: client {} read {offset}, next was {expected}",
                        event.client
                    );
                    report(found, AnomalyKind::PollSkip, what);
                }
            }
            _ => {}
        }
    }
}

/// For each client, the latest offset does not decrease unless the leader epoch does.
fn check_latest(events: &[Event], found: &mut Vec<Anomaly>) {
    let mut known: BTreeMap<(usize, TopicIdPartition), (LeaderEpoch, Offset)> = BTreeMap::new();
    for event in events {
        let Operation::Latest { key, epoch, offset } = &event.operation else {
            continue;
        };
        let latest = known.entry((event.client, *key)).or_insert((*epoch, *offset));
        if *epoch >= latest.0 {
            if *offset < latest.1 {
                let what = format!(
                    "{key}: {offset} in epoch {epoch}, was {} in {}",
                    latest.1, latest.0
                );
                report(found, AnomalyKind::NonmonotonicLatest, what);
            }
            *latest = (*epoch, *offset);
        }
    }
}
