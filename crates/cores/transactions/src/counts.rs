//! Numbers of transactional ids by state, for metrics.

use crate::coordinator::Coordinator;
use crate::state::TransactionState;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TransactionCounts {
    pub transactional_ids: usize,
    pub ongoing: usize,
    /// Transactions whose outcome is decided, but not yet written to all partitions.
    pub ending: usize,
    /// Transactions aborted because they timed out, since the coordinator was created.
    pub timed_out: u64,
}

impl Coordinator {
    /// Visits all transactional ids.
    pub fn counts(&self) -> TransactionCounts {
        let mut counts = TransactionCounts {
            transactional_ids: self.transactions.len(),
            timed_out: self.timed_out,
            ..TransactionCounts::default()
        };
        let committed = self
            .transactions
            .values()
            .filter_map(|transaction| transaction.committed.as_ref());
        for metadata in committed {
            counts.ongoing += usize::from(metadata.state == TransactionState::Ongoing);
            counts.ending += usize::from(metadata.state.ending().is_some());
        }
        counts
    }
}
