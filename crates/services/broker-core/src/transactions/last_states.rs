//! Reads a partition of `__transaction_state` without a coordinator, for restores.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use strom_records::{BatchIter, MAX_DECOMPRESSED_BYTES};
use strom_transactions::{Record, TransactionMetadata};

use super::records;

/// The newest state of each transactional id.
#[derive(Default)]
pub struct LastTransactionStates(BTreeMap<Arc<str>, Arc<TransactionMetadata>>);

impl LastTransactionStates {
    /// Takes the next batches of a partition of `__transaction_state`. Unreadable records are ignored, as coordinators do.
    pub fn replay(&mut self, batches: Bytes) {
        let batches = BatchIter::new(batches).filter_map(Result::ok);
        for batch in batches.filter(|batch| !batch.header.is_control()) {
            let records = batch.records(MAX_DECOMPRESSED_BYTES).into_iter().flatten();
            for record in records.filter_map(Result::ok) {
                let key = record.key.unwrap_or_default();
                match records::decode(&key, record.value.as_ref()) {
                    Ok(Some(Record::Transaction {
                        transactional_id,
                        value,
                    })) => drop(self.0.insert(transactional_id, value)),
                    Ok(Some(Record::Tombstone { transactional_id })) => {
                        drop(self.0.remove(&transactional_id));
                    }
                    Ok(None) | Err(_) => {}
                }
            }
        }
    }

    pub fn into_states(self) -> impl Iterator<Item = Arc<TransactionMetadata>> {
        self.0.into_values()
    }
}
