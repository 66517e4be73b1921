//! The contents of one directory's trash, and when they leave it: by age, for disk space, or because there are too many.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeBounds};

use strom_types::{Offset, TopicIdPartition};

use crate::entry::{EntryId, Reason, TrashEntry};

/// How long a routine cut stays at most.
pub const ROUTINE_MS: u64 = 3_600_000;
/// Limits the memory and the inodes that one directory's trash uses.
pub const ENTRIES_MAX: usize = 100_000;
/// Only segments count as the size of the trash, but the folder of each entry takes a few blocks, too.
const ENTRIES_ON_FULL_DISK_MAX: usize = 64;
/// An entry has a folder and a file with its topic's name, and a segment has indexes.
const INODES_PER_ENTRY: u64 = 2;
const INODES_PER_SEGMENT: u64 = 3;

/// The space of a file system, in bytes or in inodes.
#[derive(Clone, Copy, Debug)]
pub struct SpareSpace {
    /// Used and available bytes together, as `df` computes its percentage.
    pub capacity: u64,
    pub available: u64,
    pub reserve: u64,
}

impl SpareSpace {
    /// How much more would have to be available for the trash to grow freely.
    pub fn shortage(&self) -> u64 {
        (self.capacity / 5)
            .max(self.reserve.saturating_mul(2))
            .saturating_sub(self.available)
    }

    /// Whether no segment of a trash of this size may stay.
    pub fn is_full(&self, trash_bytes: u64) -> bool {
        self.available.saturating_add(trash_bytes) < self.reserve.saturating_mul(2)
    }

    /// How much of a trash of this size must go. A nearly full disk still keeps a small topic.
    pub fn excess(&self, trash_bytes: u64) -> u64 {
        let free = self.available.saturating_add(trash_bytes);
        let allowance = free.saturating_sub(self.reserve.saturating_mul(2)) / 100;
        self.shortage().min(trash_bytes.saturating_sub(allowance))
    }

    /// Somewhat more than the excess, because each eviction sorts all entries, and a busy disk fills again at once.
    pub fn excess_with_margin(&self, trash_bytes: u64) -> u64 {
        match self.excess(trash_bytes) {
            0 => 0,
            excess => excess + ((trash_bytes - excess) / 16).min(self.capacity / 100),
        }
    }
}

/// An entry, and the sizes of its segments by base offset.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    pub entry: TrashEntry,
    pub segments: BTreeMap<Offset, u64>,
    /// The entry has had a segment. If it has none now, they are lost, and a restore must not pass over it.
    pub was_filled: bool,
}

impl StoredEntry {
    /// The entry with the offsets and bytes that are left. `None` if it has not received its files.
    pub fn readable(&self) -> Option<TrashEntry> {
        let mut entry = self.entry.clone();
        match self.segments.keys().next() {
            Some(base) => entry.offsets.start = entry.original_start.max(*base).min(entry.offsets.end),
            None if self.was_filled || entry.reason == Reason::StartAdvanced || entry.offsets.is_empty() => {}
            None => return None,
        }
        entry.bytes = self.segments.values().sum();
        Some(entry)
    }

    /// The steps that remove the entry from its front. The last segment goes with the entry.
    fn evictions(&self, is_early: bool) -> impl Iterator<Item = Eviction> {
        let whole = Eviction {
            entry: self.entry.id,
            segment: None,
            end: self.entry.offsets.end,
            bytes: self.segments.values().next_back().copied().unwrap_or(0),
            is_early,
        };
        let followed = self.segments.iter().zip(self.segments.keys().skip(1));
        followed
            .map(move |((base, bytes), end)| Eviction {
                segment: Some(*base),
                end: *end,
                bytes: *bytes,
                ..whole
            })
            .chain([whole])
    }
}

/// The removal of an entry's first segment, or of all that is left of the entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Eviction {
    pub entry: EntryId,
    pub segment: Option<Offset>,
    end: Offset,
    bytes: u64,
    /// The entry is neither routine nor expired.
    pub is_early: bool,
}

