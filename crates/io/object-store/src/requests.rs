//! Sends requests: repeats them with growing pauses until a deadline, and counts them.

use std::hash::{BuildHasher, RandomState};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::{Instant, sleep_until};

use crate::access::AccessGate;
use crate::backend::Backend;
use crate::error::{Error, ErrorKind};
use crate::failure::Failure;
#[cfg(feature = "fault-store")]
use crate::faults::Faults;
use crate::metrics::StoreMetrics;
use crate::progress::StallTimer;
use crate::request::{Request, RequestKind};
use crate::write_failures::WriteFailures;

pub(crate) const DEADLINE: Duration = Duration::from_secs(180);
/// An attempt may be without progress for this share of the deadline, so that a connection that hangs is replaced.
const ATTEMPTS_IN_DEADLINE: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A process without credentials should say so soon. A short failure of the service for credentials is tolerated.
const CREDENTIAL_ATTEMPTS_MAX: u32 = 3;

/// Sends requests to one store. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Requests {
    pub(crate) backend: Arc<Backend>,
    pub(crate) access: AccessGate,
    /// The name of the bucket or folder, for errors.
    pub(crate) bucket: Arc<str>,
    /// Appended to the cause if access is denied.
    pub(crate) credentials_hint: Arc<str>,
    /// Whether the store lists in the order of names, and can start after any name without reading the earlier ones.
    pub(crate) can_seek: bool,
    pub(crate) metrics: Arc<StoreMetrics>,
    pub(crate) write_failures: Arc<WriteFailures>,
    pub(crate) stall_timer: Arc<StallTimer>,
    pub(crate) deadline: Duration,
    #[cfg(feature = "fault-store")]
    pub(crate) faults: Option<Faults>,
}

impl Requests {
    /// Repeats the request until it succeeds, cannot succeed, or the deadline has passed. So it can take effect several
    /// times, and also after this has returned an error. An attempt that has begun ends only if it makes no progress.
    pub(crate) async fn run<T, F>(
        &self,
        request: Request<'_>,
        send: impl Fn(Arc<dyn object_store::ObjectStore>) -> F + Send + Sync,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let deadline = Instant::now() + self.deadline;
        let mut attempt = 0;
        loop {
            attempt += 1;
            let failure = match self.attempt(request, &send).await {
                Ok(answer) => {
                    self.count_success(request);
                    return Ok(answer);
                }
                Err(failure) => failure,
            };
            let may_recover = matches!(failure, Failure::Credentials(_)) && attempt < CREDENTIAL_ATTEMPTS_MAX;
            let error = self.count_failure(request, failure);
            if error.kind() != ErrorKind::Unavailable && !may_recover {
                return Err(error);
            }
            let next = Instant::now() + pause(attempt);
            sleep_until(next.min(deadline)).await;
            if next >= deadline {
                return Err(error);
            }
        }
    }

    /// Waits for a request that cannot be repeated.
    pub(crate) async fn run_once<T>(
        &self,
        request: Request<'_>,
        sent: impl Future<Output = object_store::Result<T>> + Send,
    ) -> Result<T, Error> {
        self.metrics.count_request(request.kind);
        let answer = sent.await.map_err(Failure::Store);
        let answer = self.backend.check_answer().await.and(answer);
        let answer = answer.inspect(|_| self.count_success(request));
        answer.map_err(|failure| self.count_failure(request, failure))
    }

    async fn attempt<T, F>(
        &self,
        request: Request<'_>,
        send: &(impl Fn(Arc<dyn object_store::ObjectStore>) -> F + Send + Sync),
    ) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        self.metrics.count_request(request.kind);
        let answer = async {
            self.access.pass(request.kind).await?;
            let store = self.backend.connect().await?;
            #[cfg(feature = "fault-store")]
            let answer = match &self.faults {
                Some(faults) => faults.send(request, || send(Arc::clone(&store))).await,
                None => send(store).await,
            };
            #[cfg(not(feature = "fault-store"))]
            let answer = send(store).await;
            self.backend.check_answer().await.and(answer)
        };
        let wait = self.deadline / ATTEMPTS_IN_DEADLINE;
        // `object_store` panics on some invalid answers.
        let answer = AssertUnwindSafe(answer).catch_unwind().boxed();
        match self.stall_timer.run(wait, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_panic)) => Err(Failure::Known(Error::Unexpected {
                name: request.name.to_owned(),
                cause: "the answer cannot be read".to_owned(),
            })),
            Err(waited) => Err(Failure::Known(Error::Unavailable {
                cause: format!("no answer within {waited:?}"),
            })),
        }
    }

    fn count_success(&self, request: Request<'_>) {
        if request.kind == RequestKind::Put {
            self.write_failures.succeeded();
        }
    }

    fn count_failure(&self, request: Request<'_>, failure: Failure) -> Error {
        let mut error = failure.into_error(request, &self.bucket);
        if let Error::Denied { cause } = &mut error {
            cause.push_str(&self.credentials_hint);
        }
        self.metrics.count_error(request.kind, error.kind());
        if request.kind == RequestKind::Put {
            self.write_failures.failed(&error);
        }
        tracing::debug!(kind = request.kind.name(), name = request.name, %error, "object store request failed");
        error
    }
}

/// The pause after an attempt. It doubles each time, and is partly random, so that processes do not retry together.
fn pause(attempt: u32) -> Duration {
    let longest = FIRST_PAUSE.saturating_mul(1 << attempt.min(10)).min(PAUSE_MAX);
    let random = RandomState::new().hash_one(attempt) % 1_000;
    longest.mul_f64(0.5 + random as f64 / 2_000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_a_limit() {
        for (attempt, longest_ms) in [(1, 200), (2, 400), (6, 6_400), (7, 10_000), (u32::MAX, 10_000)] {
            let longest = Duration::from_millis(longest_ms);
            for _ in 0..100 {
                let pause = pause(attempt);
                assert!(longest / 2 <= pause && pause <= longest, "{attempt}: {pause:?}");
            }
        }
    }
}
