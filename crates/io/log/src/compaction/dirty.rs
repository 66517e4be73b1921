//! Finds the segments of a log that may be compacted, and decides whether a pass should run.

use strom_records::{BatchHeader, HEADER_LEN};
use strom_types::{Offset, WallMs};

use super::{CompactionTerms, Dirtiness};
use crate::error::LogError;
use crate::log::{Log, LogState, Phase, SourceSegment};
use crate::segment::SegmentFile;
use crate::wal::Wal;

/// The segments that a pass may compact.
pub(super) struct CleanableSegments {
    /// Oldest first, without gaps in between.
    pub(super) sources: Vec<SourceSegment>,
    pub(super) first_dirty: Offset,
    pub(super) tombstones_until_ms: i64,
    /// [`LogState::generation`] when they were found.
    pub(super) generation: u64,
}

impl CleanableSegments {
    pub(super) fn of(log: &Log, terms: &CompactionTerms) -> Result<Option<CleanableSegments>, LogError> {
        let mut cleanable = {
            let state = log.state.lock();
            if !matches!(state.phase, Phase::Open) || state.is_cut_pending {
                return Ok(None);
            }
            // The caller may not know of a transaction that has begun below its bound.
            let undecided = state.producers.first_unstable(terms.below);
            let below = undecided.map_or(terms.below, |first| first.min(terms.below));
            state.cleanable(below, &log.files.dir.wal)
        };
        if terms.config.min_compaction_lag_ms > 0 {
            let mut old = 0;
            for source in &cleanable.sources {
                if source.end > cleanable.first_dirty
                    && terms.is_too_young(WallMs(log.newest(source.base)?.ms()))
                {
                    break;
                }
                old += 1;
            }
            cleanable.sources.truncate(old);
        }
        Ok(Some(cleanable))
    }

    pub(super) fn dirty(&self) -> impl Iterator<Item = &SourceSegment> {
        self.sources.iter().filter(|source| source.end > self.first_dirty)
    }

    /// Whether the oldest dirty record has waited for longer than `max.compaction.lag.ms`.
    fn has_waited(&self, log: &Log, terms: &CompactionTerms) -> Result<bool, LogError> {
        let due = terms.now.0.saturating_sub(terms.config.max_compaction_lag_ms);
        if due <= 0 {
            return Ok(false);
        }
        for source in self.dirty().filter(|source| source.size > 0) {
            let path = SegmentFile::Log.path(log.path(), source.base);
            let head = log.files.dir.storage.open(&path, false);
            let head = head.and_then(|file| file.read_at(0, HEADER_LEN));
            let head = match head {
                // Retention has deleted the segment meanwhile.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                head => head.map_err(|error| LogError::io("read", &path, error))?,
            };
            let first = BatchHeader::parse(&head).map_or(-1, |header| header.max_timestamp);
            if (1..due).contains(&first) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn dirty_ratio(&self) -> f64 {
        let dirty: u64 = self.dirty().map(|source| source.size).sum();
        let all: u64 = self.sources.iter().map(|source| source.size).sum();
        dirty as f64 / all.max(1) as f64
    }
}

impl Log {
    /// How dirty the log is. `None` for a log whose files have not been read since the start: nothing has changed in
    /// it.
    pub fn dirtiness(&self, terms: &CompactionTerms) -> Result<Option<Dirtiness>, LogError> {
        let Some(cleanable) = CleanableSegments::of(self, terms)? else {
            return Ok(None);
        };
        let ratio = cleanable.dirty_ratio();
        let until = cleanable.tombstones_until_ms;
        let has_expired = until > 0 && terms.has_passed(until) && !cleanable.sources.is_empty();
        let is_due = ratio > terms.config.min_cleanable_dirty_ratio
            || (has_expired && terms.may_drop_tombstones)
            || cleanable.has_waited(self, terms)?;
        Ok(Some(Dirtiness { ratio, is_due }))
    }

    /// Whether a log that has not been used since a clean stop may have something to compact, according to what that
    /// stop recorded.
    pub fn awaits_cleaner(&self, now: WallMs) -> bool {
        let is_closed = match &self.state.lock().phase {
            Phase::Closed(entry) => entry.log_start < entry.recovery.offset,
            _ => false,
        };
        let noted = || self.files.dir.oldest_segment_of(self.id());
        is_closed && noted().is_none_or(|noted| noted.cleanable_from_ms <= now.0)
    }
}

impl LogState {
    /// Complete segments that are synced and lie wholly below `below`. Leaves out segments that a replay of the
    /// write-ahead log could still write to, and those before the log start, which are about to be removed.
    pub(super) fn cleanable(&self, below: Offset, wal: &Wal<Log>) -> CleanableSegments {
        let start = self.offsets.start;
        let followed = self.segments.iter().zip(self.segments.iter().skip(1));
        let sources = followed
            .skip_while(|(_, next)| next.base_offset <= start)
            .take_while(|(segment, next)| {
                segment.base_offset < self.offsets.written.segment_base
                    && next.base_offset <= self.offsets.durable.offset.min(below)
                    && segment.index.is_none()
                    && !wal.counts(segment.wal_seq)
            })
            .map(|(segment, next)| SourceSegment {
                base: segment.base_offset,
                end: next.base_offset,
                size: segment.size,
                has_aborted: segment.aborted.len() > 0,
            });
        CleanableSegments {
            sources: sources.collect(),
            first_dirty: self.cleaned.end.max(start),
            tombstones_until_ms: self.cleaned.tombstones_until_ms,
            generation: self.generation,
        }
    }

    /// When a pass may find something to do. 0 (at once) until a pass has covered the log's end, then the time when the
    /// tombstones expire.
    pub(crate) fn cleanable_from_ms(&self) -> i64 {
        match self.cleaned.tombstones_until_ms {
            _ if self.offsets.end > self.cleaned.end.max(self.offsets.start) => 0,
            0 => i64::MAX,
            until => until,
        }
    }

    /// Whether these segments are unchanged.
    pub(crate) fn has(&self, sources: &[SourceSegment], generation: u64) -> bool {
        let first = sources.first().map_or(0, |source| source.base);
        let at = self
            .segments
            .partition_point(|segment| segment.base_offset < first);
        let found = self.segments.iter().skip(at);
        let same = found.zip(sources).filter(|(segment, source)| {
            segment.base_offset == source.base && segment.size == source.size && segment.index.is_none()
        });
        self.generation == generation && same.count() == sources.len()
    }
}
