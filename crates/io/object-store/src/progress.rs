//! Ends attempts at a request that make no progress. An attempt whose bytes keep moving may take any time.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use strom_locks::Mutex;
use tokio::time::{Instant, timeout_at};

/// Fewer bytes are no progress, so an answer that only trickles still ends.
const STEP_BYTES: usize = 16 * 1024;
const FACTOR_MAX: u32 = 8;
/// How long a longer wait applies after the timeout that caused it.
const FACTOR_AGE_MAX: Duration = Duration::from_secs(3_600);

tokio::task_local! {
    /// `object_store` has no way to pass this to the HTTP client with every request.
    static CURRENT: Progress;
}

/// The progress of one attempt. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Steps>>);

#[derive(Default)]
struct Steps {
    last_at: Option<Instant>,
    bytes_since: usize,
}

impl Progress {
    /// The progress of the attempt that this task is running.
    pub(crate) fn current() -> Progress {
        CURRENT.try_with(Progress::clone).unwrap_or_default()
    }

    /// Call this when bytes have arrived, or were passed to something that sends or writes them.
    pub(crate) fn add(&self, bytes: usize) {
        let mut steps = self.0.lock();
        steps.bytes_since = steps.bytes_since.saturating_add(bytes);
        if steps.bytes_since >= STEP_BYTES {
            (steps.last_at, steps.bytes_since) = (Some(Instant::now()), 0);
        }
    }

    pub(crate) fn last_at(&self) -> Option<Instant> {
        self.0.lock().last_at
    }
}

/// Times out the attempts of one store.
///
/// Bytes in the buffer of a socket, a proxy or a file system move invisibly. So after a transfer has timed out, the next
/// ones wait twice as long.
#[derive(Default)]
pub(crate) struct StallTimer {
    /// What the wait is multiplied by, and since when.
    factor: Mutex<Option<(u32, Instant)>>,
}

impl StallTimer {
    /// Runs an attempt. It may be without progress for at least `wait`. The error is the time that it has been.
    pub(crate) async fn run<T>(
        &self,
        wait: Duration,
        attempt: impl Future<Output = T>,
    ) -> Result<T, Duration> {
        let (progress, factor) = (Progress::default(), self.factor());
        let mut attempt = pin!(CURRENT.scope(progress.clone(), attempt));
        let (mut since, mut limit) = (Instant::now(), wait);
        let mut seen = None;
        loop {
            if let Ok(answer) = timeout_at(since + limit, &mut attempt).await {
                return Ok(answer);
            }
            match progress.last_at() {
                None => return Err(limit),
                Some(at) if seen == Some(at) => {
                    let longer = (factor * 2).min(FACTOR_MAX).max(self.factor());
                    *self.factor.lock() = Some((longer, Instant::now()));
                    return Err(limit);
                }
                Some(at) => (seen, since, limit) = (Some(at), at, wait.saturating_mul(factor)),
            }
        }
    }

    fn factor(&self) -> u32 {
        let recent = self.factor.lock().filter(|(_, at)| at.elapsed() < FACTOR_AGE_MAX);
        recent.map_or(1, |(factor, _)| factor)
    }
}

/// A body of a request or an answer that reports its progress to the current attempt.
pub(crate) struct CountedBody<B> {
    body: B,
    progress: Progress,
}

impl<B> CountedBody<B> {
    pub(crate) fn new(body: B) -> Self {
        let progress = Progress::current();
        CountedBody { body, progress }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for CountedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.progress.add(frame.data_ref().map_or(0, Bytes::len));
        }
        polled
    }

    /// Unknown, because `object_store` would allocate any length that a server claims.
    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    const WAIT: Duration = Duration::from_secs(20);

    /// Moves `bytes` before each of the pauses.
    async fn transfer(timer: &StallTimer, bytes: usize, pauses_s: &[u64]) -> Result<(), u64> {
        let attempt = async {
            for pause in pauses_s {
                Progress::current().add(bytes);
                sleep(Duration::from_secs(*pause)).await;
            }
        };
        let outcome = timer.run(WAIT, attempt).await;
        outcome.map_err(|waited| waited.as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_attempts_without_progress_time_out() {
        let timer = StallTimer::default();
        assert_eq!(transfer(&timer, STEP_BYTES, &[19; 100]).await, Ok(()));
        assert_eq!(transfer(&timer, 1, &[1; 100]).await, Err(20));
        let start = Instant::now();
        assert_eq!(transfer(&timer, STEP_BYTES, &[15, 15, 21]).await, Err(20));
        assert_eq!(start.elapsed().as_secs(), 50);
    }

    #[tokio::test(start_paused = true)]
    async fn transfers_wait_longer_after_a_timeout() {
        let timer = StallTimer::default();
        let together = tokio::join!(
            transfer(&timer, STEP_BYTES, &[999]),
            transfer(&timer, STEP_BYTES, &[999])
        );
        assert_eq!(together, (Err(20), Err(20)));
        for waited in [40, 80, 160, 160] {
            assert_eq!(transfer(&timer, STEP_BYTES, &[999]).await, Err(waited));
        }
        assert_eq!(transfer(&timer, 0, &[999]).await, Err(20), "this is no transfer");
        advance(FACTOR_AGE_MAX).await;
        assert_eq!(transfer(&timer, STEP_BYTES, &[999]).await, Err(20));
    }
}