/// A cut at the start that was evicted early, and has left no later cut to show that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EvictedCut {
    pub partition: TopicIdPartition,
    pub entry: EntryId,
    /// The uptime at which it would have expired.
    pub deadline_ms: u64,
}

impl EvictedCut {
    pub fn has_expired(&self, goal: &EvictionGoal) -> bool {
        !goal.is_paused && goal.uptime_ms.is_some_and(|now| now >= self.deadline_ms)
    }
}

/// What has to leave the trash.
#[derive(Clone, Copy, Debug, Default)]
pub struct EvictionGoal {
    /// `None` if nothing expires.
    pub uptime_ms: Option<u64>,
    /// Only routine cuts expire.
    pub is_paused: bool,
    pub bytes: u64,
    pub entries: usize,
    /// The last resort before a write fails.
    pub ignores_pins: bool,
}

/// An entry, with what the other entries of its partition mean for it.
#[derive(Clone, Copy, Debug)]
pub struct RankedEntry<'a> {
    pub stored: &'a StoredEntry,
    /// It is evicted first.
    pub is_routine: bool,
    /// A restore reads it, so its segments that are no longer pinned have been copied.
    is_being_restored: bool,
    /// Number of later entries of the partition.
    successors: usize,
}

impl RankedEntry<'_> {
    /// A move may have left the only good copy, so it keeps the full retention.
    fn is_routine_cut(&self) -> bool {
        self.is_routine && self.stored.entry.reason != Reason::Moved
    }

    /// The uptime at which the entry expires.
    pub fn deadline_ms(&self) -> u64 {
        let limit = if self.is_routine_cut() {
            ROUTINE_MS
        } else {
            u64::MAX
        };
        let entry = &self.stored.entry;
        entry
            .deleted_uptime_ms
            .saturating_add(entry.retention_ms.min(limit))
    }

    fn has_expired(&self, goal: &EvictionGoal) -> bool {
        (self.is_routine_cut() || !goal.is_paused)
            && goal.uptime_ms.is_some_and(|now| now >= self.deadline_ms())
    }
}

#[derive(Debug, Default)]
struct PartitionEntries {
    /// Oldest first.
    ids: BTreeSet<EntryId>,
    log_end: Offset,
}

/// The entries of one directory, and the restores that read them.
#[derive(Debug, Default)]
pub struct TrashContents {
    entries: BTreeMap<EntryId, StoredEntry>,
    partitions: BTreeMap<TopicIdPartition, PartitionEntries>,
    /// For each partition, the offsets that each restore has copied.
    pins: BTreeMap<TopicIdPartition, BTreeMap<u64, Range<Offset>>>,
}

impl TrashContents {
    /// The id must be new.
    pub fn insert(&mut self, entry: TrashEntry) {
        let partition = self.partitions.entry(entry.partition).or_default();
        if partition.ids.last().is_none_or(|last| *last < entry.id) {
            partition.log_end = entry.log_end;
        }
        partition.ids.insert(entry.id);
        self.entries.insert(
            entry.id,
            StoredEntry {
                entry,
                segments: BTreeMap::new(),
                was_filled: false,
            },
        );
    }

    pub fn remove(&mut self, id: EntryId) -> Option<StoredEntry> {
        let stored = self.entries.remove(&id)?;
        let partition = self.partitions.entry(stored.entry.partition).or_default();
        partition.ids.remove(&id);
        if partition.ids.is_empty() {
            self.partitions.remove(&stored.entry.partition);
        }
        Some(stored)
    }

    pub fn get(&self, id: EntryId) -> Option<&StoredEntry> {
        self.entries.get(&id)
    }

    pub fn get_mut(&mut self, id: EntryId) -> Option<&mut StoredEntry> {
        self.entries.get_mut(&id)
    }

