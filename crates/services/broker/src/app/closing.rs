//! Stops a broker's replicas and closes its log directories.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_log::{LogDir, LogError};
use strom_replication::Event;
use strom_tasks::join;
use strom_types::BrokerEpoch;
use tokio::time::sleep;

use crate::error::BrokerError;
use crate::stored_metadata::StoredMetadata;
use crate::tasks::checkpoint_now;

/// Time limit for closing a failed log directory.
const CLOSE_AFTER_FAILURE_MAX: Duration = Duration::from_secs(2);

/// Stops all replicas and closes the directories with the marker for a clean shutdown. A directory that failed
/// earlier is ignored if others are still in service.
pub(super) async fn close(broker: &Broker, copies: &[Arc<StoredMetadata>]) -> Result<(), BrokerError> {
    broker.context().revoke_lease();
    let mut served = copies.to_vec();
    served.retain(|copy| copy.dir.failure().is_none());
    if served.is_empty() {
        served = copies.to_vec();
    }
    let (partitions, checkpoint) = (broker.partitions().clone(), broker.clone());
    let stopped = tokio::task::spawn_blocking(move || {
        partitions
            .all()
            .iter()
            .for_each(|partition| partition.step(Event::Shutdown));
        checkpoint_now(&checkpoint);
    });
    let stopped = join(stopped).shared();
    let epoch = broker.epoch();
    let closed = join_all(
        served
            .into_iter()
            .map(|copy| close_dir(copy, epoch, stopped.clone())),
    )
    .await;
    closed.into_iter().collect()
}

async fn close_dir(
    copy: Arc<StoredMetadata>,
    epoch: BrokerEpoch,
    stopped: impl Future<Output = ()>,
) -> Result<(), BrokerError> {
    let dir = copy.dir.clone();
    let store_and_close = move || {
        if copy.dir.failure().is_none() {
            copy.write(false);
        }
        copy.dir.close(epoch)
    };
    let close = async {
        stopped.await;
        join(tokio::task::spawn_blocking(store_and_close)).await
    };
    tokio::select! {
        closed = close => Ok(closed?),
        failure = failed(&dir) => Err(failure.into()),
    }
}

/// Returns the error of a failed directory after it has had time to close, since a thread can hang on its disk
/// forever.
async fn failed(dir: &LogDir) -> LogError {
    loop {
        sleep(CLOSE_AFTER_FAILURE_MAX).await;
        if let Some(error) = dir.failure() {
            return error;
        }
    }
}
