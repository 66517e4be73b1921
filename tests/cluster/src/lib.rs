//! Clients for the end-to-end tests: librdkafka with short timeouts, and a client that sends raw frames.

pub mod codes;
pub mod group;
pub mod librdkafka;
pub mod load;
pub mod raw;
pub mod replicas;
pub mod requests;
pub mod worker;

use std::future::Future;
use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The time limit for a condition that a test waits for.
pub const PATIENCE: Duration = Duration::from_secs(60);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// Most conditions send requests. With short pauses, they take more CPU time than the work that they wait for.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Polls `condition` until it returns a value.
///
/// # Panics
///
/// Panics after [`PATIENCE`]. The message names `what`.
pub async fn until<T, F: Future<Output = Option<T>>>(what: &str, mut condition: impl FnMut() -> F) -> T {
    let (deadline, mut pause) = (Instant::now() + PATIENCE, FIRST_PAUSE);
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}
