//! Stores the position of the metadata in the log directories: every second, when brokers change, and before logs are
//! created or removed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_grpc_client::MetadataChange;
use strom_log::LogDir;
use strom_tasks::{Shutdown, join};
use strom_types::MetadataOffset;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const INTERVAL: Duration = Duration::from_secs(1);
/// A disk that hangs must not stop the metadata.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct StoredPositions {
    broker: Broker,
    requests: watch::Sender<()>,
    /// The highest index that a directory has tried to store.
    attempted: watch::Sender<MetadataOffset>,
}

impl StoredPositions {
    pub(crate) fn new(broker: Broker) -> Self {
        StoredPositions {
            broker,
            requests: watch::Sender::default(),
            attempted: watch::Sender::default(),
        }
    }

    pub(crate) async fn run(self, stop: Shutdown) {
        let dirs = self.broker.dirs().all().iter();
        tokio::select! {
            () = stop.cancelled() => {}
            _ = join_all(dirs.map(|dir| self.store_in(dir))) => {}
        }
    }

    async fn store_in(&self, dir: &Arc<LogDir>) {
        let mut requests = self.requests.subscribe();
        loop {
            let position = self.broker.metadata().peek().position();
            // A full disk gets another attempt in each round.
            if let Some(position) = position.filter(|_| position != dir.metadata_position()) {
                let dir = dir.clone();
                join(spawn_blocking(move || dir.store_metadata_position(position))).await;
                self.attempted
                    .send_modify(|index| *index = position.index.max(*index));
            }
            // Either a request or the interval leads to the next round.
            let _ = timeout(INTERVAL, requests.changed()).await;
        }
    }

    /// If the change creates or removes logs, waits until a directory has its position. Older metadata would otherwise
    /// be accepted after a crash, and the new logs deleted as strays.
    pub(super) async fn store_before(&self, change: &MetadataChange) {
        let (MetadataChange { image, delta, .. }, partitions) = (change, self.broker.partitions());
        let Some(position) = image.position() else {
            return;
        };
        let is_assigned = |key| {
            let state = image.partition(key);
            state.is_some_and(|state| state.replicas.contains(&self.broker.id()))
        };
        let mut changed = delta.partitions.iter();
        if !delta.removed_topics.is_empty()
            || changed.any(|key| is_assigned(*key) != partitions.get(*key).is_some())
        {
            self.requests.send_replace(());
            let mut attempted = self.attempted.subscribe();
            let _ = timeout(WAIT_MAX, attempted.wait_for(|index| *index >= position.index)).await;
        } else if !delta.brokers.is_empty() {
            // The whole cluster may be stopping. Only a position that is reported before that shows a recent snapshot.
            self.requests.send_replace(());
        }
    }
}
