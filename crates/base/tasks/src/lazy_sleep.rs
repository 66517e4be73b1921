//! A timer for loops that change their deadline in every iteration.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// The resolution of tokio's timers.
const RESOLUTION: Duration = Duration::from_millis(1);

/// A timer whose deadline may change, and usually moves forward.
///
/// Creating a new timer in each iteration is expensive. If it is the next one to expire, it costs a system call and an
/// iteration of tokio's driver for each message. This timer keeps its old deadline and is reset only when it has
/// expired too early.
pub struct LazySleep {
    sleep: Pin<Box<Sleep>>,
}

impl Default for LazySleep {
    fn default() -> Self {
        LazySleep {
            sleep: Box::pin(sleep_until(Instant::now())),
        }
    }
}

impl LazySleep {
    /// Returns at `due` or slightly later. The future may be dropped, and the method called again.
    pub async fn wait_until(&mut self, due: Instant) {
        while Instant::now() < due {
            if self.sleep.is_elapsed() || due + RESOLUTION < self.sleep.deadline() {
                self.sleep.as_mut().reset(due);
            }
            self.sleep.as_mut().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_last_requested_deadline_counts() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut sleep = LazySleep::default();
        assert!(
            timeout(Duration::from_secs(1), sleep.wait_until(at(5)))
                .await
                .is_err()
        );
        assert!(
            timeout(Duration::from_secs(1), sleep.wait_until(at(10)))
                .await
                .is_err()
        );
        sleep.wait_until(at(10)).await;
        assert_eq!(start.elapsed().as_secs(), 10);
        assert!(
            timeout(Duration::from_secs(1), sleep.wait_until(at(30)))
                .await
                .is_err()
        );
        sleep.wait_until(at(15)).await;
        assert_eq!(start.elapsed().as_secs(), 15);
        sleep.wait_until(at(15)).await;
        assert_eq!(start.elapsed().as_secs(), 15);
    }
}
