//! Decides which pages of old segments to keep in the page cache after a consumer has read them: only those that
//! another consumer is likely to read.
//!
//! A single consumer that reads a large backlog must not displace the recent records of all logs.

use super::Log;
use std::time::{Duration, Instant};

use strom_types::Offset;

/// After reading from a file, a consumer is expected to continue for this long.
const READER_STAYS: Duration = Duration::from_secs(60);

impl Log {
    /// Asks the kernel to start writing the last `bytes` to the disk, so that a later sync has less to do.
    pub(crate) fn start_write_back(&self, bytes: u64) {
        let (file, end) = {
            let state = self.state.lock();
            (state.written_file(), state.offsets.written.position)
        };
        if let Some(file) = file {
            file.start_write_back(end.saturating_sub(bytes)..end);
        }
    }
}

/// Estimates which records are still in the page cache. It holds the directory's latest writes, so time is counted in
/// periods in which the directory fills half of it. Records of the current and the previous period are recent.
#[derive(Debug, Default)]
pub(crate) struct RecentRecords {
    /// `None` before the first one.
    period: Option<u32>,
    /// The log's end when the last two periods began.
    previous: Offset,
    current: Offset,
}

impl RecentRecords {
    /// Called regularly with the directory's period and the log's end.
    pub(crate) fn advance(&mut self, period: u32, end: Offset) {
        let (previous, current) = match self.period.replace(period) {
            None => (end, end),
            Some(last) if last == period => (self.previous, self.current),
            Some(_) => (self.current, end),
        };
        // The log may have been truncated.
        (self.previous, self.current) = (previous.min(end), current.min(end));
    }

    /// Where the recent records of a log begin that ends at `end`.
    pub(super) fn start(&self, end: Offset) -> Offset {
        self.period.map_or(end, |_| self.previous.min(end))
    }
}

/// The recent readers of this log's files.
#[derive(Debug, Default)]
pub(crate) struct FileReads {
    last: Option<Instant>,
    /// The position of the reader that is furthest ahead.
    end: Offset,
    /// There are several readers.
    shared: bool,
}

impl FileReads {
    /// Records a read that begins at `from`. Returns whether another reader is likely to need the same pages.
    pub(crate) fn begin(&mut self, now: Instant, from: Offset) -> bool {
        if !self.are_recent(now) {
            *self = FileReads {
                last: None,
                end: from,
                shared: false,
            };
        }
        self.shared |= from != self.end;
        self.last = Some(now);
        self.shared
    }

    /// Records that a read has ended right before `next`.
    pub(crate) fn done(&mut self, next: Offset) {
        self.end = next.max(self.end);
    }

    /// Whether a consumer is reading the log's files.
    pub(crate) fn are_recent(&self, now: Instant) -> bool {
        self.last
            .is_some_and(|last| now.saturating_duration_since(last) < READER_STAYS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_recent_until_the_directory_has_filled_its_page_cache() {
        let mut recent = RecentRecords::default();
        assert_eq!(recent.start(10), 10, "an earlier process wrote these records");
        let steps = [
            (0, 10),
            (0, 20),
            (1, 30),
            (1, 40),
            (2, 50),
            (2, 25),
            (2, 60),
            (9, 70),
            (10, 70),
        ];
        let starts = steps.map(|(period, end)| {
            recent.advance(period, end);
            recent.start(end)
        });
        assert_eq!(starts, [10, 10, 10, 10, 30, 25, 25, 25, 70]);
    }

    #[test]
    fn pages_are_kept_only_for_a_second_reader() {
        let start = Instant::now();
        let mut reads = FileReads::default();
        assert!(!reads.are_recent(start));
        let mut read = |now, from, next| {
            let keep = reads.begin(now, from);
            reads.done(next);
            keep
        };
        assert!(!read(start, 10, 20));
        assert!(!read(start, 20, 35));
        assert!(read(start, 10, 20), "another reader is behind the first");
        assert!(
            read(start, 35, 40),
            "the second reader uses the first one's pages"
        );
        let later = start + READER_STAYS;
        assert!(!read(later, 40, 50));
        assert!(reads.are_recent(later));
        assert!(!reads.are_recent(later + READER_STAYS));
    }
}
