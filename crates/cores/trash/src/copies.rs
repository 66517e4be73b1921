//! Joins what one broker has of a partition to copies that it can restore, and finds their records during a restore.
//!
//! Records that retention, DeleteRecords or compaction have removed belong to the partition's history, which continues
//! in the live log. Every other entry is restored alone.

mod history;
#[cfg(test)]
mod tests;

use std::ops::Range;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{BrokerId, LeaderEpoch, Offset, TopicIdPartition, WallMs};

use crate::entry::{EntryId, Reason, TrashEntry};
use history::LogHistory;

#[derive(Clone, Debug)]
pub struct DirectoryEntry {
    /// Distinguishes the broker's log directories.
    pub dir: usize,
    pub entry: TrashEntry,
    pub remaining_ms: u64,
}

/// The log of the broker's replica.
#[derive(Clone, Debug)]
pub struct LiveLog {
    /// From the local log start to the high watermark. The last stable offset may be inside a committed transaction.
    pub offsets: Range<Offset>,
    /// Where the leader epochs begin, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    pub bytes: u64,
}

/// Deleted records in the object store.
#[derive(Clone, Debug)]
pub struct BucketRange {
    pub reason: Reason,
    /// Includes the segments after the deleted records.
    pub offsets: Range<Offset>,
    pub deleted_end: Offset,
    pub last_epoch: LeaderEpoch,
    pub bytes: u64,
    pub deleted_at: WallMs,
    pub remaining_ms: u64,
}

/// Everything that one broker has of a partition.
#[derive(Clone, Debug, Default)]
pub struct PartitionTrash {
    pub entries: Vec<DirectoryEntry>,
    pub live: Option<LiveLog>,
    pub bucket: Vec<BucketRange>,
    /// Records from this offset on may have left only the disk, because the topic is tiered.
    pub tiered_start: Option<Offset>,
    /// The partition is tiered, and only another broker can read from the object store.
    pub is_tiered_follower: bool,
    /// The object store may have more than `bucket`.
    pub is_bucket_unknown: bool,
    /// See [`EvictedCut`](crate::eviction::EvictedCut).
    pub has_evicted_cut: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordLocation {
    Entry {
        dir: usize,
        id: EntryId,
    },
    LiveLog,
    /// After the high watermark of the live log. The replica may still get the records.
    Uncommitted,
    Missing,
}

/// Where the records from some offset up to `end` are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocatedRange {
    pub location: RecordLocation,
    pub end: Offset,
}

/// Why a restore of uncompacted records has found offsets without records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MissingOriginals {
    /// They precede the listed originals, as in every topic that has been compacted for long, or the originals had
    /// gaps already, as in a mirror. The restore reports them.
    Unlisted,
    /// The restore continues only if the user allows missing records.
    Lost,
}

/// Whether a restore continues after the deleted records.
pub fn continues_in_log(reason: Reason) -> bool {
    matches!(reason, Reason::StartAdvanced | Reason::Compacted)
}

impl PartitionTrash {
    /// At most one copy for all cuts at the start, one for all compactions, and one for each other entry.
    pub fn copies(&self, broker: BrokerId, partition: TopicIdPartition, topic: &str) -> Vec<v1::TrashCopy> {
        let history = LogHistory::of(&self.entries, self.live.as_ref());
        let mut copies = Vec::new();
        // The object store may fill a follower's gaps, so its earlier start must not win against the leader's copy.
        let is_useful =
            |copy: &v1::TrashCopy| !(self.is_tiered_follower && (copy.has_gaps || copy.may_mix_histories));
        copies.extend(
            self.continued_copy(&history, Reason::StartAdvanced)
                .filter(is_useful),
        );
        copies.extend(self.continued_copy(&history, Reason::Compacted));
        let single = self
            .entries
            .iter()
            .filter(|held| !continues_in_log(held.entry.reason));
        copies.extend(single.filter_map(|held| self.single_copy(held)));
        if !copies.iter().any(|copy| copy.reason() == Reason::TopicDeleted) {
            copies.extend(
                self.bucket_range(Reason::TopicDeleted)
                    .map(|range| v1::TrashCopy {
                        // The last records were only on the disks.
                        has_gaps: true,
                        ..bucket_copy(range)
                    }),
            );
        }
        let diverged = self
            .bucket
            .iter()
            .filter(|range| range.reason == Reason::Truncated);
        copies.extend(diverged.map(bucket_copy));
        for copy in &mut copies {
            copy.topic_id = topic_id_bytes(partition.topic_id);
            copy.topic = topic.to_owned();
            copy.partition = partition.partition;
            copy.source.get_or_insert_default().broker_id = broker.get();
        }
        copies
    }

