//! Groups the copies of all brokers into the deletions that a user can restore.

mod sources;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1::{self, TrashCopy};
use strom_types::{Offset, TopicId, TopicIdPartition};

pub use self::sources::ChosenSources;
use crate::Reason;

/// Truncations and removed replicas that are further apart are listed separately.
const INCIDENT_MS_MAX: i64 = 600_000;
/// Bounds the size of a topic that only the copies describe.
const PARTITIONS_MAX: i32 = 1_000_000;

/// What the metadata knows of a live or deleted topic.
#[derive(Clone, Default, Debug)]
pub struct TopicLayout {
    pub name: String,
    /// `None` = the topic exists.
    pub deleted_ms: Option<i64>,
    /// A topic that was restored from this one has its name.
    pub is_restored: bool,
    pub partitions: Vec<v1::TrashedPartition>,
    /// The partitions that unfinished restores read, each with its broker. These copies may be damaged.
    pub tried_sources: BTreeSet<(i32, i32)>,
}

/// The trash of a cluster.
#[derive(Default, Debug)]
pub struct TrashInventory {
    pub copies: Vec<TrashCopy>,
    pub topics: BTreeMap<TopicId, TopicLayout>,
    /// Brokers that may have more copies.
    pub silent_brokers: BTreeSet<i32>,
    /// Tiered partitions whose leader has not reported its log start. Their followers cannot offer deleted records.
    pub unknown_starts: BTreeSet<TopicIdPartition>,
}

/// Deleted records of one topic that are restored together.
#[derive(Debug)]
pub struct Deletion<'a> {
    /// Every gateway computes the same id.
    pub id: String,
    pub topic_id: TopicId,
    pub topic: &'a str,
    pub reason: Reason,
    pub deleted_ms: i64,
    pub sources: ChosenSources<'a>,
}

impl Deletion<'_> {
    /// The number of deleted offsets.
    pub fn records(&self) -> i64 {
        let counts = self.sources.deleted.iter().map(|copy| {
            let start = source_of(copy).start_offset;
            copy.deleted_end_offset.saturating_sub(start).max(0)
        });
        counts.fold(0, i64::saturating_add)
    }

    pub fn bytes(&self) -> u64 {
        let sizes = self.sources.deleted.iter().map(|copy| copy.bytes);
        sizes.fold(0, u64::saturating_add)
    }

    pub fn remaining_ms(&self) -> u64 {
        let times = self.sources.deleted.iter().map(|copy| copy.remaining_ms);
        times.min().unwrap_or(0)
    }
}

pub fn source_of(copy: &TrashCopy) -> v1::TrashSource {
    copy.source.unwrap_or_default()
}

/// Whether the copy only shows that its deleted records were evicted.
fn is_evicted(copy: &TrashCopy) -> bool {
    copy.reason() == Reason::StartAdvanced
        && copy.has_gaps
        && copy.deleted_end_offset <= source_of(copy).start_offset
}

/// The word that users see.
pub fn reason_name(reason: Reason) -> &'static str {
    match reason {
        Reason::TopicDeleted => "deleted",
        Reason::StartAdvanced => "expired",
        Reason::Compacted => "compacted",
        Reason::Truncated => "truncated",
        Reason::Moved => "moved",
        Reason::Stray => "stray",
        Reason::Damaged => "damaged",
        Reason::Unspecified => "unknown",
    }
}

/// Whether a restore returns all partitions to their ends. Otherwise, it returns only what single replicas have lost.
fn restores_whole_topic(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::TopicDeleted | Reason::StartAdvanced | Reason::Compacted
    )
}

