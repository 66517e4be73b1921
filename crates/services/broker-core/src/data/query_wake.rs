//! Wakes a waiting query on its stream.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::mpsc;

use crate::partition::Wake;

/// Sends the query's correlation id to its stream, once.
pub(crate) struct QueryWake {
    correlation: u64,
    fired: AtomicBool,
    wakes: mpsc::UnboundedSender<u64>,
}

impl QueryWake {
    pub(crate) fn new(correlation: u64, wakes: mpsc::UnboundedSender<u64>) -> Self {
        QueryWake {
            correlation,
            fired: AtomicBool::new(false),
            wakes,
        }
    }

    /// Call this when the query no longer waits.
    pub(crate) fn end(&self) {
        self.fired.store(true, Ordering::Release);
    }
}

impl Wake for QueryWake {
    fn wake(&self) {
        if !self.fired.swap(true, Ordering::AcqRel) {
            // The stream may be gone.
            let _ = self.wakes.send(self.correlation);
        }
    }

    fn is_done(&self) -> bool {
        self.fired.load(Ordering::Acquire)
    }
}