    /// Oldest first.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &StoredEntry> {
        self.entries.values()
    }

    /// Oldest first.
    pub fn of(&self, partition: TopicIdPartition) -> impl DoubleEndedIterator<Item = &StoredEntry> {
        let ids = self
            .partitions
            .get(&partition)
            .into_iter()
            .flat_map(|entries| &entries.ids);
        ids.filter_map(|id| self.entries.get(id))
    }

    pub fn partitions(&self) -> Vec<TopicIdPartition> {
        self.partitions.keys().copied().collect()
    }

    pub fn set_log_end(&mut self, partition: TopicIdPartition, end: Offset) {
        if let Some(entries) = self.partitions.get_mut(&partition) {
            entries.log_end = end;
        }
    }

    pub fn pin(&mut self, partition: TopicIdPartition, pin: u64, from: Offset) {
        let pins = self.pins.entry(partition).or_default();
        pins.entry(pin).or_insert(from..from).end = from;
    }

    pub fn unpin(&mut self, partition: TopicIdPartition, pin: u64) {
        let pins = self.pins.entry(partition).or_default();
        pins.remove(&pin);
        if pins.is_empty() {
            self.pins.remove(&partition);
        }
    }

    pub fn is_pinned(&self, eviction: &Eviction) -> bool {
        self.get(eviction.entry).is_some_and(|StoredEntry { entry, .. }| {
            // A restore needs its entry until it ends, even if that has no more records for it.
            let is_needed = |copied: &Range<Offset>| {
                copied.end < eviction.end || (eviction.segment.is_none() && eviction.bytes == 0)
            };
            self.pins
                .get(&entry.partition)
                .is_some_and(|pins| pins.values().any(is_needed))
        })
    }

    /// The entry at which a restore begins instead, if this eviction takes records from it early.
    pub fn left_incomplete_by(&self, eviction: &Eviction) -> Option<EntryId> {
        let evicted = &self.get(eviction.entry)?.entry;
        if !eviction.is_early || !matches!(evicted.reason, Reason::StartAdvanced | Reason::Compacted) {
            return None;
        }
        let ids = self.partitions.get(&evicted.partition)?.ids.range(evicted.id..);
        ids.copied()
            .skip(usize::from(eviction.segment.is_none()))
            .find(|id| {
                self.get(*id)
                    .is_some_and(|next| next.entry.reason == evicted.reason)
            })
    }

    /// Only for cuts at the start, because a restore notices missing originals by counting the records.
    pub fn last_cut_taken_by(&self, eviction: &Eviction) -> Option<EvictedCut> {
        let entry = &self.get(eviction.entry)?.entry;
        let is_last = eviction.is_early
            && entry.reason == Reason::StartAdvanced
            && self.left_incomplete_by(eviction).is_none();
        is_last.then_some(EvictedCut {
            partition: entry.partition,
            entry: entry.id,
            deadline_ms: entry.deleted_uptime_ms.saturating_add(entry.retention_ms),
        })
    }

    /// How many entries must go, because there are too many or the file system lacks inodes.
    pub fn surplus_entries(&self, inodes: Option<SpareSpace>, is_disk_full: bool) -> usize {
        let count = self.entries.len();
        // Somewhat more, so that not every new entry causes a check.
        let above_limit = match count > ENTRIES_MAX {
            _ if is_disk_full => count.saturating_sub(ENTRIES_ON_FULL_DISK_MAX),
            true => count - ENTRIES_MAX + ENTRIES_MAX / 100,
            false => 0,
        };
        let Some(inodes) = inodes.filter(|inodes| count > 0 && inodes.shortage() > 0) else {
            return above_limit;
        };
        let segments: u64 = self.all().map(|stored| stored.segments.len() as u64).sum();
        let used = count as u64 * INODES_PER_ENTRY + segments * INODES_PER_SEGMENT;
        let surplus = (inodes.excess_with_margin(used) * count as u64).div_ceil(used);
        usize::try_from(surplus).unwrap_or(count).max(above_limit)
    }

    /// The most bytes that a restore of these offsets copies before it can release a segment. The size of a part of a
    /// segment is estimated from its offsets.
    pub fn restore_step_bytes(&self, partition: TopicIdPartition, offsets: &Range<Offset>) -> u64 {
        let steps = self
            .of(partition)
            .flat_map(|stored| stored.segments.keys().zip(stored.evictions(false)));
        let sizes = steps.filter_map(|(base, step)| {
            let copied = u128::try_from(step.end.min(offsets.end) - offsets.start.max(*base)).ok()?;
            let all = u128::try_from(step.end - base).ok()?;
            u64::try_from((u128::from(step.bytes) * copied).checked_div(all)?).ok()
        });
        sizes.max().unwrap_or(0)
    }

    pub fn pinned_bytes(&self) -> u64 {
        let entries = self.pins.keys().flat_map(|partition| self.of(*partition));
        let steps = entries.flat_map(|stored| stored.evictions(false));
        steps
            .filter(|step| self.is_pinned(step))
            .map(|step| step.bytes)
            .sum()
    }

    /// The entries of these partitions, by partition and age.
    pub fn ranked(&self, partitions: impl RangeBounds<TopicIdPartition>) -> Vec<RankedEntry<'_>> {
        let mut ranked = Vec::new();
        for (partition, entries) in self.partitions.range(partitions) {
            // A restore of an unusual cut continues through all later cuts.
            let (mut has_unusual_cut, mut needed_end) = (false, Offset::MIN);
            for (stored, successors) in self.of(*partition).zip((0..entries.ids.len()).rev()) {
                let entry = &stored.entry;
                // Its first segment may have the last records of such a cut.
                let ends_cut = stored.segments.range(..needed_end).next().is_some();
                let first_end = if ends_cut { needed_end } else { entry.offsets.end };
                let is_being_restored = matches!(
                    entry.reason,
                    Reason::StartAdvanced | Reason::Compacted | Reason::TopicDeleted
                ) && self
                    .pins
                    .get(partition)
                    .is_some_and(|pins| pins.values().any(|copied| copied.start < first_end));
                let is_routine = match entry.reason {
                    Reason::StartAdvanced | Reason::Compacted => {
                        let received = entries.log_end.saturating_sub(entry.log_end);
                        let deleted = entry.offsets.end.saturating_sub(entry.original_start);
                        has_unusual_cut |= entry.follows_config_change || received < deleted;
                        !has_unusual_cut
                    }
                    Reason::Moved => !ends_cut,
                    _ => false,
                };
                if entry.reason == Reason::StartAdvanced && !is_routine {
                    needed_end = entry.offsets.end;
                }
                ranked.push(RankedEntry {
                    stored,
                    is_routine,
                    is_being_restored,
                    successors,
                });
            }
        }
        ranked
    }

    /// What to remove, in order: expired entries, routine ones, what a restore has copied, and then the oldest.
    pub fn evictions(&self, goal: &EvictionGoal) -> Vec<Eviction> {
        let (mut due, mut others): (Vec<_>, Vec<_>) = self
            .ranked(..)
            .into_iter()
            .partition(|entry| entry.has_expired(goal));
        let surplus = goal.entries.saturating_sub(due.len()).min(others.len());
        if surplus > 0 {
            // Many small cuts of one partition must not push out a deleted topic.
            others.sort_by_key(|entry| {
                (
                    !entry.is_routine,
                    Reverse(entry.successors),
                    entry.stored.entry.id,
                )
            });
            due.extend(others.drain(..surplus));
        }
        let steps = |entry: &RankedEntry<'_>| -> Vec<Eviction> {
            let all = entry
                .stored
                .evictions(!entry.is_routine && !entry.has_expired(goal));
            all.take_while(|step| goal.ignores_pins || !self.is_pinned(step))
                .collect()
        };
        let mut evictions: Vec<_> = due.iter().flat_map(steps).collect();
        let mut freed: u64 = evictions.iter().map(|step| step.bytes).sum();
        if freed < goal.bytes {
            others.sort_by_key(|entry| (!entry.is_routine, !entry.is_being_restored, entry.stored.entry.id));
            for step in others.iter().flat_map(steps) {
                evictions.push(step);
                freed += step.bytes;
                if freed >= goal.bytes {
                    break;
                }
            }
        }
        evictions
    }
}

#[cfg(test)]
mod tests;
