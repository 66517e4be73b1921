//! Runs the registry's decisions on blocking threads, so that slow ones cannot hold up the others.

use std::num::NonZero;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use strom_schema_registry::RegistryError;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

/// The time for waiting and retrying. It covers the election of a new leader.
const WAITING_MAX: Duration = Duration::from_secs(10);
/// The time for all decisions of a request. A write decides again after each conflict.
const DECIDING_MAX: Duration = Duration::from_secs(30);
/// A decision that takes longer starts again on the thread for slow ones.
const QUICK_MAX: Duration = Duration::from_millis(500);

/// The time that a request has used.
pub(super) struct RequestTime {
    began: Instant,
    deciding: Duration,
}

impl RequestTime {
    pub(super) fn start() -> Self {
        RequestTime {
            began: Instant::now(),
            deciding: Duration::ZERO,
        }
    }

    /// The request waits for nothing after this time.
    pub(super) fn deadline(&self) -> Instant {
        self.began + WAITING_MAX + self.deciding
    }
}

/// Gets a function that returns whether its time has run out, and then returns [`RegistryError::TooSlow`].
pub(super) trait Decide<T>:
    Fn(&dyn Fn() -> bool) -> Result<T, RegistryError> + Clone + Send + 'static
{
}

impl<T, F> Decide<T> for F where F: Fn(&dyn Fn() -> bool) -> Result<T, RegistryError> + Clone + Send + 'static {}

pub(super) struct DecisionThreads {
    quick: Arc<Semaphore>,
    slow: Arc<Semaphore>,
}

impl Default for DecisionThreads {
    fn default() -> Self {
        let processors = available_parallelism().map_or(1, NonZero::get);
        DecisionThreads::new((processors / 2).max(2))
    }
}

impl DecisionThreads {
    fn new(quick: usize) -> Self {
        DecisionThreads {
            quick: Arc::new(Semaphore::new(quick)),
            slow: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        time: &mut RequestTime,
        decide: impl Decide<T>,
    ) -> Result<T, RegistryError> {
        let time_left = |time: &RequestTime| DECIDING_MAX.saturating_sub(time.deciding);
        match run_on(&self.quick, time_left(time).min(QUICK_MAX), time, decide.clone()).await {
            Err(RegistryError::TooSlow) => run_on(&self.slow, time_left(time), time, decide).await,
            outcome => outcome,
        }
    }
}

async fn run_on<T: Send + 'static>(
    threads: &Arc<Semaphore>,
    limit: Duration,
    time: &mut RequestTime,
    decide: impl Decide<T>,
) -> Result<T, RegistryError> {
    let permit = timeout_at(time.deadline(), threads.clone().acquire_owned()).await;
    let permit =
        permit.map_err(|_| RegistryError::Unavailable("too many requests are waiting".to_owned()))?;
    let began = Instant::now();
    // The thread goes on if the client disconnects.
    let decided = spawn_blocking(move || {
        let _permit = permit;
        decide(&|| began.elapsed() >= limit)
    });
    let decided = decided.await;
    time.deciding += began.elapsed();
    decided.map_err(|error| RegistryError::Unavailable(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn a_slow_decision_does_not_hold_up_a_quick_one() {
        let threads = DecisionThreads::new(1);
        let (has_tried, is_slow) = (Arc::new(AtomicBool::new(false)), Arc::new(Notify::new()));
        let end = Arc::new(Barrier::new(2));
        let (running, slow_end) = (is_slow.clone(), end.clone());
        let decide = move |_: &dyn Fn() -> bool| {
            if !has_tried.swap(true, Ordering::SeqCst) {
                return Err(RegistryError::TooSlow);
            }
            running.notify_one();
            slow_end.wait();
            Ok("slow")
        };
        let slow = async { threads.run(&mut RequestTime::start(), decide).await };
        let quick = async {
            is_slow.notified().await;
            let decide = |_: &dyn Fn() -> bool| Ok("quick");
            let outcome = threads.run(&mut RequestTime::start(), decide).await;
            end.wait();
            outcome
        };
        assert_eq!(tokio::join!(slow, quick), (Ok("slow"), Ok("quick")));
    }

    #[tokio::test]
    async fn the_decisions_of_a_request_share_their_time() {
        let mut time = RequestTime {
            deciding: DECIDING_MAX,
            ..RequestTime::start()
        };
        let decide = |is_late: &dyn Fn() -> bool| Ok(is_late());
        assert_eq!(DecisionThreads::new(1).run(&mut time, decide).await, Ok(true));
    }
}
