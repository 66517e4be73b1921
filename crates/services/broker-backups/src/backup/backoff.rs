//! The growing pause before a broker looks at damage again. Most damage is repaired within seconds, or was a wrong listing.

use std::time::Duration;

use tokio::time::Instant;

/// Longer than the default time between two restore points.
const PAUSE_MIN: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
pub(super) struct Backoff {
    began_at: Instant,
    pause: Duration,
}

impl Backoff {
    /// Begins a pause that is twice as long as the `previous` one.
    pub(super) fn after(previous: Option<Backoff>, pause_max: Duration) -> Self {
        let pause = previous.map_or(PAUSE_MIN, |previous| previous.pause.saturating_mul(2));
        Backoff {
            began_at: Instant::now(),
            pause: pause.min(pause_max).max(PAUSE_MIN),
        }
    }

    pub(super) fn has_ended(self) -> bool {
        self.began_at.elapsed() >= self.pause
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_double_up_to_their_limit() {
        let mut previous = None;
        for seconds in [15, 30, 50, 50] {
            let backoff = Backoff::after(previous, Duration::from_secs(50));
            advance(Duration::from_secs(seconds - 1)).await;
            assert!(!backoff.has_ended());
            advance(Duration::from_secs(1)).await;
            assert!(backoff.has_ended());
            previous = Some(backoff);
        }
    }
}
