//! What the source cluster's answer to a write means.

use strom_types::{ErrorCode, OUTCOME_UNKNOWN};
use thiserror::Error;

/// Nothing was written. Clients retry without refreshing their metadata.
pub const TRY_AGAIN: ErrorCode = ErrorCode::NotEnoughReplicas;

/// Errors that Kafka returns before it writes, because of the batch's records or size.
const BATCH_ERRORS: [ErrorCode; 7] = [
    ErrorCode::CorruptMessage,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::InvalidTimestamp,
    ErrorCode::UnsupportedForMessageFormat,
    ErrorCode::UnsupportedCompressionType,
];
/// The same because of its producer's epoch or sequence.
const SEQUENCE_ERRORS: [ErrorCode; 3] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
    ErrorCode::InvalidProducerEpoch,
];
/// The same because of the cluster's state or the mirror's permissions. NOT_LEADER_OR_FOLLOWER can also follow a write.
const CLUSTER_ERRORS: [ErrorCode; 4] = [
    ErrorCode::NotEnoughReplicas,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SourceWriteError {
    /// Nothing was written.
    #[error("the source refuses a batch: {0}")]
    Invalid(ErrorCode),
    /// Nothing was written.
    #[error("cannot write to the source: {0}")]
    Unavailable(String),
    /// It may have been written, or may still be.
    #[error("the source does not confirm a write: {0}")]
    Indeterminate(String),
    /// An earlier attempt may have been written. Unless the copy has it, the write waits for another outcome.
    #[error("the source finds a batch out of order")]
    Unchecked,
}

impl SourceWriteError {
    /// This attempt was not written. An earlier one may have been, if the source has restarted since.
    pub(crate) const OUT_OF_ORDER: Self = SourceWriteError::Invalid(ErrorCode::OutOfOrderSequenceNumber);

    pub fn of(code: ErrorCode) -> Self {
        if BATCH_ERRORS.contains(&code) || SEQUENCE_ERRORS.contains(&code) {
            SourceWriteError::Invalid(code)
        } else if CLUSTER_ERRORS.contains(&code) {
            SourceWriteError::Unavailable(code.to_string())
        } else {
            SourceWriteError::Indeterminate(code.to_string())
        }
    }

    /// The error code, if the source refuses the batch's records or size. It will do so again.
    pub(crate) fn refusal(&self) -> Option<ErrorCode> {
        match self {
            SourceWriteError::Invalid(code) if BATCH_ERRORS.contains(code) => Some(*code),
            _ => None,
        }
    }

    pub(crate) fn is_out_of_sequence(&self) -> bool {
        matches!(self, SourceWriteError::Invalid(code) if SEQUENCE_ERRORS.contains(code))
    }

    /// What the client of a forwarded write gets.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            SourceWriteError::Invalid(code) => *code,
            SourceWriteError::Unavailable(_) => TRY_AGAIN,
            SourceWriteError::Indeterminate(_) | SourceWriteError::Unchecked => OUTCOME_UNKNOWN,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_refusals_are_definite() {
        let to_client = |code| SourceWriteError::of(code).code();
        assert_eq!(to_client(ErrorCode::MessageTooLarge), ErrorCode::MessageTooLarge);
        assert_eq!(to_client(ErrorCode::TopicAuthorizationFailed), TRY_AGAIN);
        let unknown = [
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::DuplicateSequenceNumber,
            ErrorCode::KafkaStorageError,
        ];
        assert_eq!(unknown.map(to_client), [OUTCOME_UNKNOWN; 4]);
    }
}
