//! The history of a partition on one broker: its last log, and the deleted records that belong to that log.
//!
//! An unclean election gives offsets to other records. So an entry counts only below each later truncation, below each
//! later log start that has moved back, and below the first newer leader epoch of the live log. Logs that have left
//! their directory earlier are never read, because their last records may not have been committed.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_types::{LeaderEpoch, Offset};

use super::{DirectoryEntry, LiveLog, LocatedRange, RecordLocation};
use crate::entry::{Reason, TrashEntry};

pub(super) struct LogHistory<'a> {
    /// Oldest first, each with the end of its offsets that count.
    entries: Vec<(&'a DirectoryEntry, Offset)>,
    live: Option<&'a LiveLog>,
}

impl<'a> LogHistory<'a> {
    pub(super) fn of_entry(held: Option<&'a DirectoryEntry>) -> Self {
        LogHistory {
            entries: held
                .map(|held| (held, held.entry.offsets.end))
                .into_iter()
                .collect(),
            live: None,
        }
    }

    pub(super) fn of(entries: &'a [DirectoryEntry], live: Option<&'a LiveLog>) -> Self {
        let ordered = oldest_first(entries);
        let last_epoch = live
            .map(live_epoch)
            .or(ordered.last().map(|held| held.entry.last_epoch));
        // The lowest log start after the current entry, and the offset from which records were replaced since then.
        let mut later_start = live.map_or(Offset::MAX, |log| log.offsets.start);
        let mut replaced = Offset::MAX;
        // Leaders have changed since the broker gave up a log, so it may have missed a truncation.
        let mut was_absent = false;
        let mut counted = Vec::new();
        for (age, held) in ordered.into_iter().rev().enumerate() {
            let entry = &held.entry;
            let has_other_epoch = Some(entry.last_epoch) != last_epoch;
            if has_other_epoch && log_start_after(entry).is_some_and(|start| later_start < start) {
                replaced = replaced.min(later_start);
            }
            let end = entry
                .offsets
                .end
                .min(replaced)
                .min(newer_epoch_start(live, entry));
            let counts = match entry.reason {
                Reason::StartAdvanced => true,
                Reason::Compacted => !was_absent || live.is_some_and(|log| is_confirmed(log, entry, end)),
                Reason::Truncated => {
                    replaced = replaced.min(entry.original_start);
                    false
                }
                _ => {
                    was_absent |= has_other_epoch;
                    age == 0 && live.is_none() && entry.reason != Reason::Damaged
                }
            };
            if counts && (entry.offsets.start < end || entry.reason == Reason::TopicDeleted) {
                counted.push((held, end));
            }
            if log_start_after(entry).is_some() {
                later_start = later_start.min(entry.original_start);
            }
        }
        counted.reverse();
        LogHistory {
            entries: counted,
            live,
        }
    }

    pub(super) fn entries(&self, reason: Reason) -> impl Iterator<Item = (&'a DirectoryEntry, Offset)> {
        self.entries
            .iter()
            .copied()
            .filter(move |(held, _)| held.entry.reason == reason)
    }

    /// Uncompacted segments may begin with records whose deletion has left the trash, so they come last.
    pub(super) fn start(&self) -> Option<Offset> {
        let entries = || self.entries.iter().map(|(held, _)| &held.entry);
        let logs = entries().filter(|entry| entry.reason != Reason::Compacted);
        let starts = logs
            .map(|entry| entry.offsets.start)
            .chain(self.live.map(|log| log.offsets.start));
        starts
            .min()
            .or_else(|| entries().map(|entry| entry.offsets.start).min())
    }

    /// Whether the broker has given up a log after a cut, and all it has of the next log is from newer leaders.
    pub(super) fn may_be_mixed(&self, entries: &[DirectoryEntry]) -> bool {
        let Some((cut, _)) = self.entries(Reason::StartAdvanced).next() else {
            return false;
        };
        let first_live = self.live.and_then(|log| log.epochs.first());
        let mut later_epoch = first_live.map(|(epoch, _)| *epoch);
        let newest_first = oldest_first(entries).into_iter().rev().map(|held| &held.entry);
        for entry in newest_first.take_while(|entry| entry.id != cut.entry.id) {
            let was_given_up = matches!(entry.reason, Reason::Moved | Reason::Stray | Reason::Damaged);
            if was_given_up && later_epoch.is_some_and(|later| later > entry.last_epoch) {
                return true;
            }
            later_epoch = Some(later_epoch.map_or(entry.last_epoch, |later| later.min(entry.last_epoch)));
        }
        false
    }

