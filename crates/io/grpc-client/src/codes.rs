//! Maps failed internal calls to the error codes that Kafka clients get.
//!
//! If the outcome of a call is unknown, the client gets a retriable code that it treats as unknown, never a definite
//! error.

use strom_types::ErrorCode;

use crate::{CallError, StreamFailure};

/// The client's code for an internal one.
pub fn client_code(code: ErrorCode) -> ErrorCode {
    match code {
        // The outcome is unknown. This code is retriable, and clients expect that the request may have succeeded.
        ErrorCode::Indeterminate => ErrorCode::RequestTimedOut,
        // Nothing was done, and a retry may reach a controller.
        ErrorCode::ControllerUnavailable => ErrorCode::NotController,
        ErrorCode::Overloaded => ErrorCode::ThrottlingQuotaExceeded,
        // A fenced broker: clients only have to look up the leader again.
        ErrorCode::StaleBrokerEpoch => ErrorCode::NotLeaderOrFollower,
        other => other,
    }
}

/// For a produce request whose stream failed.
pub fn produce_stream_code(error: &StreamFailure) -> ErrorCode {
    match error {
        // Nothing was sent, so the client should refresh its metadata and retry.
        StreamFailure::Unreachable(_) => ErrorCode::NotLeaderOrFollower,
        StreamFailure::Broken => ErrorCode::RequestTimedOut,
    }
}

/// For a fetch whose stream failed. It had no effect, so the client should look up the leader again. Clients would
/// report a timeout to the application.
pub fn fetch_stream_code(error: &StreamFailure) -> ErrorCode {
    match error {
        StreamFailure::Unreachable(_) | StreamFailure::Broken => ErrorCode::NotLeaderOrFollower,
    }
}

/// For a failed unary call to a partition leader.
pub fn partition_call_code(error: &CallError) -> ErrorCode {
    match error {
        CallError::Refused(_) => client_code(error.code()),
        CallError::Unreachable { .. } => ErrorCode::NotLeaderOrFollower,
        CallError::Indeterminate { .. } => ErrorCode::RequestTimedOut,
    }
}

/// For a failed unary call that only reads. It had no effect, so the client should look up the leader again.
pub fn read_call_code(error: &CallError) -> ErrorCode {
    match error {
        CallError::Refused(_) => client_code(error.code()),
        CallError::Unreachable { .. } | CallError::Indeterminate { .. } => ErrorCode::NotLeaderOrFollower,
    }
}

/// For a failed unary call to a group coordinator.
pub fn coordinator_call_code(error: &CallError) -> ErrorCode {
    match error {
        CallError::Refused(_) => coordinator_code(error.code()),
        CallError::Unreachable { .. } => ErrorCode::CoordinatorNotAvailable,
        // Offset commits and joins may be repeated. Clients do that after they have found the coordinator again.
        CallError::Indeterminate { .. } => ErrorCode::CoordinatorNotAvailable,
    }
}

/// For an error code that a coordinator returned. Group members handle errors about coordinators, but not those about
/// leaders or controllers.
pub fn coordinator_code(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::StaleBrokerEpoch => {
            ErrorCode::NotCoordinator
        }
        ErrorCode::Indeterminate
        | ErrorCode::RequestTimedOut
        | ErrorCode::ControllerUnavailable
        | ErrorCode::NotController
        | ErrorCode::Overloaded => ErrorCode::CoordinatorNotAvailable,
        other => client_code(other),
    }
}

/// For a failed allocation of a producer id, which is always temporary. Kafka returns this code, too, and it is the
/// only one after which Java's idempotent producer retries. After NOT_COORDINATOR or COORDINATOR_NOT_AVAILABLE it
/// would look for the coordinator of a transactional id that it does not have.
pub fn producer_id_code(code: ErrorCode) -> ErrorCode {
    match client_code(code) {
        ErrorCode::UnsupportedVersion => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::CoordinatorLoadInProgress,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_only_kafkas_codes() {
        for &code in ErrorCode::ALL {
            assert!(
                client_code(code).kafka_code().is_some(),
                "{code} has no number in Kafka"
            );
        }
    }

    #[test]
    fn unknown_outcomes_are_retriable() {
        let lost = CallError::Indeterminate {
            target: String::new(),
            reason: String::new(),
        };
        for code in [
            client_code(ErrorCode::Indeterminate),
            produce_stream_code(&StreamFailure::Broken),
            fetch_stream_code(&StreamFailure::Broken),
            partition_call_code(&lost),
            read_call_code(&lost),
            coordinator_call_code(&lost),
            coordinator_code(ErrorCode::Indeterminate),
            producer_id_code(lost.code()),
        ] {
            assert!(code.is_retriable(), "{code}");
        }
    }

    #[test]
    fn after_a_lost_fetch_clients_look_for_the_leader() {
        for error in [StreamFailure::Broken, StreamFailure::Unreachable(String::new())] {
            assert_eq!(fetch_stream_code(&error), ErrorCode::NotLeaderOrFollower);
        }
    }

    #[test]
    fn coordinator_errors_name_the_coordinator() {
        for &code in ErrorCode::ALL {
            let seen = coordinator_code(code);
            assert!(seen.kafka_code().is_some(), "{code} has no number in Kafka");
            assert_eq!(
                seen.is_retriable(),
                code.is_retriable() || seen == ErrorCode::NotCoordinator,
                "{code}"
            );
        }
        for code in [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownTopicOrPartition,
        ] {
            assert_eq!(coordinator_code(code), code);
        }
        assert_eq!(
            coordinator_code(ErrorCode::NotLeaderOrFollower),
            ErrorCode::NotCoordinator
        );
    }

    #[test]
    fn a_missing_producer_id_is_a_temporary_error() {
        for code in [
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::NotCoordinator,
            ErrorCode::Indeterminate,
        ] {
            assert_eq!(producer_id_code(code), ErrorCode::CoordinatorLoadInProgress);
        }
    }
}