    /// Where a restore finds `offset` on the disks. Records move to the trash at any time, so the result is valid for
    /// one read. An unclean election replaces the history, so the caller compares the leader epoch of its last batch.
    pub fn locate(&self, reason: Reason, source: &v1::TrashSource, offset: Offset) -> LocatedRange {
        let history = match continues_in_log(reason) {
            true => LogHistory::of(&self.entries, self.live.as_ref()),
            false => LogHistory::of_entry(self.source_entry(source)),
        };
        history.locate(offset..source.end_offset)
    }

    /// From this offset on, the live log has records of leaders that were elected after the restore began.
    pub fn replaced_from(&self, source: &v1::TrashSource) -> Option<Offset> {
        let (known, mut epochs) = (source.leader_epoch?, self.live.as_ref()?.epochs.iter());
        epochs
            .find(|(epoch, _)| epoch.get() > known)
            .map(|(_, start)| *start)
    }

    /// Checks a read that has found this number of `records` at the offsets. An entry can vanish without a trace, and the
    /// compacted log has its offsets, too. So only the number of records shows that they are the originals.
    pub fn missing_originals(
        &self,
        reason: Reason,
        source: &v1::TrashSource,
        offsets: Range<Offset>,
        records: i64,
    ) -> Option<MissingOriginals> {
        if reason != Reason::Compacted || records >= offsets.end - offsets.start {
            return None;
        }
        let first = self.source_entry(source);
        let precedes_originals = first.is_some_and(|held| offsets.end <= held.entry.original_start);
        match source.entry_id == 0 || precedes_originals || self.has_originals(source, &offsets) {
            true => Some(MissingOriginals::Unlisted),
            false => Some(MissingOriginals::Lost),
        }
    }

    /// Whether a restore reads all these offsets from an entry of originals that lacks no segment.
    fn has_originals(&self, source: &v1::TrashSource, offsets: &Range<Offset>) -> bool {
        let range = self.locate(Reason::Compacted, source, offsets.start);
        offsets.end <= range.end
            && self.entries.iter().any(|held| {
                let (dir, id) = (held.dir, held.entry.id);
                range.location == RecordLocation::Entry { dir, id }
                    && held.entry.reason == Reason::Compacted
                    && !held.entry.lacks_segments
            })
    }

    fn source_entry(&self, source: &v1::TrashSource) -> Option<&DirectoryEntry> {
        self.entries
            .iter()
            .find(|held| held.entry.id == EntryId(source.entry_id))
    }

    fn bucket_range(&self, reason: Reason) -> Option<&BucketRange> {
        self.bucket
            .iter()
            .find(|range| range.reason == reason && !range.offsets.is_empty())
    }

    fn single_copy(&self, held: &DirectoryEntry) -> Option<v1::TrashCopy> {
        let (entry, mut copy) = (&held.entry, entry_copy(held));
        if entry.reason != Reason::TopicDeleted {
            return (!entry.offsets.is_empty()).then_some(copy);
        }
        match self.bucket_range(entry.reason) {
            Some(range) if range.offsets.start < entry.offsets.start => {
                begin_in_bucket(&mut copy, range);
                copy.bytes = copy.bytes.saturating_add(range.bytes);
                copy.has_gaps |= range.offsets.end < entry.offsets.start;
            }
            Some(_) => {}
            None => {
                copy.has_gaps |=
                    self.is_bucket_unknown && self.tiered_start.is_some() && entry.offsets.start > 0;
            }
        }
        Some(copy)
    }

    fn continued_copy(&self, history: &LogHistory<'_>, reason: Reason) -> Option<v1::TrashCopy> {
        let range = self.bucket_range(reason);
        // A tiered partition also cuts off the records that the bucket keeps.
        let is_evicted = self.has_evicted_cut
            && reason == Reason::StartAdvanced
            && range.is_none()
            && self.tiered_start.is_none();
        let mut copy = self
            .deleted_on_disks(history, reason)
            .or_else(|| range.map(bucket_copy))
            .or_else(|| history.start().filter(|_| is_evicted).map(empty_cut))?;
        copy.has_gaps |= is_evicted;
        // Holes separate the ranges.
        let ranges = || self.bucket.iter().filter(|range| range.reason == reason);
        if ranges().any(|range| history.lacks(range.offsets.clone())) {
            ranges().for_each(|range| begin_in_bucket(&mut copy, range));
            copy.bytes = copy.bytes.max(ranges().map(|range| range.bytes).sum());
            copy.has_gaps |= ranges().count() > 1;
        }
        let source = copy.source.get_or_insert_default();
        source.end_offset = source.end_offset.max(history.committed_end());
        let local = source.start_offset.max(source.remote_end_offset)..source.end_offset;
        copy.restored_bytes = history.bytes_from(local.start);
        copy.has_gaps |= history.lacks_segments_from(local.start) || history.lacks(local);
        copy.may_mix_histories = history.may_be_mixed(&self.entries);
        copy.last_epoch = copy.last_epoch.max(history.last_epoch().get());
        Some(copy)
    }

