//! Partitions that a client adds to its next transaction while the last one is still ending. These requests wait, since
//! that takes less time than a client's retry.

use strom_types::ErrorCode;

use crate::coordinator::{Coordinator, Step, refuse};
use crate::producer::TransactionVersion;
use crate::timers::Timer;
use crate::transaction::{Addition, Transaction};

const WAIT_MS: i64 = 1_000;
/// Maximum per transactional id.
const DEFERRED_MAX: usize = 64;

impl Transaction {
    /// Whether the addition is certainly meant for the next transaction: its producer knows the epoch that follows the
    /// transaction that is ending.
    fn may_defer(&self, addition: &Addition) -> bool {
        let ending = self.committed.as_ref().filter(|metadata| {
            metadata.state.ending().is_some() && metadata.client_version == TransactionVersion::V2
        });
        ending.is_some_and(|metadata| metadata.successor() == addition.producer)
            && self.deferred.len() < DEFERRED_MAX
    }
}

impl Coordinator {
    /// Defers an addition that cannot be made now, or refuses it with CONCURRENT_TRANSACTIONS.
    pub(crate) fn defer(&mut self, step: &mut Step<'_>, addition: Addition) {
        let transaction = self.transactions.get_mut(addition.transactional_id.as_str());
        let Some(transaction) = transaction.filter(|transaction| transaction.may_defer(&addition)) else {
            return refuse(step, addition.waiter, ErrorCode::ConcurrentTransactions);
        };
        if transaction.deferred.is_empty() {
            let id = addition.transactional_id.as_str().into();
            self.timers
                .schedule(step.after(WAIT_MS), Timer::DeferredAdditions(id));
        }
        transaction.deferred.push(addition);
    }

    pub(crate) fn resume_deferred(&mut self, step: &mut Step<'_>, id: &str) {
        for addition in self.take_deferred(id) {
            self.add(step, addition);
        }
    }

    pub(crate) fn refuse_deferred(&mut self, step: &mut Step<'_>, id: &str) {
        for addition in self.take_deferred(id) {
            refuse(step, addition.waiter, ErrorCode::ConcurrentTransactions);
        }
    }

    fn take_deferred(&mut self, id: &str) -> Vec<Addition> {
        let transaction = self.transactions.get_mut(id);
        transaction.map_or_else(Vec::new, |transaction| std::mem::take(&mut transaction.deferred))
    }
}
