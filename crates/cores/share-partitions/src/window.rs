//! The records in flight, as runs of consecutive records with the same state.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::{Mono, Offset};

use crate::key_order::KeyOrder;
use crate::record::{Record, RecordState};

/// Limits the records that are held, delayed, or wait for their key or their dead letter. At most one run of finished
/// records follows each of them. So the stored state has at most 20,000 batches, which is the coordinator's limit.
pub(crate) const UNFINISHED_MAX: u64 = 10_000;

/// All offsets from `start` to `end`. Neighbouring runs are different, so the number of runs is bounded by the number
/// of changes and not by the number of records.
#[derive(Default)]
pub(crate) struct Window {
    start: Offset,
    end: Offset,
    runs: BTreeMap<Offset, Run>,
    /// Where runs of available records begin.
    available: BTreeSet<Offset>,
    /// The deadline and the first offset of each run that has one.
    deadlines: BTreeSet<(Mono, Offset)>,
    counts: Counts,
    /// If records with the same key are delivered in order.
    pub(crate) keys: Option<KeyOrder>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Run {
    last: Offset,
    record: Record,
}

/// Number of offsets in the window.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) finished: u64,
    pub(crate) acquired: u64,
}

/// A run, or the part of it that a caller asked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordRange {
    pub(crate) first: Offset,
    pub(crate) last: Offset,
    pub(crate) record: Record,
}

impl RecordRange {
    pub(crate) fn len(&self) -> u64 {
        count(self.first, self.last)
    }

    /// The first `records` of the piece.
    pub(crate) fn take(self, records: u64) -> Option<RecordRange> {
        let records = i64::try_from(records.min(self.len())).ok()?;
        let last = self.first + records - 1;
        (records > 0).then_some(RecordRange { last, ..self })
    }
}

/// Number of offsets from `first` to `last`.
pub(crate) fn count(first: Offset, last: Offset) -> u64 {
    if last < first { 0 } else { last.abs_diff(first) + 1 }
}

impl Window {
    pub(crate) fn new(start: Offset) -> Window {
        Window {
            start,
            end: start,
            ..Window::default()
        }
    }

    /// The first offset that is not finished.
    pub(crate) fn start(&self) -> Offset {
        self.start
    }

    /// The first offset that was never fetched.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    /// How many further records may enter the window.
    pub(crate) fn room(&self) -> u64 {
        UNFINISHED_MAX.saturating_sub(count(self.start, self.end - 1) - self.counts.finished)
    }

    pub(crate) fn first_available(&self) -> Option<Offset> {
        self.available.first().copied()
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// A run whose deadline has passed.
    pub(crate) fn due(&self, now: Mono) -> Option<RecordRange> {
        let (deadline, first) = *self.deadlines.first()?;
        if deadline > now {
            return None;
        }
        self.pieces(first, self.end).next()
    }

    /// The records from `first` to `last` that are in the window.
    pub(crate) fn pieces(&self, first: Offset, last: Offset) -> impl Iterator<Item = RecordRange> + '_ {
        let first = first.max(self.start);
        let from = self.runs.range(..=first).next_back().map_or(first, |(at, _)| *at);
        let runs = self.runs.range(from..).take_while(move |(at, _)| **at <= last);
        runs.map(move |(at, run)| RecordRange {
            first: (*at).max(first),
            last: run.last.min(last),
            record: run.record,
        })
        .filter(|piece| piece.first <= piece.last)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = RecordRange> + '_ {
        self.pieces(self.start, self.end)
    }

    /// Gives records a new state where `change` returns one. Returns the number of changed records.
    pub(crate) fn update(
        &mut self,
        first: Offset,
        last: Offset,
        mut change: impl FnMut(&Record) -> Option<Record>,
    ) -> u64 {
        let changes = self
            .pieces(first, last)
            .filter_map(|piece| change(&piece.record).map(|record| RecordRange { record, ..piece }));
        let changes: Vec<RecordRange> = changes.collect();
        changes.iter().map(|piece| self.replace(*piece)).sum()
    }

