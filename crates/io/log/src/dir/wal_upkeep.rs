//! Empties the write-ahead log into the segments, and gives it more files. No acknowledgement waits for this.

use super::Inner;
use crate::log::shared::DirShared;

/// Logs with at least this many bytes only in the write-ahead log are written to their segments before the entries are
/// released. With a larger limit, a sync would find megabytes to write and delay new entries by milliseconds. With a
/// smaller one, each write would cost the disk as much time as an entry.
const UNWRITTEN_BYTES_MAX: u64 = 512 * 1024;

impl Inner {
    /// Moves records from the write-ahead log to the segments if there are many of them, or if there is nothing else to
    /// do (`idle`). Creates a new file for the write-ahead log if it is nearly full.
    pub(super) fn maintain_wal(&self, dir: &DirShared, idle: bool) {
        let wal = &dir.wal;
        let crowded = dir.is_backlogged();
        if dir.failure().is_some() || !(idle || crowded || wal.needs_upkeep()) {
            return;
        }
        let mut grown = wal.write_due(crowded);
        grown.retain(|log| crowded || log.unwritten_bytes() >= UNWRITTEN_BYTES_MAX);
        self.writer.move_to_segments(&grown);
        let mut kept = Ok(());
        if let Some(release) = wal.release_due(idle) {
            if !self
                .flusher
                .move_to_segments_and_sync(&release.logs, &self.writer)
            {
                return wal.keep(&release);
            }
            if dir.failure().is_some() {
                return;
            }
            kept = wal.release(&release);
        }
        if kept.is_ok() && !dir.is_full() {
            let available = dir.storage.available_bytes().unwrap_or(0);
            kept = wal.prepare(available.saturating_sub(dir.disk_reserve()));
        }
        match kept {
            Err(error) if error.is_resource_shortage() => {
                tracing::debug!(dir = %dir.path.display(), %error, "cannot create another file for the write-ahead log");
            }
            Err(error) => dir.fail(&error),
            Ok(()) => {}
        }
    }
}
