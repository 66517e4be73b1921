//! The cleanup of a backup. Only restore points expire by time. Every other object is deleted because no remaining
//! restore point needs it.
//!
//! A restore point is a *dead end* if the newest one does not descend from it: the controllers had given it up, or the
//! active one changed before it knew that the restore point was stored. A dead end can be restored like any other. But it says
//! nothing about what later restore points need, and they do not cover its records.
//!
//! A listing may lack any object. So the oldest restore point must show by its own name that all earlier ones have expired.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use strom_types::{MetadataOffset, TopicIdPartition, WallMs};

use crate::names::{BackupObjectId, FullLogUploadId, RestorePointId};
use crate::restore_point::{PartitionEnd, RestorePoint};

/// Each cleanup lists the copies of one in this many partitions, and of about a thousand at most.
const SAMPLE_STEP_MIN: usize = 24;
const SAMPLE_MAX: usize = 1_000;

/// A cleanup deletes about one hour of restore points, plus this many. New pins and safe mode count only from the next one.
const BACKLOG_MAX: usize = 5_000;
const HOUR: Duration = Duration::from_secs(3_600);

/// A cluster that restores from the backup writes a new pin at this interval.
pub const PIN_INTERVAL: Duration = Duration::from_secs(3_600);
/// A pin counts for this time, so the restoring cluster may be down for a while.
const PIN_LIFETIME: Duration = Duration::from_secs(24 * 3_600);

/// When restore points expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExpiryTerms {
    /// `strom.backup.retention.ms`.
    pub retention: Duration,
    /// Restore points stay this much longer, so that a restore can end. Younger increments are never deleted, because
    /// their restore point may still be on its way to the object store.
    pub delay: Duration,
    /// By the broker's clock.
    pub now: WallMs,
    /// The oldest restore point from which a topic is being restored.
    pub pinned: Option<MetadataOffset>,
}

#[derive(Clone, Copy, Debug)]
struct ListedPoint {
    id: RestorePointId,
    /// By the object store's clock.
    age: Duration,
    is_dead_end: bool,
    /// A later dead end continues an earlier restore point, and may need what that one needs.
    is_bypassed: bool,
}

/// The restore points in the object store, up to the one that the broker has just written.
#[derive(Debug)]
pub struct Expiry {
    /// By index.
    points: Vec<ListedPoint>,
    /// When the object store received the newest one.
    store_time: WallMs,
    terms: ExpiryTerms,
    /// About this many restore points are deleted at most.
    deletions_max: usize,
}

impl Expiry {
    /// `listed` has the restore points with the times at which the object store received them, from one or
    /// more listings. `None` if it lacks `newest`: such a listing is no evidence of anything.
    pub fn new(
        mut listed: Vec<(RestorePointId, WallMs)>,
        newest: RestorePointId,
        terms: ExpiryTerms,
    ) -> Option<Self> {
        listed.retain(|(id, _)| id.index <= newest.index);
        listed.sort_unstable_by_key(|(id, modified)| (*id, Reverse(*modified)));
        listed.dedup_by_key(|(id, _)| *id);
        let (_, store_time) = *listed.iter().find(|(id, _)| id.index == newest.index)?;
        // From the newest one back, each name leads to the restore point that it continues.
        let mut next: Option<RestorePointId> = None;
        let mut first_fork = WallMs(i64::MAX);
        let points = listed.into_iter().rev().map(|(id, modified)| {
            let is_bypassed = first_fork < id.time;
            let may_be_continued = next.is_some_and(|next| next.previous_until >= Some(id.time));
            if may_be_continued || next.is_none() {
                next = Some(id);
            } else {
                first_fork = first_fork.min(id.previous_until.unwrap_or(id.time));
            }
            // If the clock went back before this one, the names prove nothing.
            let is_continued = may_be_continued && id.previous_until < Some(id.time);
            ListedPoint {
                id,
                age: store_time.since(modified),
                is_dead_end: !is_continued,
                is_bypassed,
            }
        });
        let mut points: Vec<ListedPoint> = points.collect();
        points.reverse();
        Some(Expiry {
            deletions_max: points.iter().filter(|point| point.age <= HOUR).count() + BACKLOG_MAX,
            points,
            store_time,
            terms,
        })
    }

    /// Keeps the restore point that another cluster has pinned, unless the pin has lapsed. Returns whether it counts.
    pub fn pin(&mut self, index: MetadataOffset, modified: WallMs) -> bool {
        let counts = self.store_time.since(modified) <= PIN_LIFETIME;
        if counts {
            self.terms.pinned = Some(self.terms.pinned.map_or(index, |pinned| pinned.min(index)));
        }
        counts
    }