    /// The end of the live log or the deleted topic. 0 if the broker has neither.
    pub(super) fn committed_end(&self) -> Offset {
        let deleted = self.entries(Reason::TopicDeleted).map(|(_, end)| end);
        deleted
            .chain(self.live.map(|log| log.offsets.end))
            .max()
            .unwrap_or(0)
    }

    pub(super) fn last_epoch(&self) -> LeaderEpoch {
        let epochs = self.entries.iter().map(|(held, _)| held.entry.last_epoch);
        epochs
            .chain(self.live.map(live_epoch))
            .max()
            .unwrap_or(LeaderEpoch::NONE)
    }

    /// An upper limit.
    pub(super) fn bytes_from(&self, offset: Offset) -> u64 {
        let read = self.entries.iter().filter(|(_, end)| *end > offset);
        read.map(|(held, _)| held.entry.bytes)
            .fold(self.live.map_or(0, |log| log.bytes), u64::saturating_add)
    }

    pub(super) fn lacks_segments_from(&self, offset: Offset) -> bool {
        self.entries
            .iter()
            .any(|(held, end)| *end > offset && held.entry.lacks_segments)
    }

    pub(super) fn lacks(&self, offsets: Range<Offset>) -> bool {
        let mut ranges: Vec<Range<Offset>> = self.ranges().map(|(_, range)| range).collect();
        ranges.sort_by_key(|range| range.start);
        let extend = |end: Offset, range: &Range<Offset>| if range.contains(&end) { range.end } else { end };
        ranges.iter().fold(offsets.start, extend) < offsets.end
    }

    /// Locates the first of the offsets. The oldest entry wins, because it is the least compacted.
    pub(super) fn locate(&self, offsets: Range<Offset>) -> LocatedRange {
        let mut end = offsets.end;
        for (location, range) in self.ranges() {
            if range.contains(&offsets.start) {
                let end = end.min(range.end);
                return LocatedRange { location, end };
            }
            if range.start > offsets.start {
                end = end.min(range.start);
            }
        }
        let location = match self.live {
            Some(log) if offsets.start >= log.offsets.start => RecordLocation::Uncommitted,
            _ => RecordLocation::Missing,
        };
        LocatedRange { location, end }
    }

    fn ranges(&self) -> impl Iterator<Item = (RecordLocation, Range<Offset>)> {
        let entries = self.entries.iter().map(|(held, end)| {
            let (dir, id) = (held.dir, held.entry.id);
            (RecordLocation::Entry { dir, id }, held.entry.offsets.start..*end)
        });
        entries.chain(
            self.live
                .map(|log| (RecordLocation::LiveLog, log.offsets.clone())),
        )
    }
}

/// Ids order the entries of one directory. Between directories, the log's progress decides.
fn oldest_first(entries: &[DirectoryEntry]) -> Vec<&DirectoryEntry> {
    let mut by_id: Vec<&DirectoryEntry> = entries.iter().collect();
    by_id.sort_by_key(|held| held.entry.id);
    let (mut reached, mut ordered) = (BTreeMap::new(), Vec::new());
    for held in by_id {
        let entry = &held.entry;
        let is_last = entry.reason == Reason::TopicDeleted;
        let progress = (is_last, entry.last_epoch, entry.log_end, log_start_after(entry));
        let highest = reached.entry(held.dir).or_insert(progress);
        *highest = progress.max(*highest);
        ordered.push((*highest, held));
    }
    ordered.sort_by_key(|(progress, _)| *progress);
    ordered.into_iter().map(|(_, held)| held).collect()
}

/// `None` if the entry does not show where the log began.
fn log_start_after(entry: &TrashEntry) -> Option<Offset> {
    match entry.reason {
        Reason::StartAdvanced => Some(entry.offsets.end),
        // A damaged entry may be only the tail of a log.
        Reason::Compacted | Reason::Truncated | Reason::Damaged => None,
        _ => Some(entry.original_start),
    }
}

fn live_epoch(log: &LiveLog) -> LeaderEpoch {
    log.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
}

fn newer_epoch_start(live: Option<&LiveLog>, entry: &TrashEntry) -> Offset {
    let newer = live.and_then(|log| log.epochs.iter().find(|(epoch, _)| *epoch > entry.last_epoch));
    newer.map_or(Offset::MAX, |(_, start)| *start)
}

/// Whether the live log shows that no newer leader has written below `end`.
fn is_confirmed(log: &LiveLog, entry: &TrashEntry, end: Offset) -> bool {
    let has_older_epoch = log
        .epochs
        .first()
        .is_some_and(|(epoch, _)| *epoch <= entry.last_epoch);
    has_older_epoch && end <= log.offsets.end
}
