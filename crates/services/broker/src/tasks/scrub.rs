//! Scrubbing: reads complete segments again, so that disk corruption is found while other replicas still have the
//! data.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_log::{LogDir, ScrubStep, Scrubber};
use strom_tasks::Shutdown;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// How often to check whether scrubbing has been switched on. After a panic the scrub also waits this long.
const OFF_INTERVAL: Duration = Duration::from_secs(60);

/// Scrubs all log directories, each at its own pace.
pub(crate) async fn scrub(broker: Broker, stop: Shutdown) {
    // Before its logs are open, a pass would end at once and lose its position.
    let mut applied = broker.applied().subscribe();
    tokio::select! {
        () = stop.cancelled() => return,
        _ = applied.wait_for(|index| broker.epoch().is_registered_by(*index)) => {}
    }
    let dirs = broker.dirs().all().iter();
    join_all(dirs.map(|dir| scrub_dir(&broker, dir.clone(), &stop))).await;
}

async fn scrub_dir(broker: &Broker, dir: Arc<LogDir>, stop: &Shutdown) {
    let clock = broker.clock().clone();
    let mut scrubber = None;
    loop {
        let interval = broker.partitions().scrub_interval(&broker.metadata().image());
        let mut step = None;
        if !interval.is_zero() {
            let (dir, now) = (dir.clone(), clock.wall());
            let begin = move || Scrubber::new(dir, now);
            let rate = broker.partitions().scrub_rate(&broker.metadata().image());
            let read = move |scrubber: &mut Scrubber| scrubber.step(interval, rate, now);
            step = run_step(&mut scrubber, begin, read).await;
        }
        let step = step.unwrap_or_else(|| ScrubStep {
            pause: OFF_INTERVAL,
            ..ScrubStep::default()
        });
        broker.metrics().scrubbed(step.bytes);
        if let Some((_, error)) = &step.damage {
            broker.context().damaged_logs().request_repair(error);
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(step.pause) => {}
        }
    }
}

/// Runs a step on a blocking thread. `None` = the step has panicked, which the panic hook reports. The next step then
/// uses a new scrubber, which continues from the last saved position.
async fn run_step<S: Send + 'static, R: Send + 'static>(
    scrubber: &mut Option<S>,
    begin: impl FnOnce() -> S + Send + 'static,
    step: impl FnOnce(&mut S) -> R + Send + 'static,
) -> Option<R> {
    let last = scrubber.take();
    let run = spawn_blocking(move || {
        let mut scrubber = last.unwrap_or_else(begin);
        let step = step(&mut scrubber);
        (scrubber, step)
    });
    let (next, step) = run.await.ok()?;
    *scrubber = Some(next);
    Some(step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_scrub_continues_after_a_panic() {
        let mut scrubber = None;
        let count = |count: &mut i32| {
            *count += 1;
            *count
        };
        assert_eq!(run_step(&mut scrubber, || 0, count).await, Some(1));
        assert_eq!(run_step(&mut scrubber, || 0, count).await, Some(2));
        let broken = |_: &mut i32| -> i32 { panic!("a step breaks") };
        assert_eq!(run_step(&mut scrubber, || 0, broken).await, None);
        assert_eq!(run_step(&mut scrubber, || 0, count).await, Some(1));
    }
}