    /// The number of restore points that are older than `limit`, by the broker's clock and by that of the object store.
    /// A restore point is at least as old as later ones, whatever its own times are.
    fn count_older(&self, limit: Duration) -> usize {
        let is_older = |point: &ListedPoint| point.age.min(self.terms.now.since(point.id.time)) > limit;
        self.points.iter().rposition(is_older).map_or(0, |last| last + 1)
    }

    /// The restore points that can become the oldest one, the best one first. Use the first that can be read.
    pub fn oldest_candidates(&self) -> impl Iterator<Item = RestorePointId> + '_ {
        let kept = self.terms.retention.saturating_add(self.terms.delay);
        let expired = self.count_older(kept);
        let follows_expired = self.points.get(expired).is_some_and(|first| {
            first.id.previous_until.is_none_or(|until| {
                let age_in_store = first.age.saturating_add(first.id.time.since(until));
                age_in_store.min(self.terms.now.since(until)) > kept
            })
        });
        let is_suitable = |point: &&ListedPoint| {
            !point.is_dead_end
                && !point.is_bypassed
                && self.terms.pinned.is_none_or(|pinned| point.id.index <= pinned)
        };
        // A restore point before a younger one may still be on its way.
        let settled = self.count_older(self.terms.delay);
        let count = settled.min(expired + usize::from(follows_expired));
        let candidates = self.points.iter().take(count);
        // The first suitable one at the limit is the best. A long run of dead ends can begin before it.
        let limit = self.deletions_max;
        let candidates = candidates.clone().skip(limit).chain(candidates.take(limit).rev());
        candidates.filter(is_suitable).map(|point| point.id)
    }

    /// Moves on to later candidates, because the best one cannot be read. For example, a rule of the bucket has archived
    /// the old restore points. Each cleanup would fail at the same one. Returns `false` if there are no later ones.
    pub fn skip_unreadable(&mut self) -> bool {
        let has_more = self.deletions_max < self.points.len();
        self.deletions_max += BACKLOG_MAX;
        has_more
    }

    /// The listed restore points to delete if `oldest` stays, oldest first.
    fn before(&self, oldest: RestorePointId) -> impl Iterator<Item = RestorePointId> + '_ {
        let ids = self.points.iter().map(|point| point.id);
        ids.take_while(move |id| id.index < oldest.index)
    }

    /// What is needed once the restore points before `oldest` are deleted. `None`: all stay.
    pub fn needed<'a>(
        &self,
        oldest: Option<&'a RestorePoint>,
        newest: &'a RestorePoint,
    ) -> NeededObjects<'a> {
        let settled = self.count_older(self.terms.delay).checked_sub(1);
        let settled = settled.and_then(|last| self.points.get(last));
        let young = settled.map_or(0, |point| point.id.index.get().saturating_add(1));
        let dead_ends = self.points.iter().filter(|point| point.is_dead_end);
        let first = |compacted| {
            oldest.map_or(MetadataOffset(0), |oldest| {
                oldest.first_increment(|end| end.is_compacted == compacted)
            })
        };
        // The increments of an outdated partition are among the kept ones, except at feature level 8.
        let not_in_segments = newest.first_increment(|end| !end.is_compacted && end.outdated_since.is_none());
        NeededObjects {
            oldest,
            newest,
            compacted: first(true),
            segmented: first(false),
            not_in_segments: not_in_segments.min(MetadataOffset(young)),
            dead_ends: dead_ends.map(|point| point.id.index).collect(),
        }
    }
}

/// The order in which restore points are deleted. Each goes after its predecessor, even if no listing has that one, so
/// the remaining ones have no holes.
#[derive(Debug)]
pub struct ExpiredPoints {
    /// The predecessors to look for.
    indexes: Range<MetadataOffset>,
    pending: BTreeSet<RestorePointId>,
    known: BTreeSet<RestorePointId>,
}

impl ExpiredPoints {
    /// `oldest` stays. `former` is the one that the last cleanup has left, if it is known.
    pub fn new(expiry: &Expiry, former: Option<RestorePointId>, oldest: &RestorePoint) -> Self {
        let known = BTreeSet::from_iter(expiry.before(oldest.id));
        let mut points = ExpiredPoints {
            indexes: former.map_or(MetadataOffset(0), |id| id.index)..oldest.id.index,
            pending: known.clone(),
            known,
        };
        points.add_predecessor(oldest);
        points
    }

