//! Applies metadata changes to the partitions.

use std::time::Duration;

use strom_broker_core::broker::Broker;
use strom_grpc_client::MetadataChange;
use strom_tasks::{Shutdown, join};
use strom_types::MetadataOffset;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use super::StoredPositions;

/// How often to retry opening logs for which no file handle was left.
const OPEN_AGAIN_EVERY: Duration = Duration::from_secs(1);

/// Applies each metadata change to the partitions, in order. This runs on a blocking thread, since it opens logs and
/// syncs.
pub(crate) async fn apply_metadata(
    broker: Broker,
    positions: StoredPositions,
    mut changes: mpsc::UnboundedReceiver<MetadataChange>,
    stop: Shutdown,
) {
    let (metadata, applied) = (broker.metadata(), broker.applied());
    let mut seen = metadata.changes();
    let mut damaged = broker.context().damaged_logs().found();
    let mut retry_unopened = interval(OPEN_AGAIN_EVERY);
    retry_unopened.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let change = tokio::select! {
            () = stop.cancelled() => return,
            change = changes.recv() => match change {
                Some(change) => Some(change),
                None => return,
            },
            // Entries without records change only the index.
            changed = seen.changed() => match changed {
                Ok(()) => None,
                Err(_) => return,
            },
            _ = damaged.changed() => {
                repair_replicas(&broker, changes.is_empty()).await;
                continue;
            }
            _ = retry_unopened.tick(), if broker.partitions().has_unopened() => {
                repair_replicas(&broker, changes.is_empty()).await;
                continue;
            }
        };
        match change {
            Some(change) => {
                let index = change.image.index;
                broker.context().follow_restore_points(&change.image);
                positions.store_before(&change).await;
                let partitions = broker.partitions().clone();
                join(spawn_blocking(move || partitions.apply(&change))).await;
                advance(applied, index);
            }
            None => {
                // Read before checking the queue, since changes that are queued later have a higher index.
                let index = metadata.applied();
                if changes.is_empty() && metadata.image().index <= *applied.borrow() {
                    advance(applied, index);
                }
            }
        }
    }
}

/// Replaces damaged replicas, and opens logs that could not be opened before. Does nothing if a metadata change is
/// pending, since that does the same.
async fn repair_replicas(broker: &Broker, is_last: bool) {
    let image = broker.metadata().image();
    if is_last && image.index <= *broker.applied().borrow() {
        let partitions = broker.partitions().clone();
        let repair = move || {
            partitions.replace_damaged(&image);
            partitions.retry_unopened(&image);
        };
        join(spawn_blocking(repair)).await;
    }
}

fn advance(applied: &watch::Sender<MetadataOffset>, index: MetadataOffset) {
    applied.send_if_modified(|at| std::mem::replace(at, index.max(*at)) < index);
}
