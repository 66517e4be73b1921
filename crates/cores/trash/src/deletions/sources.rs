//! Chooses the copy from which each partition is restored, and finds what the restore may lack.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strom_proto::v1::{TrashCopy, TrashSource, TrashedPartition};
use strom_types::{TopicId, TopicIdPartition};

use super::{TopicLayout, TrashInventory, is_evicted, restores_whole_topic, source_of};
use crate::Reason;
use crate::copies::continues_in_log;

const LOSSES_MAX: usize = 8;
const UNKNOWN: &str = "may lack its deleted records";

/// At most one source for each partition. Replicas compact differently, so they are never mixed.
#[derive(Default, Debug)]
pub struct ChosenSources<'a> {
    /// The copies with deleted records, in the order of their partitions.
    pub deleted: Vec<&'a TrashCopy>,
    /// Partitions that have lost nothing until their topic was deleted.
    pub unchanged: Vec<&'a TrashCopy>,
    /// Partitions of a live topic that have lost nothing. They are copied from their leaders.
    pub live: Vec<i32>,
    /// Partitions that may have had records after the end of their source, or that have no source.
    pub outdated: Vec<i32>,
    /// What may be missing, as in `RestoreLoss::detail`.
    pub losses: Vec<String>,
}

impl<'a> ChosenSources<'a> {
    /// `last_logs` are the copies from the deletion of the topic.
    pub(super) fn choose(
        trash: &TrashInventory,
        topic: TopicId,
        reason: Reason,
        copies: &[&'a TrashCopy],
        last_logs: &[&'a TrashCopy],
    ) -> Self {
        let (layout, silent_brokers) = (trash.topics.get(&topic), &trash.silent_brokers);
        let is_whole = restores_whole_topic(reason);
        let copies = by_partition(copies);
        let last_logs = by_partition(if is_whole { last_logs } else { &[] });
        let states = layout.map_or(&[][..], |layout| layout.partitions.as_slice());
        let is_live = layout.is_some_and(|layout| layout.deleted_ms.is_none());
        let mut partitions: BTreeSet<i32> = copies.keys().chain(last_logs.keys()).copied().collect();
        if is_whole {
            partitions.extend(0..i32::try_from(states.len()).unwrap_or(0));
        }
        let (mut chosen, mut load) = (ChosenSources::default(), BTreeMap::new());
        if layout.is_none() {
            chosen.add_loss("the topic's configs and its number of partitions are unknown".to_owned());
        }
        for partition in partitions {
            let state = usize::try_from(partition).ok().and_then(|at| states.get(at));
            let is_silent = |id: &&i32| silent_brokers.contains(*id);
            let loss = if let Some(copy) = best(copies.get(&partition), reason, state, layout, &mut load) {
                chosen.deleted.push(copy);
                if !has_end(copy, reason, state) {
                    chosen.outdated.push(partition);
                }
                // A broker that cannot read its live log offers only the deleted records.
                let source = source_of(copy);
                let is_short = continues_in_log(reason)
                    && silent_brokers.contains(&source.broker_id)
                    && source.end_offset <= copy.deleted_end_offset;
                loss_of(copy, reason, state.filter(|_| !is_short))
            } else if is_live && reason != Reason::TopicDeleted {
                chosen.live.push(partition);
                let complete = state.map_or(&[][..], |state| state.complete_replicas.as_slice());
                let is_unknown = complete.iter().all(|id| silent_brokers.contains(id));
                is_unknown.then(|| UNKNOWN.to_owned())
            } else if let Some(copy) = best(
                last_logs.get(&partition),
                Reason::TopicDeleted,
                state,
                layout,
                &mut load,
            ) {
                chosen.unchanged.push(copy);
                loss_of(copy, Reason::TopicDeleted, state)
            } else {
                chosen.outdated.push(partition);
                Some("is not in the trash".to_owned())
            };
            let key = TopicIdPartition::new(topic, partition);
            let lacks_followers = reason == Reason::StartAdvanced && trash.unknown_starts.contains(&key);
            if let Some(loss) = loss.or_else(|| lacks_followers.then(|| UNKNOWN.to_owned())) {
                let silent = state.and_then(|state| state.replicas.iter().find(is_silent));
                let hint = silent.map(|id| format!(" (broker {id} may have more, but cannot list it)"));
                chosen.add_loss(format!(
                    "partition {partition} {loss}{}",
                    hint.unwrap_or_default()
                ));
            }
        }
        chosen
    }

    /// The sources of all partitions but the live ones. Those that have lost nothing name no entry.
    pub fn by_partition(&self) -> BTreeMap<i32, TrashSource> {
        let deleted = self.deleted.iter().map(|copy| (copy.partition, source_of(copy)));
        let unchanged = self.unchanged.iter().map(|copy| {
            let source = TrashSource {
                entry_id: 0,
                ..source_of(copy)
            };
            (copy.partition, source)
        });
        deleted.chain(unchanged).collect()
    }

    /// Keeps the list short.
    pub fn add_loss(&mut self, loss: String) {
        match self.losses.len() {
            0..LOSSES_MAX => self.losses.push(loss),
            LOSSES_MAX => self.losses.push("more partitions may lack records".to_owned()),
            _ => {}
        }
    }
}

fn by_partition<'a>(copies: &[&'a TrashCopy]) -> BTreeMap<i32, Vec<&'a TrashCopy>> {
    let mut partitions: BTreeMap<i32, Vec<&TrashCopy>> = BTreeMap::new();
    for copy in copies {
        partitions.entry(copy.partition).or_default().push(*copy);
    }
    partitions
}

