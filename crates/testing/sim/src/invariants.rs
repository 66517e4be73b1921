//! Invariants of replication, which are checked after every step.

use std::collections::BTreeMap;

use strom_metadata::{Image, PartitionState};
use strom_raft_node::{QuorumDescription, RaftId};
use strom_types::{
    BrokerId, LeaderEpoch, Offset, ProducerBatch, ProducerEpoch, ProducerId, TopicIdPartition,
};

use crate::answer_facts::AnswerFacts;
use crate::disk::{Entry, ModelLog, RecordKey, uncommitted};
use crate::share_facts::ShareFacts;

pub(crate) type CheckResult = Result<(), String>;

/// A committed record, and the leader epoch in which it was first below the high watermark.
#[derive(Clone, Debug)]
pub(crate) struct CommittedEntry {
    pub entry: Entry,
    pub epoch: LeaderEpoch,
}

/// The committed state of a partition: all records that have been below the high watermark of a replica.
#[derive(Default)]
pub(crate) struct PartitionFacts {
    /// Whether the topic is compacted. Logs may then lack records if later records have the same keys.
    pub is_compacted: bool,
    /// Committed records by offset. `None` if the record was deleted before it was checked.
    pub committed: Vec<Option<CommittedEntry>>,
    leaders: BTreeMap<LeaderEpoch, BrokerId>,
    latest: BTreeMap<LeaderEpoch, Offset>,
    /// Producers with an open transaction in this partition, and the producer epoch of the transaction.
    open: BTreeMap<ProducerId, ProducerEpoch>,
}

fn place(offset: Offset) -> usize {
    usize::try_from(offset).unwrap_or(0)
}

fn offset_of(place: usize) -> Offset {
    Offset::try_from(place).unwrap_or(Offset::MAX)
}

impl PartitionFacts {
    pub(crate) fn end(&self) -> Offset {
        offset_of(self.committed.len())
    }

    /// Number of epochs with a leader.
    pub(crate) fn leader_epochs(&self) -> u64 {
        u64::try_from(self.leaders.len()).unwrap_or(0)
    }