impl TrashInventory {
    /// The likeliest mistakes come first. So the first deletion with a name is the default for that name.
    pub fn deletions(&self) -> Vec<Deletion<'_>> {
        let groups = self.groups();
        let mut deletions = Vec::new();
        for (&(topic_id, reason), copies) in &groups {
            let layout = self.topics.get(&topic_id);
            let last_logs = groups.get(&(topic_id, Reason::TopicDeleted));
            let last_logs = last_logs.map_or(&[][..], Vec::as_slice);
            for copies in incidents(reason, copies) {
                let first = copies.first().copied();
                let name = layout
                    .map(|layout| &layout.name)
                    .or(first.map(|copy| &copy.topic));
                let deleted_ms = layout.and_then(|layout| layout.deleted_ms);
                let latest_ms = copies.iter().map(|copy| copy.deleted_ms).max().unwrap_or(0);
                deletions.push(Deletion {
                    id: short_id(topic_id, reason, first.filter(|_| !restores_whole_topic(reason))),
                    topic_id,
                    topic: name.map_or("", String::as_str),
                    reason,
                    deleted_ms: deleted_ms
                        .filter(|_| reason == Reason::TopicDeleted)
                        .unwrap_or(latest_ms),
                    sources: ChosenSources::choose(self, topic_id, reason, &copies, last_logs),
                });
            }
        }
        deletions.sort_by_cached_key(|deletion| (self.rank(deletion), Reverse(deletion.deleted_ms)));
        deletions
    }

    fn is_live(&self, topic: TopicId) -> bool {
        let layout = self.topics.get(&topic);
        layout.is_some_and(|layout| layout.deleted_ms.is_none())
    }

    fn groups(&self) -> BTreeMap<(TopicId, Reason), Vec<&TrashCopy>> {
        let mut groups: BTreeMap<(TopicId, Reason), Vec<&TrashCopy>> = BTreeMap::new();
        for copy in &self.copies {
            let is_valid = copy.source.is_some() && (0..PARTITIONS_MAX).contains(&copy.partition);
            let Some(topic) = TopicId::from_slice(&copy.topic_id).filter(|_| is_valid) else {
                continue;
            };
            let reason = match copy.reason() {
                Reason::Unspecified => continue,
                Reason::Stray if !self.is_live(topic) => Reason::TopicDeleted,
                reason => reason,
            };
            groups.entry((topic, reason)).or_default().push(copy);
        }
        groups.retain(|_, copies| !copies.iter().copied().all(is_evicted));
        // Otherwise, an older topic with the name would be the default while a broker is stopped.
        for (topic, layout) in &self.topics {
            let mut replicas = layout.partitions.iter().flat_map(|partition| &partition.replicas);
            if layout.deleted_ms.is_some() && replicas.any(|id| self.silent_brokers.contains(id)) {
                groups.entry((*topic, Reason::TopicDeleted)).or_default();
            }
        }
        groups
    }

    fn rank(&self, deletion: &Deletion<'_>) -> u8 {
        let layout = self.topics.get(&deletion.topic_id);
        match deletion.reason {
            // Clients often create a deleted topic again, and the user deletes that one to free the name.
            Reason::TopicDeleted if deletion.records() == 0 && deletion.sources.losses.is_empty() => 2,
            Reason::TopicDeleted if !layout.is_some_and(|layout| layout.is_restored) => 0,
            Reason::TopicDeleted | Reason::StartAdvanced | Reason::Compacted => 1,
            Reason::Truncated | Reason::Stray | Reason::Damaged => 3,
            Reason::Moved | Reason::Unspecified => 4,
        }
    }

    /// One purge for each topic, without its id. `log_starts` has partitions of live topics. A stopped replica may have
    /// records below them that no other broker has any more.
    pub fn purges(&self, log_starts: &BTreeMap<(TopicId, i32), Offset>) -> Vec<v1::TrashPurgeRecord> {
        let mut ranges: BTreeMap<TopicId, BTreeMap<(i32, Reason), _>> =
            self.topics.keys().map(|id| (*id, BTreeMap::new())).collect();
        let listed = self.copies.iter().filter_map(|copy| {
            let start = copy.original_start_offset.min(source_of(copy).start_offset);
            let key = (copy.partition, copy.reason());
            Some((
                TopicId::from_slice(&copy.topic_id)?,
                key,
                start,
                copy.deleted_end_offset,
            ))
        });
        let expired = log_starts
            .iter()
            .map(|(&(topic, partition), &end)| (topic, (partition, Reason::StartAdvanced), 0, end));
        for (topic, key, start, end) in listed.chain(expired) {
            let of_topic = ranges.entry(topic).or_default();
            // The other reasons concern one replica, whose records the others still serve.
            let start = match key.1 {
                Reason::StartAdvanced | Reason::Compacted => 0,
                Reason::Truncated => start,
                _ => continue,
            };
            if start < end && self.is_live(topic) {
                let range: &mut (Offset, Offset) = of_topic.entry(key).or_insert((start, end));
                *range = (range.0.min(start), range.1.max(end));
            }
        }
        let names = self
            .copies
            .iter()
            .map(|copy| (TopicId::from_slice(&copy.topic_id), &copy.topic));
        let known = self.topics.iter().map(|(id, layout)| (Some(*id), &layout.name));
        let names: BTreeMap<_, _> = names.chain(known).collect();
        let purges = ranges.into_iter().map(|(topic, ranges)| {
            let ranges = ranges
                .into_iter()
                .map(|((partition, reason), range)| v1::PurgedRange {
                    partition,
                    reason: reason.into(),
                    start_offset: range.0,
                    end_offset: range.1,
                });
            v1::TrashPurgeRecord {
                topic_id: topic_id_bytes(topic),
                topic: names.get(&Some(topic)).copied().cloned().unwrap_or_default(),
                is_final: !self.is_live(topic),
                ranges: ranges.collect(),
                ..Default::default()
            }
        });
        purges.collect()
    }
}

/// Splits the copies so that each can be restored. Those of one partition stay together only if they end with the same
/// record. The oldest come first, so later ones change no id.
fn incidents<'a>(reason: Reason, copies: &[&'a TrashCopy]) -> Vec<Vec<&'a TrashCopy>> {
    let mut copies = copies.to_vec();
    if restores_whole_topic(reason) {
        return vec![copies];
    }
    copies.sort_by_key(|copy| {
        (
            copy.deleted_ms,
            source_of(copy).broker_id,
            source_of(copy).entry_id,
        )
    });
    let mut incidents: Vec<Vec<&TrashCopy>> = Vec::new();
    let mut ends: BTreeMap<i32, (i32, Offset)> = BTreeMap::new();
    let mut began_ms = 0;
    for copy in copies {
        let end = (copy.last_epoch, copy.deleted_end_offset);
        let belongs = copy.deleted_ms.saturating_sub(began_ms) <= INCIDENT_MS_MAX
            && ends.get(&copy.partition).is_none_or(|other| *other == end);
        match incidents.last_mut() {
            Some(incident) if belongs => incident.push(copy),
            _ => {
                incidents.push(vec![copy]);
                ends.clear();
                began_ms = copy.deleted_ms;
            }
        }
        ends.insert(copy.partition, end);
    }
    incidents
}

/// An FNV-1a hash. It only has to differ among the deletions with one name.
fn short_id(topic: TopicId, reason: Reason, first: Option<&TrashCopy>) -> String {
    let source = first.map(source_of).unwrap_or_default();
    let bytes = topic.as_bytes().iter().copied();
    let bytes = bytes
        .chain(i32::from(reason).to_be_bytes())
        .chain(source.broker_id.to_be_bytes())
        .chain(source.entry_id.to_be_bytes());
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    format!("{hash:08x}")
}

#[cfg(test)]
mod tests;
