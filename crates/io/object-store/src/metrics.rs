//! Counters of a store's requests, errors and bytes.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::error::ErrorKind;
use crate::request::RequestKind;

/// Counts since the store was opened, for all its clones together.
#[derive(Debug, Default)]
pub struct StoreMetrics {
    requests: [AtomicU64; RequestKind::ALL.len()],
    bytes: [AtomicU64; RequestKind::ALL.len()],
    errors: [[AtomicU64; ErrorKind::ALL.len()]; RequestKind::ALL.len()],
}

impl StoreMetrics {
    /// Requests that were sent, including retries.
    pub fn requests(&self, kind: RequestKind) -> u64 {
        self.requests[kind as usize].load(Relaxed)
    }

    /// Requests that failed, including those that were retried.
    pub fn errors(&self, kind: RequestKind, error: ErrorKind) -> u64 {
        self.errors[kind as usize][error as usize].load(Relaxed)
    }

    /// Bytes of objects that were written (`Put`) or read (`Get`).
    pub fn bytes(&self, kind: RequestKind) -> u64 {
        self.bytes[kind as usize].load(Relaxed)
    }

    pub(crate) fn count_request(&self, kind: RequestKind) {
        self.requests[kind as usize].fetch_add(1, Relaxed);
    }

    pub(crate) fn count_error(&self, kind: RequestKind, error: ErrorKind) {
        self.errors[kind as usize][error as usize].fetch_add(1, Relaxed);
    }

    pub(crate) fn count_bytes(&self, kind: RequestKind, bytes: usize) {
        self.bytes[kind as usize].fetch_add(bytes as u64, Relaxed);
    }
}
