//! A point in time after which an operation gives up.

use std::io;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::KafkaError;

/// When to give up. The limit is kept for the error message.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    at: Instant,
    limit: Duration,
}

impl Deadline {
    pub fn after(limit: Duration) -> Self {
        Self {
            at: Instant::now() + limit,
            limit,
        }
    }

    /// The earlier of this deadline and `limit` from now.
    pub fn within(self, limit: Duration) -> Self {
        let other = Self::after(limit);
        if other.at < self.at { other } else { self }
    }

    pub fn remaining(self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    pub fn has_passed(self) -> bool {
        self.remaining().is_zero()
    }

    /// Milliseconds left for the timeout field of a request, at least 1.
    pub fn remaining_ms(self) -> i32 {
        i32::try_from(self.remaining().as_millis())
            .unwrap_or(i32::MAX)
            .max(1)
    }

    /// The remaining time for a blocking socket, which does not accept a timeout of zero.
    pub fn socket_timeout(self) -> io::Result<Duration> {
        match self.remaining() {
            Duration::ZERO => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("no answer within {:?}", self.limit),
            )),
            remaining => Ok(remaining),
        }
    }

    /// The error for an operation that took too long.
    pub fn timeout_error(self, what: impl Into<String>, last: Option<KafkaError>) -> KafkaError {
        KafkaError::Timeout {
            what: what.into(),
            limit: self.limit,
            last: last.map(Box::new),
        }
    }

    /// Runs `work` until the deadline.
    pub async fn run<T>(
        self,
        what: impl FnOnce() -> String,
        work: impl Future<Output = Result<T, KafkaError>>,
    ) -> Result<T, KafkaError> {
        match timeout_at(self.at, work).await {
            Ok(result) => result,
            Err(_) => Err(self.timeout_error(what(), None)),
        }
    }
}
