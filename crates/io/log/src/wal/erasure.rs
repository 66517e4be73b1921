//! Overwrites released entries with zeros, for a purge. Otherwise their records stay in the files until these are reused.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Wal;
use crate::error::LogError;
use crate::storage::DurableFile;

/// New entries wait for one write of this size.
const STEP_BYTES: usize = 512 << 10;
/// Lets waiting entries pass between two steps.
const PAUSE: Duration = Duration::from_micros(200);

impl<L> Wal<L> {
    /// Stands for all records that have entered the write-ahead log so far.
    pub(crate) fn erasure_mark(&self) -> u64 {
        self.state.lock().reserved_bytes
    }

    /// Returns `false` if some records from before `mark` are not released yet.
    pub(crate) fn erase(&self, mark: u64) -> Result<bool, LogError> {
        let files: Vec<_> = {
            let state = self.state.lock();
            if state.released_bytes < mark {
                return Ok(false);
            }
            state
                .files
                .iter()
                .map(|used| &used.file)
                .chain(&state.free)
                .cloned()
                .collect()
        };
        for file in &files {
            for start in (0..self.file_bytes).step_by(STEP_BYTES) {
                self.erase_range(file, start..self.file_bytes.min(start + STEP_BYTES as u64))?;
                std::thread::sleep(PAUSE);
            }
        }
        Ok(true)
    }

    fn erase_range(&self, file: &Arc<dyn DurableFile>, bytes: Range<u64>) -> Result<(), LogError> {
        // An entry that begins in these bytes from now on is written after the zeros.
        let _turn = self.writes.write();
        let valid = (self.state.lock().files.iter())
            .find(|used| Arc::ptr_eq(&used.file, file))
            .map_or(0..0, |used| used.released..used.used);
        for unused in [
            bytes.start..bytes.end.min(valid.start),
            bytes.start.max(valid.end)..bytes.end,
        ] {
            if !unused.is_empty() {
                let zeros = Bytes::from(vec![0; usize::try_from(unused.end - unused.start).unwrap_or(0)]);
                file.write_durably(&[zeros], unused.start)
                    .map_err(|error| LogError::io("erase", &self.dir, error))?;
            }
        }
        Ok(())
    }
}
