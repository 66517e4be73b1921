//! Decides which offsets of a group to commit here, and which to commit at the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_types::{GroupSide, Mono, Offset};

use super::delivered_range::within;
use super::{DeliveredRange, GroupAtTarget, GroupFacts, GroupMode, GroupTracker, SourceCommit};

/// Copies are written again after this time, or they would expire here.
const REFRESH_AFTER: Duration = Duration::from_secs(6 * 3_600);

/// The offsets to commit here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetCopy<K> {
    pub commits: BTreeMap<K, Offset>,
    /// What a share group has received after the offsets in `commits`.
    pub ranges: BTreeMap<K, Vec<DeliveredRange>>,
    /// The end of a partition is unknown, so its offset is left out.
    pub lacks_ends: bool,
    /// The partitions whose records are not known to be here up to the group's offset and its last range.
    pub uncopied: BTreeSet<K>,
}

impl<K: Ord + Clone> OffsetCopy<K> {
    /// Fails with a partition whose records the group has to wait for. They never arrive for an offset after the source's
    /// end, which anyone can commit. Such offsets are returned, to be committed unchanged: `auto.offset.reset` then applies
    /// as it would at the source. `source_ends` must have been read after the offsets.
    pub fn out_of_range(
        &self,
        facts: &GroupFacts<K>,
        source_ends: &BTreeMap<K, Offset>,
    ) -> Result<BTreeMap<K, Offset>, K> {
        let offsets =
            self.uncopied.iter().map(
                |key| match facts.source.offsets.get(key).zip(source_ends.get(key)) {
                    Some((commit, end)) if commit.offset > *end => Ok((key.clone(), commit.offset)),
                    _ => Err(key.clone()),
                },
            );
        offsets.collect()
    }
}

impl<K: Ord> GroupAtTarget<K> {
    /// Whether the group could continue in a partition that begins at `start`. Otherwise `auto.offset.reset` would
    /// apply, which may skip all records. So the source's offset is then copied without waiting for the group's output.
    pub fn has_valid_offset(&self, key: &K, start: Option<Offset>) -> bool {
        self.offsets.get(key).is_some_and(|offset| Some(*offset) >= start)
    }
}

impl<K: Ord + Clone> GroupTracker<K> {
    fn is_stale(&self, now: Mono) -> bool {
        self.refreshed_at.is_none_or(|at| now.since(at) >= REFRESH_AFTER)
    }

    /// The partitions whose ends [`copy`](Self::copy) needs.
    pub fn differing(&self, now: Mono, facts: &GroupFacts<K>) -> Vec<K> {
        self.differing_positions(now, facts)
            .map(|(key, ..)| key.clone())
            .collect()
    }

