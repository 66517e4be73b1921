//! After how many bytes of entries their logs are synced, even if the write-ahead log has room.

use std::sync::atomic::{AtomicU64, Ordering};

/// With few logs, a start after a crash has little to replay.
const BYTES_MIN: u64 = 16 << 20;
/// A release costs the disk a few writes for each log, however little it has. So it waits for this much per log.
const BYTES_PER_LOG: u64 = 64 << 10;

pub(super) struct ReleaseInterval {
    bytes: AtomicU64,
    bytes_max: u64,
}

impl ReleaseInterval {
    pub(super) fn new(bytes_max: u64) -> Self {
        ReleaseInterval {
            bytes: AtomicU64::new(BYTES_MIN),
            bytes_max: bytes_max.max(BYTES_MIN),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// By how much it exceeds the shortest interval.
    pub(super) fn extension_bytes(&self) -> u64 {
        self.bytes() - BYTES_MIN
    }

    /// Called with the number of logs in a release. The next one will have about as many.
    pub(super) fn adapt(&self, logs: usize) {
        let bytes = (logs as u64 * BYTES_PER_LOG).clamp(BYTES_MIN, self.bytes_max);
        self.bytes.store(bytes, Ordering::Relaxed);
    }
}
