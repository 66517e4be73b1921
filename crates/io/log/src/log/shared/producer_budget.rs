//! Limits the memory for earlier producer states, for all logs of a directory together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::producers::PRODUCER_BYTES;

#[derive(Debug)]
pub(crate) struct ProducerBudget {
    free_bytes: AtomicUsize,
}

/// Returns its bytes to the budget when it is dropped.
#[derive(Debug)]
pub(crate) struct ProducerReservation {
    budget: Arc<ProducerBudget>,
    bytes: usize,
}

impl ProducerBudget {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(ProducerBudget {
            free_bytes: AtomicUsize::new(bytes),
        })
    }

    /// Reserves memory for a state with this number of producers. The state itself counts as one more.
    pub(crate) fn try_reserve(self: &Arc<Self>, producers: usize) -> Option<ProducerReservation> {
        let bytes = (producers + 1) * PRODUCER_BYTES;
        let take = |free: usize| free.checked_sub(bytes);
        self.free_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .ok()?;
        Some(ProducerReservation {
            budget: self.clone(),
            bytes,
        })
    }
}

impl Drop for ProducerReservation {
    fn drop(&mut self) {
        self.budget.free_bytes.fetch_add(self.bytes, Ordering::Relaxed);
    }
}
