//! Retries of a call to the quorum leader: decides whether to retry, and which outcome to return.

use std::time::Duration;

use crate::CallError;

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Whether a call may be repeated if its reply was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetrySafety {
    /// The call may be repeated, and the reply to a retry is also valid for the first attempt.
    Idempotent,
    /// The call must not be repeated. The caller gets an error that leaves the outcome open.
    Once,
}

/// Has no clock. Times are measured from the beginning of the call.
#[derive(Debug)]
pub struct Attempts {
    limit: Duration,
    safety: RetrySafety,
    pause: Duration,
    /// The error of the first attempt that may have had an effect.
    unknown: Option<CallError>,
}

impl Attempts {
    /// For a call with the timeout `limit`.
    pub fn new(limit: Duration, safety: RetrySafety) -> Self {
        Attempts {
            limit,
            safety,
            pause: PAUSE_MIN,
            unknown: None,
        }
    }

    /// Records a failed attempt. `Ok` = retry after this pause. `Err` = the outcome of the call.
    ///
    /// If the outcome of one attempt is unknown, so is the outcome of the call until a retry succeeds. A refused
    /// retry proves nothing about the earlier attempt.
    pub fn failed(&mut self, elapsed: Duration, error: CallError) -> Result<Duration, CallError> {
        let lost = matches!(error, CallError::Indeterminate { .. });
        let again = !error.is_of_leader() && (!lost || self.safety == RetrySafety::Idempotent);
        if lost {
            self.unknown.get_or_insert_with(|| error.clone());
        }
        let pause = self.pause;
        if !again || elapsed + pause >= self.limit {
            return Err(self.unknown.take().unwrap_or(error));
        }
        self.pause = (pause * 2).min(PAUSE_MAX);
        Ok(pause)
    }
}

#[cfg(test)]
mod tests {
    use strom_proto::convert::service_error;
    use strom_types::ErrorCode;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    fn lost(target: &str) -> CallError {
        CallError::Indeterminate {
            target: target.into(),
            reason: "connection reset".into(),
        }
    }

    fn unreachable() -> CallError {
        CallError::Unreachable {
            target: "b".into(),
            reason: "connection refused".into(),
        }
    }

    fn refused(code: ErrorCode) -> CallError {
        CallError::Refused(service_error(code, ""))
    }

    #[test]
    fn after_a_lost_reply_later_failures_leave_the_outcome_unknown() {
        let last = [
            unreachable(),
            refused(ErrorCode::NotController),
            refused(ErrorCode::ControllerUnavailable),
            refused(ErrorCode::Overloaded),
            refused(ErrorCode::StaleBrokerEpoch),
            lost("c"),
        ];
        for last in last {
            let mut attempts = Attempts::new(LIMIT, RetrySafety::Idempotent);
            assert!(attempts.failed(Duration::ZERO, lost("a")).is_ok());
            assert!(attempts.failed(Duration::ZERO, unreachable()).is_ok());
            assert_eq!(attempts.failed(LIMIT, last), Err(lost("a")));
        }
    }

    #[test]
    fn only_harmless_retries_are_made() {
        let retries = |safety, error| Attempts::new(LIMIT, safety).failed(Duration::ZERO, error).is_ok();
        for safety in [RetrySafety::Once, RetrySafety::Idempotent] {
            assert!(retries(safety, unreachable()));
            assert!(retries(safety, refused(ErrorCode::NotController)));
            assert!(!retries(safety, refused(ErrorCode::PolicyViolation)));
        }
        assert!(retries(RetrySafety::Idempotent, lost("a")));
        assert!(!retries(RetrySafety::Once, lost("a")));
    }

    #[test]
    fn pauses_grow_until_the_timeout() {
        let mut attempts = Attempts::new(LIMIT, RetrySafety::Once);
        let mut elapsed = Duration::ZERO;
        let mut pauses = Vec::new();
        let error = loop {
            match attempts.failed(elapsed, unreachable()) {
                Ok(pause) => {
                    elapsed += pause;
                    pauses.push(pause.as_millis());
                }
                Err(error) => break error,
            }
        };
        assert_eq!(pauses, [50, 100, 200, 400]);
        assert_eq!(error, unreachable(), "no request was sent");
    }
}
