//! The right to fetch from a share partition. Only one fetch at a time decides which records its consumer gets.

use std::sync::Arc;

use strom_share_partitions::{AcquireRequest, AcquiredRecords, FetchPlan, FetchedBatch};

use super::led::LedSharePartition;
use super::session::ShareSession;
use crate::partition::Wake;

/// Dropping it ends the fetch without records.
pub(super) struct FetchLock {
    partition: Arc<LedSharePartition>,
    pub(super) plan: FetchPlan,
    is_released: bool,
}

impl FetchLock {
    pub(super) fn new(partition: Arc<LedSharePartition>, plan: FetchPlan) -> Self {
        FetchLock {
            partition,
            plan,
            is_released: false,
        }
    }

    pub(super) fn partition(&self) -> &Arc<LedSharePartition> {
        &self.partition
    }

    /// Ends the fetch. `wake` is called when there may be records.
    pub(super) fn wait(mut self, wake: &Arc<dyn Wake>) {
        self.is_released = true;
        self.partition.cancel_fetch(Some(wake));
    }

    /// Ends the fetch, and locks records for the session.
    pub(super) fn acquire(
        mut self,
        session: &ShareSession,
        request: &AcquireRequest,
        batches: &[FetchedBatch],
    ) -> Vec<AcquiredRecords> {
        self.is_released = true;
        let is_open = || session.hold(&self.partition);
        self.partition.acquire(request, batches, is_open)
    }
}

impl Drop for FetchLock {
    fn drop(&mut self) {
        if !self.is_released {
            self.partition.cancel_fetch(None);
        }
    }
}
