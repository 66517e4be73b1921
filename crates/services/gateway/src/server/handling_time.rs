//! Measures the processing time of a request without its waits, for the `request_percentage` quota.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

pub(super) async fn measured<F: Future>(request: F) -> (F::Output, Duration) {
    let mut request = pin!(request);
    let mut worked = Duration::ZERO;
    let output = poll_fn(|context| {
        let begun = Instant::now();
        let polled = request.as_mut().poll(context);
        worked += begun.elapsed();
        polled
    });
    let output = output.await;
    (output, worked)
}

#[cfg(test)]
mod tests {
    use tokio::time::{resume, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_are_not_measured() {
        let ((), waited) = measured(sleep(Duration::from_secs(3600))).await;
        assert_eq!(waited, Duration::ZERO);
        resume();
        let pause = Duration::from_millis(50);
        let ((), worked) = measured(async { std::thread::sleep(pause) }).await;
        assert!(worked >= pause, "{worked:?}");
    }
}
