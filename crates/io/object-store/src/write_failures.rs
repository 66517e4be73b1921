//! Remembers whether writes fail, so that operators learn it while the requests are still being repeated.

use std::time::Duration;

use strom_locks::Mutex;
use tokio::time::Instant;

use crate::error::{Error, ErrorKind};

/// Stores are often unavailable for a few attempts.
const UNAVAILABLE_ATTEMPTS_MIN: u32 = 5;
/// Longer than an attempt. Without further attempts, nothing is known about the store.
const AGE_MAX: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(crate) struct WriteFailures(Mutex<Option<LastFailure>>);

struct LastFailure {
    error: Error,
    at: Instant,
    /// The failed attempts since the last success.
    attempts: u32,
}

impl WriteFailures {
    pub(crate) fn succeeded(&self) {
        *self.0.lock() = None;
    }

    pub(crate) fn failed(&self, error: &Error) {
        let mut last = self.0.lock();
        last.take_if(|last| last.at.elapsed() >= AGE_MAX);
        *last = Some(LastFailure {
            error: error.clone(),
            at: Instant::now(),
            attempts: last.as_ref().map_or(1, |last| last.attempts.saturating_add(1)),
        });
    }

    pub(crate) fn current(&self) -> Option<Error> {
        let last = self.0.lock();
        let last = last.as_ref().filter(|last| last.at.elapsed() < AGE_MAX)?;
        let is_lasting =
            last.error.kind() != ErrorKind::Unavailable || last.attempts >= UNAVAILABLE_ATTEMPTS_MIN;
        is_lasting.then(|| last.error.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_lasting_and_recent_failures_are_reported() {
        let failures = WriteFailures::default();
        let unavailable = Error::Unavailable {
            cause: "503".to_owned(),
        };
        for _ in 0..UNAVAILABLE_ATTEMPTS_MIN {
            assert_eq!(failures.current(), None);
            failures.failed(&unavailable);
        }
        assert_eq!(failures.current(), Some(unavailable));
        failures.succeeded();
        assert_eq!(failures.current(), None);

        let denied = Error::Denied {
            cause: "403".to_owned(),
        };
        failures.failed(&denied);
        assert_eq!(failures.current(), Some(denied));
        tokio::time::advance(AGE_MAX).await;
        assert_eq!(failures.current(), None);
    }
}