/// Whether the copy has the last records that the restore should return.
fn has_end(copy: &TrashCopy, reason: Reason, state: Option<&TrashedPartition>) -> bool {
    let source = source_of(copy);
    let is_complete = state.is_some_and(|state| state.complete_replicas.contains(&source.broker_id));
    match reason {
        // A stray log is older than the broker's last replica, and the object store lacks the active segment.
        Reason::TopicDeleted => is_complete && copy.reason() == reason && source.entry_id != 0,
        Reason::StartAdvanced | Reason::Compacted => is_complete,
        _ => true,
    }
}

/// `load` counts the partitions of each broker, so that brokers with equal copies share the work.
fn best<'a>(
    copies: Option<&Vec<&'a TrashCopy>>,
    reason: Reason,
    state: Option<&TrashedPartition>,
    layout: Option<&TopicLayout>,
    load: &mut BTreeMap<i32, usize>,
) -> Option<&'a TrashCopy> {
    let best = copies?.iter().copied().max_by_key(|copy| {
        let source = source_of(copy);
        let is_intact = reason == Reason::TopicDeleted && loss_of(copy, reason, state).is_none();
        let (start, end) = (Reverse(source.start_offset), (copy.last_epoch, source.end_offset));
        let is_complete = has_end(copy, reason, state);
        // A replica that lags has an early start, too. Even one in sync may lack records with `acks=1`.
        let latest_end = ((is_intact || !is_complete) && reason == Reason::TopicDeleted).then_some(end);
        let is_tried =
            layout.is_some_and(|layout| layout.tried_sources.contains(&(copy.partition, source.broker_id)));
        // A follower's originals may have been compacted by its leader already.
        let originals = (reason == Reason::Compacted).then_some(copy.restored_bytes);
        // What the object store has needs no room on the disks.
        let remote = (reason == Reason::StartAdvanced).then_some(source.remote_end_offset);
        let turn = Reverse((load.get(&source.broker_id).copied(), source.broker_id));
        (
            !is_evicted(copy),
            is_intact,
            is_complete,
            latest_end,
            start,
            !copy.has_gaps,
            !copy.may_mix_histories,
            !is_tried,
            originals,
            end,
            remote,
            turn,
        )
    })?;
    *load.entry(source_of(best).broker_id).or_default() += 1;
    Some(best)
}

fn loss_of(copy: &TrashCopy, reason: Reason, state: Option<&TrashedPartition>) -> Option<String> {
    let source = source_of(copy);
    let (first, start, end) = (copy.original_start_offset, source.start_offset, source.end_offset);
    let mut losses = Vec::new();
    // Retention and compaction never end, so their oldest records are always gone.
    if first < start && !continues_in_log(reason) {
        losses.push(format!("lacks the offsets {first} to {}", start - 1));
    }
    if copy.has_gaps && continues_in_log(reason) {
        losses.push(format!("lacks some records before offset {end}"));
    } else if copy.has_gaps {
        losses.push(format!("lacks records between the offsets {start} and {end}"));
    }
    if copy.may_mix_histories {
        losses.push("may begin with records that an unclean leader election has replaced".to_owned());
    }
    if !has_end(copy, reason, state) {
        losses.push(format!("may lack records from offset {end} on"));
    }
    (!losses.is_empty()).then(|| losses.join(", and "))
}
