//! Average rates over about the last minute, like in Kafka's metrics. Samples are taken only at scrapes.

use std::time::Duration;

use strom_locks::Mutex;
use strom_tasks::Clock;
use strom_types::Mono;
use tokio::runtime::Handle;

/// An average covers at least this time, and at most twice as much if there are scrapes in every such interval.
const WINDOW: Duration = Duration::from_secs(30);

type Sample = (Mono, f64);

/// The growth rate of a total. It is independent of how many clients scrape, and how often.
#[derive(Debug, Default)]
pub struct GrowthRate(Mutex<Option<[Sample; 2]>>);

impl GrowthRate {
    /// Adds a sample, and returns the growth per second. The first result is 0.
    pub fn at(&self, now: Mono, total: f64) -> f64 {
        let mut samples = self.0.lock();
        let [older, newer] = samples.get_or_insert([(now, total); 2]);
        let elapsed = now.since(older.0).as_secs_f64();
        let grown = total - older.1;
        if now.since(newer.0) >= WINDOW {
            *older = *newer;
            *newer = (now, total);
        }
        if elapsed > 0.0 { grown / elapsed } else { 0.0 }
    }
}

/// The fraction of time in which the workers of a runtime are idle.
#[derive(Debug)]
pub struct IdleShare {
    runtime: Handle,
    clock: Clock,
    busy_seconds: GrowthRate,
}

impl IdleShare {
    pub fn new(runtime: Handle, clock: Clock) -> Self {
        IdleShare {
            runtime,
            clock,
            busy_seconds: GrowthRate::default(),
        }
    }

    /// Returns a value from 0 to 1.
    pub fn get(&self) -> f64 {
        let metrics = self.runtime.metrics();
        let workers = metrics.num_workers();
        let busy: Duration = (0..workers)
            .map(|worker| metrics.worker_total_busy_duration(worker))
            .sum();
        let rate = self.busy_seconds.at(self.clock.mono(), busy.as_secs_f64());
        (1.0 - rate / workers as f64).clamp(0.0, 1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_at_least_half_a_minute_however_often_they_are_read() {
        let rate = GrowthRate::default();
        let at = |seconds: u64, total| rate.at(Mono(seconds * 1_000_000_000), total);
        assert_eq!(at(10, 100.0), 0.0);
        assert_eq!(at(10, 100.0), 0.0);
        assert_eq!(at(20, 150.0), 5.0);
        assert_eq!(at(40, 400.0), 10.0, "since the first sample");
        assert_eq!(at(70, 1_000.0), 15.0, "still since the first sample");
        assert_eq!(at(80, 1_000.0), 15.0, "since the sample at 40 s");
        assert_eq!(at(81, 1_000.0), 600.0 / 41.0);
    }
}