    /// ConsistentRead: all replicas have the same records below their high watermarks.
    pub(crate) fn show(
        &mut self,
        log: &ModelLog,
        (from, to): (Offset, Offset),
        epoch: LeaderEpoch,
    ) -> CheckResult {
        for offset in from.max(log.start())..to {
            let Some(entry) = log.get(offset).filter(|entry| !entry.is_empty()) else {
                if self.is_compacted {
                    continue;
                }
                return Err(format!("no record {offset} below the high watermark {to}"));
            };
            let at = place(offset);
            if self.committed.len() <= at {
                self.committed.resize(at + 1, None);
            }
            match self.committed.get_mut(at) {
                Some(Some(first)) if !first.entry.same_as(entry) => {
                    return Err(format!(
                        "ConsistentRead: shows {} of epoch {} at {offset}, shown before was {} of epoch {}",
                        entry.id, entry.epoch, first.entry.id, first.entry.epoch
                    ));
                }
                Some(slot @ None) => {
                    *slot = Some(CommittedEntry {
                        entry: entry.clone(),
                        epoch,
                    });
                    self.follow_transaction(entry)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// OwnMarker: a transaction ends with its own marker, which has the next producer epoch.
    fn follow_transaction(&mut self, entry: &Entry) -> CheckResult {
        let Some(ProducerBatch { id, epoch, .. }) = entry.producer else {
            return Ok(());
        };
        if entry.in_transaction {
            self.open.insert(id, epoch);
        }
        match self.open.get(&id) {
            Some(open) if entry.is_marker() && open.get() + 1 != epoch.get() => Err(format!(
                "OwnMarker: {} ends a transaction of producer {id} in epoch {open}, and is of epoch {epoch}",
                entry.id
            )),
            Some(_) if entry.is_marker() => {
                self.open.remove(&id);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks that the log contains, below `end`, all records that were committed in leader epochs before `before`.
    pub(crate) fn is_held_by(&self, log: &ModelLog, before: LeaderEpoch, end: Offset) -> CheckResult {
        let from = place(log.start());
        for (at, shown) in self.committed.iter().enumerate().skip(from) {
            let Some(shown) = shown else { continue };
            let offset = offset_of(at);
            let held = match log.get(offset) {
                Some(entry) => entry.same_as(&shown.entry) || (entry.is_empty() && self.is_compacted),
                None => self.is_compacted,
            };
            if shown.epoch < before && !(held && offset < end) {
                return Err(format!(
                    "lacks the committed {} of epoch {} at {offset} (log {}..{}, synced {})",
                    shown.entry.id,
                    shown.entry.epoch,
                    log.start(),
                    log.end(),
                    log.durable()
                ));
            }
        }
        Ok(())
    }

    /// Checks that a compacted log has the last value of each key, and no value of a deleted key. Considers only
    /// records that were committed in leader epochs before `before`.
    pub(crate) fn has_last_values(&self, log: &ModelLog, before: LeaderEpoch) -> CheckResult {
        let backwards = self.committed.iter().enumerate().rev();
        let backwards = backwards.filter_map(|(at, shown)| Some((offset_of(at), &shown.as_ref()?.entry)));
        let uncommitted = uncommitted(backwards);
        let committed = (0..).zip(&self.committed).skip(place(log.start()));
        let committed = committed.filter_map(|(offset, shown)| {
            let shown = shown.as_ref().filter(|shown| shown.epoch < before)?;
            (!uncommitted.contains(&offset)).then_some((offset, &shown.entry))
        });
        let held = committed
            .clone()
            .filter_map(|(offset, _)| Some((offset, log.get(offset)?)));
        has_last_records(&last_records(held), last_records(committed))
    }

    /// EpochStarts: the log knows the first offset of each leader epoch with committed records. Followers use these
    /// offsets to truncate diverging logs.
    pub(crate) fn has_epoch_starts(&self, log: &ModelLog) -> CheckResult {
        let neighbours = (1..).zip(self.committed.iter().zip(self.committed.iter().skip(1)));
        for (offset, (before, first)) in neighbours.skip(place(log.start())) {
            let (Some(before), Some(first)) = (before, first) else {
                continue;
            };
            let epoch = first.entry.epoch;
            let known = log.epochs().iter().find(|start| start.epoch == epoch);
            let known = known.map(|start| start.start_offset);
            if before.entry.epoch < epoch && offset < log.end() && known != Some(offset) {
                return Err(format!("has epoch {epoch} begin at {known:?}, not at {offset}"));
            }
        }
        Ok(())
    }

    /// OneLeaderPerEpoch: each epoch has at most one leader. LeaderComplete: a new leader has all committed records.
    pub(crate) fn lead(&mut self, id: BrokerId, epoch: LeaderEpoch, log: &ModelLog) -> CheckResult {
        let first = *self.leaders.entry(epoch).or_insert(id);
        if first != id {
            return Err(format!("OneLeaderPerEpoch: leads epoch {epoch}, as {first} does"));
        }
        self.is_held_by(log, epoch, log.end())
            .and_then(|()| self.has_last_values(log, epoch))
            .map_err(|why| format!("LeaderComplete: leads epoch {epoch} and {why}"))
    }

    /// NoAckedLost: a record that is acknowledged with acks=all is committed at its offset.
    pub(crate) fn acknowledge(&self, offset: Offset, id: u64) -> CheckResult {
        match self.committed.get(place(offset)) {
            Some(Some(shown)) if shown.entry.id == id => Ok(()),
            // The record was deleted before the acknowledgement.
            Some(None) => Ok(()),
            other => Err(format!(
                "NoAckedLost: acknowledges {id} at {offset}, committed is {:?}",
                other.and_then(|shown| shown.as_ref()).map(|shown| shown.entry.id)
            )),
        }
    }

    /// HWMonotonic: the latest offset that ListOffsets returns never decreases from one leader epoch to the next.
    pub(crate) fn answer_latest(&mut self, epoch: LeaderEpoch, offset: Offset) -> CheckResult {
        let older = self.latest.range(..=epoch).max_by_key(|(_, shown)| **shown);
        if let Some((older, shown)) = older
            && *shown > offset
        {
            return Err(format!(
                "HWMonotonic: latest is {offset} in epoch {epoch}, was {shown} in {older}"
            ));
        }
        self.latest.insert(epoch, offset);
        Ok(())
    }
}

/// The offset of each key's last record, and whether it is a tombstone.
type LastRecords = BTreeMap<RecordKey, (Offset, bool)>;

/// Checks that a compacted log has the `last` record of each key, and no record of a deleted key.
pub(crate) fn has_last_records(held: &LastRecords, last: LastRecords) -> CheckResult {
    for (key, (offset, tombstone)) in last {
        let found = held.get(&key).map(|(offset, _)| *offset);
        if found != Some(offset) && !(tombstone && found.is_none()) {
            let what = if tombstone { "deleted" } else { "last written" };
            return Err(format!("has {key:?} as of {found:?}, {what} at {offset}"));
        }
    }
    Ok(())
}

pub(crate) fn last_records<'a>(entries: impl Iterator<Item = (Offset, &'a Entry)>) -> LastRecords {
    let records = entries.flat_map(|(offset, entry)| {
        let keys = entry.content.keys().into_iter();
        keys.map(move |(key, tombstone)| (key, (offset, tombstone)))
    });
    records.collect()
}

/// LogMatching: if two logs have records of the same epoch at an offset, these are the same record.
pub(crate) fn logs_match(a: &ModelLog, b: &ModelLog) -> CheckResult {
    for offset in a.start().max(b.start())..a.end().min(b.end()) {
        if let (Some(x), Some(y)) = (a.get(offset), b.get(offset))
            && x.epoch == y.epoch
            && x.id != y.id
            && !(x.is_empty() || y.is_empty())
        {
            return Err(format!(
                "LogMatching: {} and {} at {offset}, both of epoch {}",
                x.id, y.id, x.epoch
            ));
        }
    }
    Ok(())
}

/// QuorumSuperset: a leader that may advance the high watermark waits for all replicas that may be elected.
pub(crate) fn quorum_is_superset(committed: &PartitionState, maximal_isr: &[BrokerId]) -> CheckResult {
    let enough = i32::try_from(committed.isr.len()).unwrap_or(0) >= committed.min_isr_in_force();
    let outside = committed
        .isr
        .iter()
        .chain(&committed.elr)
        .find(|id| !maximal_isr.contains(id));
    match outside {
        Some(id) if enough => Err(format!(
            "QuorumSuperset: {id} may be elected, but its leader waits for {maximal_isr:?} only"
        )),
        _ => Ok(()),
    }
}

/// Collects the state of all nodes for the invariants. The first violation ends the run.
#[derive(Default)]
pub(crate) struct InvariantChecker {
    pub violation: Option<String>,
    /// The newest metadata that any controller has applied.
    pub image: Image,
    /// The metadata at the last restore point.
    pub restore_point: Image,
    /// The newest metadata of the cluster that the controllers have formed after all of them lost their disks.
    pub emptied: Option<Image>,
    /// Only below feature level 10: a replica whose move was lost in a recovery. The ISR lists it without its log, until
    /// its broker reports it.
    pub overrated: Option<(TopicIdPartition, BrokerId)>,
    pub facts: BTreeMap<TopicIdPartition, PartitionFacts>,
    pub shares: ShareFacts,
    pub answers: AnswerFacts,
    /// Terms begin again when all controllers are emptied.
    terms: BTreeMap<(bool, u64), usize>,
    producer_ids: BTreeMap<i64, usize>,
    /// Learners of the quorum, with the term of the leader that listed them.
    learners: BTreeMap<RaftId, u64>,
}

impl InvariantChecker {
    pub(crate) fn fail(&mut self, what: impl Into<String>) {
        if self.violation.is_none() {
            self.violation = Some(what.into());
        }
    }

    /// Records a violation if the check of `subject` failed.
    pub(crate) fn check(&mut self, subject: impl std::fmt::Display, result: CheckResult) {
        if let Err(why) = result {
            self.fail(format!("{subject}: {why}"));
        }
    }

    pub(crate) fn facts(&mut self, key: TopicIdPartition) -> &mut PartitionFacts {
        self.facts.entry(key).or_default()
    }

    /// All controllers have the same metadata at the same index.
    pub(crate) fn on_image(&mut self, controller: usize, image: &Image) {
        let emptied = self.emptied.as_ref().filter(|_| image.index.timeline() == 0);
        let newest = emptied.unwrap_or(&self.image);
        if image.index > newest.index && emptied.is_some() {
            self.emptied = Some(image.clone());
        } else if image.index > newest.index {
            self.answers.follow(&self.image, image);
            self.image = image.clone();
            self.overrated.take_if(|(key, id)| {
                let state = image.partition(*key);
                state.is_none_or(|state| !state.may_lead(*id))
            });
            if image
                .restore_point()
                .is_some_and(|point| point.index == image.index)
            {
                self.restore_point = image.clone();
            }
        } else if image.index == newest.index && image != newest {
            self.fail(format!(
                "controller {controller} has other metadata at index {}",
                image.index.get()
            ));
        }
    }

    /// At most one controller leads in a term.
    pub(crate) fn on_raft_leader(&mut self, controller: usize, term: u64) {
        let first = *self
            .terms
            .entry((self.emptied.is_some(), term))
            .or_insert(controller);
        if first != controller {
            self.fail(format!(
                "controllers {first} and {controller} both lead term {term}"
            ));
        }
    }

    /// A learner has nearly all entries when it becomes a voter. Otherwise a majority might lack committed entries.
    /// Only the leader that promoted it is checked, because a new leader does not know yet which entries the other
    /// members have.
    pub(crate) fn on_members(&mut self, quorum: &QuorumDescription, lag_max: u64) {
        let term = quorum.status.term;
        for voter in &quorum.voters {
            let was_learner = self.learners.remove(&voter.raft_id) == Some(term);
            let matched = voter.matched.unwrap_or(0);
            let lag = quorum.log_end.saturating_sub(matched);
            if was_learner && (matched == 0 || lag > lag_max) {
                self.fail(format!("{:?} votes, and lacks {lag} entries", voter.raft_id));
            }
        }
        if !quorum.has_pending_change {
            let learners = quorum.learners.iter().map(|learner| (learner.raft_id, term));
            self.learners.extend(learners);
        }
    }

    pub(crate) fn on_producer_id(&mut self, client: usize, id: i64) {
        if let Some(other) = self.producer_ids.insert(id, client) {
            self.fail(format!(
                "producer id {id} is given to clients {other} and {client}"
            ));
        }
    }

    /// Whether the broker's session with this epoch has ended according to committed metadata. After a recovery, the
    /// metadata may contain only an earlier epoch. No other broker takes over before that epoch is fenced.
    pub(crate) fn is_out(&self, id: BrokerId, epoch: strom_types::BrokerEpoch) -> bool {
        self.image
            .broker(id)
            .is_none_or(|broker| broker.fenced || broker.epoch > epoch)
    }

    pub(crate) fn terms(&self) -> usize {
        self.terms.len()
    }
}