    /// Sums up the history's entries with this reason.
    fn deleted_on_disks(&self, history: &LogHistory<'_>, reason: Reason) -> Option<v1::TrashCopy> {
        let start = history.start()?;
        let kept = self
            .tiered_start
            .filter(|_| reason == Reason::StartAdvanced)
            .unwrap_or(Offset::MAX);
        let entries = history.entries(reason).map(|(held, end)| (held, end.min(kept)));
        let mut deleted = entries.filter(|(held, end)| held.entry.offsets.start.max(start) < *end);
        let (first, end) = deleted.next()?;
        let lacks_originals = |entry: &TrashEntry| {
            reason == Reason::Compacted
                && (entry.bytes == 0 || entry.original_start.max(start) < entry.offsets.start)
        };
        let mut copy = v1::TrashCopy {
            deleted_end_offset: end,
            original_start_offset: match reason {
                Reason::Compacted => start,
                _ => first.entry.original_start.min(start),
            },
            has_gaps: lacks_originals(&first.entry)
                || (first.entry.follows_eviction && self.bucket_range(reason).is_none()),
            ..entry_copy(first)
        };
        for (held, end) in deleted {
            copy.deleted_end_offset = copy.deleted_end_offset.max(end);
            copy.bytes = copy.bytes.saturating_add(held.entry.bytes);
            copy.deleted_ms = copy.deleted_ms.max(held.entry.deleted_at.0);
            copy.remaining_ms = copy.remaining_ms.min(held.remaining_ms);
            copy.has_gaps |= lacks_originals(&held.entry);
        }
        let source = copy.source.get_or_insert_default();
        (source.start_offset, source.end_offset) = (start, copy.deleted_end_offset);
        Some(copy)
    }
}

fn entry_copy(held: &DirectoryEntry) -> v1::TrashCopy {
    let entry = &held.entry;
    v1::TrashCopy {
        reason: entry.reason.into(),
        source: Some(v1::TrashSource {
            entry_id: entry.id.0,
            start_offset: entry.offsets.start,
            end_offset: entry.offsets.end,
            ..Default::default()
        }),
        deleted_end_offset: entry.offsets.end,
        original_start_offset: entry.original_start,
        last_epoch: entry.last_epoch.get(),
        bytes: entry.bytes,
        restored_bytes: entry.bytes,
        deleted_ms: entry.deleted_at.0,
        remaining_ms: held.remaining_ms,
        has_gaps: entry.lacks_segments,
        ..Default::default()
    }
}

fn empty_cut(log_start: Offset) -> v1::TrashCopy {
    v1::TrashCopy {
        reason: Reason::StartAdvanced.into(),
        source: Some(v1::TrashSource {
            start_offset: log_start,
            end_offset: log_start,
            ..Default::default()
        }),
        deleted_end_offset: log_start,
        original_start_offset: log_start,
        remaining_ms: u64::MAX,
        ..Default::default()
    }
}

fn bucket_copy(range: &BucketRange) -> v1::TrashCopy {
    let mut copy = v1::TrashCopy {
        reason: range.reason.into(),
        original_start_offset: range.offsets.start,
        bytes: range.bytes,
        deleted_ms: range.deleted_at.0,
        remaining_ms: range.remaining_ms,
        ..Default::default()
    };
    begin_in_bucket(&mut copy, range);
    copy
}

fn begin_in_bucket(copy: &mut v1::TrashCopy, range: &BucketRange) {
    let source = copy.source.get_or_insert_default();
    source.start_offset = match source.remote_end_offset {
        0 => range.offsets.start,
        _ => range.offsets.start.min(source.start_offset),
    };
    source.remote_end_offset = source.remote_end_offset.max(range.offsets.end);
    source.end_offset = source.end_offset.max(range.offsets.end);
    copy.deleted_end_offset = copy.deleted_end_offset.max(range.deleted_end);
    copy.original_start_offset = copy.original_start_offset.min(range.offsets.start);
    copy.last_epoch = copy.last_epoch.max(range.last_epoch.get());
    copy.remaining_ms = copy.remaining_ms.min(range.remaining_ms);
}
