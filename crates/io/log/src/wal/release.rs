//! Moves bytes from the write-ahead log to the segments: decides when that is due, and releases the entries afterwards.

use std::sync::Arc;

use super::Wal;
use crate::error::LogError;

/// After this many bytes of entries, logs that have grown are written to their segments in the background.
const WRITE_EVERY_BYTES: u64 = 1 << 20;

/// What has to be synced before entries can be released.
pub(crate) struct Release<L> {
    pub(super) bound: u64,
    /// Where the last entry below that bound ends in its file.
    pub(super) position: u64,
    /// [`State::reserved_bytes`](super::state::State::reserved_bytes) at that bound.
    pub(super) reserved_bytes: u64,
    /// Bytes of the entries since the previous release.
    pub(super) bytes: u64,
    pub(crate) logs: Vec<Arc<L>>,
}

impl<L> Wal<L> {
    /// Whether [`release`](Self::release) or [`prepare`](Self::prepare) has something to do in the background.
    pub(crate) fn needs_upkeep(&self) -> bool {
        let state = self.state.lock();
        state.is_release_due(self.release_interval.bytes()) || state.unwritten_bytes >= WRITE_EVERY_BYTES
    }

    /// How many more bytes than usual may be missing from the segments, because many logs are busy.
    pub(crate) fn postponed_bytes(&self) -> usize {
        usize::try_from(self.release_interval.extension_bytes()).unwrap_or(0)
    }

    /// A release of all entries so far, for a checkpoint. The caller first writes all logs to their segments and syncs
    /// the file system. The logs stay on the list for [`release_due`](Self::release_due), which may come first.
    pub(crate) fn everything(&self) -> Release<L> {
        self.state.lock().begin_release()
    }

    /// What must be written to its segments and synced before earlier files can be reused. `None` if that can wait,
    /// which it cannot if there is nothing else to do (`idle`).
    pub(crate) fn release_due(&self, idle: bool) -> Option<Release<L>> {
        let mut state = self.state.lock();
        let idle = idle && state.unreleased_bytes > 0;
        if !(idle || state.is_release_due(self.release_interval.bytes()))
            || state.reserved_for_unreleased() == 0
        {
            return None;
        }
        let logs = state.logs();
        self.release_interval.adapt(logs.len());
        state.files.iter_mut().for_each(|file| file.logs.clear());
        state.unwritten_bytes = 0;
        Some(Release {
            bytes: std::mem::take(&mut state.unreleased_bytes),
            logs,
            ..state.begin_release()
        })
    }

    /// The logs of unreleased entries, if it is time to check whether to write them to their segments, or if `now` is
    /// set.
    pub(crate) fn write_due(&self, now: bool) -> Vec<Arc<L>> {
        let mut state = self.state.lock();
        if !now && state.unwritten_bytes < WRITE_EVERY_BYTES {
            return Vec::new();
        }
        state.unwritten_bytes = 0;
        state.logs()
    }

    /// Puts back a release, because not all of its logs could be written.
    pub(crate) fn keep(&self, release: &Release<L>) {
        let mut state = self.state.lock();
        state.unreleased_bytes += release.bytes;
        if let Some(file) = state.files.back_mut() {
            file.logs.extend(release.logs.iter().map(Arc::downgrade));
        }
    }

    /// Releases the entries after the logs of `release` were synced. Their files can be reused.
    pub(crate) fn release(&self, release: &Release<L>) -> Result<(), LogError> {
        // An earlier release may have covered it. An entry that releases nothing would use up space that is reserved
        // for others.
        if release.reserved_bytes <= self.state.lock().released_bytes {
            return Ok(());
        }
        self.record(Vec::new(), Some(release))
    }
}