    /// Gives the records of a piece, which must still have the same state, a new one.
    pub(crate) fn set(&mut self, piece: RecordRange, record: Record) {
        self.replace(RecordRange { record, ..piece });
    }

    /// Adds records at the end.
    pub(crate) fn extend(&mut self, last: Offset, record: Record) {
        let first = self.end;
        if last < first {
            return;
        }
        self.end = last + 1;
        self.insert(first, Run { last, record });
        self.merge_at(first);
    }

    /// Drops finished records at the start.
    pub(crate) fn advance(&mut self) {
        while let Some((&first, run)) = self.runs.first_key_value()
            && run.record.is_finished()
        {
            self.start = run.last + 1;
            self.remove(first);
        }
        if let Some(keys) = &mut self.keys {
            keys.forget_below(self.start);
        }
    }

    /// Drops all records below `start`.
    pub(crate) fn drop_below(&mut self, start: Offset) {
        while let Some((&first, _)) = self.runs.first_key_value()
            && first < start
            && let Some(run) = self.remove(first)
        {
            if run.last >= start {
                self.insert(start, run);
            }
        }
        self.start = self.start.max(start);
        self.end = self.end.max(start);
        if let Some(keys) = &mut self.keys {
            keys.forget_below(start);
        }
    }

    /// Changes a part of one run.
    fn replace(&mut self, piece: RecordRange) -> u64 {
        let Some((&at, _)) = self.runs.range(..=piece.first).next_back() else {
            return 0;
        };
        let Some(old) = self.remove(at) else {
            return 0;
        };
        if at < piece.first {
            let last = piece.first - 1;
            self.insert(at, Run { last, ..old });
        }
        if piece.last < old.last {
            self.insert(piece.last + 1, old);
        }
        let (last, record) = (piece.last, piece.record);
        self.insert(piece.first, Run { last, record });
        if let Some(keys) = &mut self.keys
            && old.record.phase() != record.phase()
        {
            keys.change(piece.first, piece.last, record.phase());
        }
        self.merge_at(piece.last + 1);
        self.merge_at(piece.first);
        piece.len()
    }

    /// Joins the run that begins at `at` with the one before it, if both have the same state.
    fn merge_at(&mut self, at: Offset) {
        let Some(run) = self.runs.get(&at).copied() else {
            return;
        };
        let Some((&before, previous)) = self.runs.range(..at).next_back() else {
            return;
        };
        if previous.record == run.record {
            self.remove(at);
            self.remove(before);
            self.insert(before, run);
        }
    }

    fn insert(&mut self, first: Offset, run: Run) {
        if run.record.state == RecordState::Available {
            self.available.insert(first);
        }
        if let Some(deadline) = run.record.deadline() {
            self.deadlines.insert((deadline, first));
        }
        let records = count(first, run.last);
        for counter in self.counts.of(&run.record) {
            *counter += records;
        }
        self.runs.insert(first, run);
    }

    fn remove(&mut self, first: Offset) -> Option<Run> {
        let run = self.runs.remove(&first)?;
        self.available.remove(&first);
        if let Some(deadline) = run.record.deadline() {
            self.deadlines.remove(&(deadline, first));
        }
        let records = count(first, run.last);
        for counter in self.counts.of(&run.record) {
            *counter -= records;
        }
        Some(run)
    }
}

impl Counts {
    /// The counters that include this record.
    fn of(&mut self, record: &Record) -> impl Iterator<Item = &mut u64> {
        let held = matches!(
            record.state,
            RecordState::Acquired(_) | RecordState::Acknowledging(..)
        );
        let counters = [
            (&mut self.finished, record.is_finished()),
            (&mut self.acquired, held),
        ];
        counters
            .into_iter()
            .filter_map(|(counter, applies)| applies.then_some(counter))
    }
}