    /// The next one to read. It may be deleted already.
    pub fn pop(&mut self) -> Option<RestorePointId> {
        self.pending.pop_first()
    }

    /// Whether a restore point from [`pop`](Self::pop) must wait for its predecessor. It is then returned again later.
    pub fn postpone(&mut self, point: &RestorePoint) -> bool {
        let must_wait = self.add_predecessor(point);
        self.pending.extend(must_wait.then_some(point.id));
        must_wait
    }

    fn add_predecessor(&mut self, point: &RestorePoint) -> bool {
        let previous = point.previous.filter(|id| self.indexes.contains(&id.index));
        previous.is_some_and(|id| self.known.insert(id) && self.pending.insert(id))
    }
}

/// The objects that the remaining restore points need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NeededObjects<'a> {
    oldest: Option<&'a RestorePoint>,
    newest: &'a RestorePoint,
    /// The first increments of each kind that any restore point can need.
    compacted: MetadataOffset,
    segmented: MetadataOffset,
    /// Segments have the records of earlier increments, except for the kept ones and those of dead ends.
    not_in_segments: MetadataOffset,
    dead_ends: BTreeSet<MetadataOffset>,
}

impl NeededObjects<'_> {
    /// Whether an object other than a restore point is needed.
    pub fn contain(&self, object: &BackupObjectId) -> bool {
        match object {
            BackupObjectId::RestorePoint(_) => true,
            BackupObjectId::Metadata(index) => self.oldest.is_none_or(|oldest| *index >= oldest.metadata),
            BackupObjectId::Increments(id) if id.compacted => id.index >= self.compacted,
            BackupObjectId::Increments(id) => {
                let kept = &self.newest.kept_increments;
                let is_only_source =
                    self.dead_ends.contains(&id.index) || kept.iter().any(|kept| kept.contains(id.index));
                id.index >= self.not_in_segments || id.index >= self.segmented && is_only_source
            }
        }
    }

    /// Whether restore points can do without this object only because segments should have its records. Look for these
    /// segments before you delete it.
    pub fn is_replaced(&self, object: &BackupObjectId) -> bool {
        matches!(object, BackupObjectId::Increments(id) if !id.compacted && id.index >= self.segmented)
            && !self.contain(object)
    }

    /// The partitions whose copies to list: those with other copies than in the `expired` restore point, and a random
    /// sample. The sample finds what a failed cleanup or a late upload has left.
    pub fn with_unneeded_copies(
        &self,
        expired: Option<&RestorePoint>,
        random: usize,
    ) -> Vec<TopicIdPartition> {
        let Some(oldest) = self.oldest else {
            return Vec::new();
        };
        let step = (oldest.partitions.len() / SAMPLE_MAX).max(SAMPLE_STEP_MIN);
        let basis = |end: &PartitionEnd| end.is_compacted.then_some((end.copy, end.first_increment));
        let listed = oldest
            .partitions
            .iter()
            .enumerate()
            .filter(|(position, (key, end))| {
                position % step == random % step
                    || expired
                        .is_some_and(|expired| expired.partitions.get(key).and_then(basis) != basis(end))
            });
        listed.map(|(_, (key, _))| *key).collect()
    }

    pub fn contain_copy(&self, partition: TopicIdPartition, copy: FullLogUploadId) -> bool {
        let named_by = |point: &RestorePoint| Some(point.partitions.get(&partition)?.copy?.id);
        let Some(oldest) = self.oldest else {
            return true;
        };
        let is_named = [oldest, self.newest].map(named_by).contains(&Some(copy));
        let may_be_named_later = match copy.index() {
            // The partition may have been waiting for this copy.
            _ if oldest
                .partitions
                .get(&partition)
                .is_some_and(|end| end.is_outdated) =>
            {
                true
            }
            // Leaders give up a copy unless the increments at its end are still needed.
            Some(index) => {
                let end = oldest.partitions.get(&partition).filter(|end| end.is_compacted);
                index >= end.and_then(|end| end.first_increment).unwrap_or(oldest.id.index)
            }
            // Of feature level 8. After an unclean leader election, a later copy can be shorter.
            None => named_by(oldest)
                .is_none_or(|named| named.index().is_none() || copy.end_offset >= named.end_offset),
        };
        is_named || may_be_named_later
    }
}

#[cfg(test)]
mod tests;
