//! Periodic work: replica ticks and checkpoints.

use std::collections::HashMap;
use std::sync::Arc;

use strom_broker_core::broker::Broker;
use strom_broker_core::partition::TICK;
use strom_log::LogDir;
use strom_tasks::Shutdown;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};
use tracing::warn;

/// Number of partitions to tick before yielding to other tasks.
const TICKS_PER_TURN: usize = 64;

/// Ticks the replicas that are due.
pub(crate) async fn tick(broker: Broker, stop: Shutdown) {
    let mut every = interval(TICK);
    every.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = every.tick() => {}
        }
        loop {
            let due = broker
                .context()
                .tick_queue()
                .take_due(&broker.context().now_with_lease(), TICKS_PER_TURN);
            if due.is_empty() {
                break;
            }
            let due = due.into_iter().filter_map(|key| broker.partitions().get(key));
            due.for_each(|partition| partition.tick());
            yield_now().await;
        }
    }
}

/// Writes the high watermark checkpoints periodically. After a restart, replicas begin with these values.
pub(crate) async fn checkpoint(broker: Broker, stop: Shutdown) {
    let mut every = interval(broker.config().checkpoint_interval);
    every.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = every.tick() => {}
        }
        if broker.context().take_checkpoint_due() {
            let broker = broker.clone();
            // `checkpoint_now` logs errors, and the next write is due soon.
            let _ = tokio::task::spawn_blocking(move || checkpoint_now(&broker)).await;
        }
    }
}

pub(crate) fn checkpoint_now(broker: &Broker) {
    let dirs: Vec<_> = broker.dirs().online().collect();
    let mut offsets = vec![HashMap::new(); dirs.len()];
    broker.partitions().for_each(|partition| {
        let log = partition.log();
        let has_log = |dir: &&Arc<LogDir>| dir.path() == log.data_dir();
        if let Some(of_dir) = dirs.iter().position(has_log).and_then(|at| offsets.get_mut(at)) {
            of_dir.insert(partition.key(), partition.high_watermark());
        }
    });
    for (dir, offsets) in dirs.into_iter().zip(offsets) {
        if let Err(error) = dir.checkpoint_high_watermarks(&offsets) {
            warn!(%error, "cannot write the high watermark checkpoint");
        }
    }
}
