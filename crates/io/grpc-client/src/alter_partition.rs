//! AlterPartition for the sender: its retry rule and the outcome of each change.

use strom_proto::convert::error_code;
use strom_proto::v1;
use strom_types::ErrorCode;

use crate::{CallError, RetrySafety};

/// Repeating the request is harmless. But if the second one is refused, the first may still be carried out. So the
/// replicas retry themselves, since they know which of their requests have no reply.
pub const ALTER_PARTITION: RetrySafety = RetrySafety::Once;

/// Returns one outcome for each of the `changes` that were sent together. OPERATION_NOT_ATTEMPTED means that the
/// change was not made, and REQUEST_TIMED_OUT that its outcome is unknown.
pub fn alter_partition_outcomes(
    outcome: Result<v1::AlterPartitionReply, CallError>,
    changes: usize,
) -> impl Iterator<Item = ErrorCode> {
    let (results, rest) = match outcome {
        // If the reply lacks partitions, their outcome is unknown.
        Ok(reply) => (reply.results, ErrorCode::RequestTimedOut),
        Err(CallError::Unreachable { .. }) => (Vec::new(), ErrorCode::OperationNotAttempted),
        Err(CallError::Refused(error)) => (Vec::new(), error_code(error.code)),
        Err(CallError::Indeterminate { .. }) => (Vec::new(), ErrorCode::RequestTimedOut),
    };
    results
        .into_iter()
        .map(|result| error_code(result.error))
        .chain(std::iter::repeat(rest))
        .take(changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_that_were_never_sent_count_as_not_attempted() {
        let of = |outcome| alter_partition_outcomes(outcome, 2).collect::<Vec<_>>();
        let (target, reason) = (String::new(), String::new());
        let lost = CallError::Indeterminate {
            target: target.clone(),
            reason: reason.clone(),
        };
        assert_eq!(of(Err(lost)), [ErrorCode::RequestTimedOut; 2]);
        let unreachable = CallError::Unreachable { target, reason };
        assert_eq!(of(Err(unreachable)), [ErrorCode::OperationNotAttempted; 2]);
        let partial = v1::AlterPartitionReply {
            results: vec![v1::AlterPartitionResult::default()],
        };
        assert_eq!(of(Ok(partial)), [ErrorCode::None, ErrorCode::RequestTimedOut]);
    }
}