    fn differing_positions<'a>(
        &'a self,
        now: Mono,
        facts: &'a GroupFacts<K>,
    ) -> impl Iterator<Item = (&'a K, SourceCommit, Offset)> {
        let is_stale = self.is_stale(now);
        facts.source.offsets.iter().filter_map(move |(key, commit)| {
            let position = commit
                .position_here()
                .filter(|_| !self.superseded.contains_key(key))?;
            let has_ranges = facts.source.ranges.contains_key(key) || self.ranges.contains_key(key);
            (is_stale || has_ranges || facts.here.offsets.get(key) != Some(&position))
                .then_some((key, *commit, position))
        })
    }

    /// No offset lies after the end of the records that both clusters are known to have. `is_last` is for the copy right
    /// before the group begins here.
    pub fn copy(
        &self,
        now: Mono,
        facts: &GroupFacts<K>,
        ends: &BTreeMap<K, Offset>,
        is_last: bool,
    ) -> OffsetCopy<K> {
        let mut copy = OffsetCopy {
            commits: BTreeMap::new(),
            ranges: BTreeMap::new(),
            lacks_ends: false,
            uncopied: BTreeSet::new(),
        };
        for (key, commit, source) in self.differing_positions(now, facts) {
            let Some(&end) = ends.get(key) else {
                copy.lacks_ends = true;
                continue;
            };
            let ranges = facts
                .source
                .ranges
                .get(key)
                .map(Vec::as_slice)
                .unwrap_or_default();
            let received_end = ranges.iter().map(|range| range.last.saturating_add(1)).max();
            let received_end = received_end.and_then(|offset| commit.role.position_here(offset));
            let received_end = received_end.unwrap_or(source).max(source);
            copy.uncopied.extend((received_end > end).then(|| key.clone()));
            // After a failover, other records get the offsets from `end` on.
            let ranges = Some(within(ranges, source..received_end.min(end))).filter(|all| !all.is_empty());
            let (wanted, before) = (source.min(end), self.known_position(key, commit.role));
            let is_due = match facts.here.offsets.get(key) {
                None => true,
                // If the source's offset is copied already, a client without membership was reset here.
                Some(&here) if wanted > here => {
                    is_last || before != Some(source) || self.uncopied.contains(key)
                }
                Some(&here) if wanted == here => {
                    self.is_stale(now)
                        || ranges.as_ref() != self.ranges.get(key)
                        || (is_last && ranges.is_some())
                }
                // A new leader has not confirmed its reverse copy yet.
                Some(&here) if here <= source => false,
                // The group has read the records in between here. Only a reset at the source sets it back.
                Some(_) if facts.here.side == GroupSide::Returned => {
                    before.is_some_and(|before| source < before) || self.outdated.contains_key(key)
                }
                // A client without membership has committed here, or the group was reset at the source.
                Some(_) => is_last || before.is_some_and(|before| source != before),
            };
            if is_due {
                copy.commits.insert(key.clone(), wanted);
                copy.ranges.extend(ranges.map(|ranges| (key.clone(), ranges)));
            }
        }
        copy
    }

    /// Call this when the offsets of `copy` are committed here.
    pub fn record_copy(&mut self, now: Mono, facts: &GroupFacts<K>, copy: &OffsetCopy<K>) {
        self.ranges.retain(|key, _| !copy.commits.contains_key(key));
        self.ranges.extend(copy.ranges.clone());
        self.uncopied.extend(copy.uncopied.iter().cloned());
        // Otherwise a reset in a partition that was left out would be forgotten.
        if !copy.lacks_ends {
            self.record_source(&facts.source.offsets);
            self.uncopied.clone_from(&copy.uncopied);
            if self.is_stale(now) {
                self.refreshed_at = Some(now);
            }
        }
    }

    /// The partitions whose ends [`unsent`](Self::unsent) needs.
    pub fn changed(&self, here: &GroupAtTarget<K>) -> Vec<K> {
        let offsets = here.offsets.iter().filter(|_| here.side == GroupSide::Here);
        let changed = offsets.filter(|(key, offset)| self.sent.get(*key) != Some(*offset));
        changed.map(|(key, _)| key.clone()).collect()
    }

    /// The offsets that the source may lack. None of them lies after the end of the records that both clusters are known
    /// to have, where a consumer would lose its position. Such an offset follows the end until it is reached.
    pub fn unsent(&self, here: &GroupAtTarget<K>, ends: &BTreeMap<K, Offset>) -> BTreeMap<K, Offset> {
        let unsent = self.changed(here).into_iter().filter_map(|key| {
            let (offset, sent) = (*here.offsets.get(&key)?, self.sent.get(&key).copied());
            let wanted = offset.min(*ends.get(&key)?);
            // The end steps back when the partition gets another leader.
            (wanted == offset || sent < Some(wanted)).then_some((key, wanted))
        });
        unsent.collect()
    }

    /// Which of the `unsent` offsets to commit at the source, given those that it has now. `None` if the group has gone
    /// back, so that the source's offsets are the newer ones.
    pub fn reverse_commits(
        &self,
        here: &GroupAtTarget<K>,
        unsent: &BTreeMap<K, Offset>,
        source: &BTreeMap<K, SourceCommit>,
    ) -> Option<BTreeMap<K, Offset>> {
        if !here.has_members && self.has_read_on(GroupMode::Forwarding, here, source) {
            return None;
        }
        let commits = unsent.iter().filter(|(key, wanted)| {
            let Some(commit) = source.get(*key) else {
                return true;
            };
            // An offset is only lowered if it has changed here, and not at the source.
            let has_changed = self.sent.contains_key(*key) && here.offsets.get(*key) == Some(*wanted);
            let is_handled = self.known_position(key, commit.role) == Some(commit.offset);
            **wanted > commit.offset || (**wanted < commit.offset && has_changed && is_handled)
        });
        Some(commits.map(|(key, offset)| (key.clone(), *offset)).collect())
    }

    /// Whether the source is believed to have offsets of this cluster.
    pub fn has_sent(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Call this when `commits` have succeeded. `source` are the source's offsets before them.
    pub fn record_sent(
        &mut self,
        here: &GroupAtTarget<K>,
        unsent: &BTreeMap<K, Offset>,
        commits: BTreeMap<K, Offset>,
        source: &BTreeMap<K, SourceCommit>,
    ) {
        let reached = |key: &K| Some(source.get(key)?.offset.min(*here.offsets.get(key)?));
        let reached = unsent.keys().filter_map(|key| Some((key.clone(), reached(key)?)));
        self.sent.extend(reached.chain(commits.clone()));
        if !self.has_read_on(GroupMode::Forwarding, here, source) {
            self.record_source(source);
        }
        self.source.get_or_insert_default().extend(commits);
    }
}
