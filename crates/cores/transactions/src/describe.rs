//! DescribeTransactions: the state of one transactional id.

use strom_types::{ErrorCode, WallMs};

use crate::coordinator::Coordinator;
use crate::partitions::Partitions;
use crate::producer::Producer;
use crate::state::TransactionState;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionDescription {
    pub state: TransactionState,
    pub timeout_ms: i32,
    /// -1 in the response if absent.
    pub started: Option<WallMs>,
    pub producer: Producer,
    /// While a transaction ends, the partitions that still lack its marker.
    pub partitions: Partitions,
}

impl Coordinator {
    /// Fails with INVALID_REQUEST for an empty id, and with TRANSACTIONAL_ID_NOT_FOUND for an unknown one.
    pub fn describe(&self, transactional_id: &str) -> Result<TransactionDescription, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = self.transactions.get(transactional_id);
        let transaction = transaction.ok_or(ErrorCode::TransactionalIdNotFound)?;
        let metadata = transaction
            .committed
            .as_ref()
            .ok_or(ErrorCode::TransactionalIdNotFound)?;
        let missing = transaction.markers.as_ref().map(|markers| &markers.missing);
        Ok(TransactionDescription {
            state: metadata.state,
            timeout_ms: metadata.timeout_ms,
            started: metadata.started,
            producer: metadata.producer,
            partitions: missing.unwrap_or(&metadata.partitions).clone(),
        })
    }
}
