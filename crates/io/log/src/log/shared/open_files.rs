//! The open segment files of a directory. The number of idle ones is limited, and so is the total if the process may
//! open only few files.

use std::collections::VecDeque;
use std::sync::Weak;

use strom_locks::Mutex;
use strom_types::Offset;

use crate::log::{CloseOutcome, Log};

#[derive(Debug)]
pub(crate) struct OpenFiles {
    /// In the order they were opened. Some may be closed again.
    segments: Mutex<VecDeque<(Weak<Log>, Offset)>>,
    idle_max: usize,
    max: usize,
}

impl OpenFiles {
    /// At most `idle_max` idle files stay open, and `max` files in total.
    pub(crate) fn new(idle_max: usize, max: usize) -> Self {
        OpenFiles {
            segments: Mutex::default(),
            idle_max: idle_max.max(1),
            max: max.max(1),
        }
    }

    /// Records an opened file and closes the oldest ones over the limit. If a log is busy, as the caller's own log is,
    /// its file stays open until the next call.
    pub(crate) fn opened(&self, log: &Weak<Log>, segment_base: Offset) {
        let mut segments = self.segments.lock();
        segments.push_back((log.clone(), segment_base));
        let mut attempts = segments.len().min(8);
        while segments.len() > self.idle_max && attempts > 0 {
            attempts -= 1;
            let Some((log, base)) = segments.pop_front() else {
                break;
            };
            if let Some(owner) = log.upgrade()
                && !matches!(owner.close_file(base), CloseOutcome::Closed(_))
            {
                segments.push_back((log, base));
            }
        }
    }

    /// Whether so many files are open that some must be synced and closed before more are opened.
    pub(crate) fn is_near_limit(&self) -> bool {
        self.segments.lock().len() > self.max
    }

    /// Number of files that may be opened before the [limit](Self::is_near_limit) is checked again.
    pub(crate) fn portion(&self) -> usize {
        (self.max / 4).max(1)
    }

    /// Closes all idle files, and requests a sync for those that wait for one. Returns how many were closed.
    pub(crate) fn close_idle(&self) -> usize {
        let mut closed = Vec::new();
        self.segments.lock().retain(|(log, base)| {
            let Some(owner) = log.upgrade() else {
                return false;
            };
            match owner.close_file(*base) {
                CloseOutcome::Closed(file) => {
                    closed.extend(file);
                    false
                }
                CloseOutcome::Unsynced => {
                    owner.try_request_flush();
                    true
                }
                CloseOutcome::Busy => true,
            }
        });
        // The files are closed here, after the lock was released: closing a removed file can take long.
        closed.len()
    }
}

#[cfg(test)]
mod tests {
    use crate::test_log::{append, opened};

    #[test]
    fn synced_files_are_closed_and_opened_again_by_reads() {
        let (dir, log) = opened();
        append(&log);
        dir.write_round();
        let files = &log.files.dir.open_files;
        assert_eq!(files.close_idle(), 0, "it waits for a sync");
        dir.flush_round();
        assert_eq!((files.close_idle(), files.close_idle()), (1, 0));
        log.evict_tail(1);
        assert_eq!(log.read(0, 1, 1, true).unwrap().next_offset, 1);
        assert_eq!(files.close_idle(), 1);
    }
}
