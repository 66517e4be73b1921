//! The last marker of each producer whose transactions share an epoch. These are producers without KIP-890.
//!
//! A coordinator that gets no reply sends a marker again. Without this check, the second copy could end the
//! producer's next transaction, because the epoch is the same.

use std::collections::BTreeMap;

use strom_transactions::MarkerToken;
use strom_types::ProducerId;

use super::TxnMarker;
use super::verification::EPOCH_PER_TRANSACTION;

/// Number of producers to remember. When it is reached, all are forgotten. Then markers are as safe as in Kafka,
/// which remembers none.
const PRODUCERS_MAX: usize = 10_000;

/// Covers the current leadership. A marker that was sent to another leader does not arrive here.
#[derive(Default)]
pub(super) struct LastMarkers(BTreeMap<ProducerId, MarkerToken>);

impl LastMarkers {
    /// Records a marker that is in the log.
    pub(super) fn record(&mut self, marker: &TxnMarker) {
        if let Some(token) = marker
            .token
            .filter(|_| marker.transaction_version < EPOCH_PER_TRANSACTION)
        {
            if self.0.len() >= PRODUCERS_MAX {
                self.0.clear();
            }
            self.0.insert(marker.producer_id, token);
        }
    }

    /// Whether this marker or a later one has been written. If so, a transaction that is open now began after it.
    pub(super) fn has(&self, marker: &TxnMarker) -> bool {
        let last = self.0.get(&marker.producer_id);
        marker
            .token
            .is_some_and(|token| last.is_some_and(|last| token <= *last))
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
