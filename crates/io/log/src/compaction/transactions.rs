//! Finds out which records belong to aborted transactions while a log's batches are read in order, like Kafka's
//! `CleanedTransactionMetadata`.

use std::collections::HashMap;

use strom_records::BatchHeader;
use strom_types::{Offset, ProducerId};

use crate::AbortedTransaction;

/// The transactions of the batches that are being read. All of them have ended, so those that were not aborted were
/// committed.
pub(super) struct Transactions {
    /// Aborted transactions that have not begun yet. The next one is last.
    aborted: Vec<AbortedTransaction>,
    under_way: HashMap<ProducerId, Transaction>,
}

/// What is known of a producer's transaction when its marker is read.
#[derive(Default)]
pub(super) struct Transaction {
    pub(super) aborted: Option<AbortedTransaction>,
    /// Whether a batch of the transaction is kept, even an empty one.
    pub(super) has_batches: bool,
}

impl Transactions {
    /// `aborted` lists the aborted transactions among the batches that follow.
    pub(super) fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.reverse();
        Transactions {
            aborted,
            under_way: HashMap::new(),
        }
    }

    /// Whether the next batch holds aborted records.
    pub(super) fn is_aborted(&mut self, header: &BatchHeader) -> bool {
        if !header.is_transactional() {
            return false;
        }
        self.begin_up_to(header.last_offset());
        let transaction = self.under_way.get(&header.producer_id);
        transaction.is_some_and(|transaction| transaction.aborted.is_some())
    }

    pub(super) fn stays(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.under_way.entry(header.producer_id).or_default().has_batches = true;
        }
    }

    /// Ends the transaction of the marker, which is the next batch.
    pub(super) fn end(&mut self, marker: &BatchHeader) -> Transaction {
        self.begin_up_to(marker.last_offset());
        self.under_way.remove(&marker.producer_id).unwrap_or_default()
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(next) = self.aborted.pop_if(|next| next.first_offset <= offset) {
            self.under_way.entry(next.producer_id).or_default().aborted = Some(next);
        }
    }
}
