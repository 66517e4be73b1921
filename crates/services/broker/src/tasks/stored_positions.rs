//! Stores the metadata in the log directories after each change. Its position follows every second, when brokers change, and
//! before logs are created or removed.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use strom_broker_core::broker::Broker;
use strom_grpc_client::MetadataChange;
use strom_tasks::{Shutdown, join};
use strom_types::MetadataOffset;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use crate::stored_metadata::StoredMetadata;

const INTERVAL: Duration = Duration::from_secs(1);
/// A disk that hangs must not stop the metadata.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct StoredPositions {
    broker: Broker,
    copies: Vec<Arc<StoredMetadata>>,
    changes: watch::Sender<()>,
    /// Requests to store the position, too.
    requests: watch::Sender<()>,
    /// The highest index that a directory has tried to store.
    attempted: watch::Sender<MetadataOffset>,
}

impl StoredPositions {
    pub(crate) fn new(broker: Broker, copies: Vec<Arc<StoredMetadata>>) -> Self {
        StoredPositions {
            broker,
            copies,
            changes: watch::Sender::default(),
            requests: watch::Sender::default(),
            attempted: watch::Sender::default(),
        }
    }

    pub(crate) async fn run(self, stop: Shutdown) {
        let copies = self.copies.iter();
        tokio::select! {
            () = stop.cancelled() => {}
            _ = join_all(copies.map(|copy| self.store_in(copy))) => {}
        }
    }

    async fn store_in(&self, copy: &Arc<StoredMetadata>) {
        let (mut requests, mut changes) = (self.requests.subscribe(), self.changes.subscribe());
        let (mut due, mut is_current) = (Instant::now(), true);
        loop {
            let with_position = tokio::select! {
                biased;
                _ = requests.changed() => true,
                () = sleep_until(due) => true,
                // A full disk would get a whole snapshot for each change.
                _ = changes.changed(), if is_current => false,
            };
            changes.mark_unchanged();
            let (position, copy) = (copy.position(), copy.clone());
            let is_online = copy.dir.failure().is_none();
            is_current = join(spawn_blocking(move || copy.write(with_position))).await;
            if with_position {
                due = Instant::now() + INTERVAL;
            }
            if let Some(position) = position.filter(|_| with_position && is_online) {
                self.attempted
                    .send_modify(|index| *index = position.index.max(*index));
            }
        }
    }

    /// Pass every change. If it creates or removes logs, waits until a directory has it. Older metadata would otherwise
    /// be accepted after a crash, and the new logs deleted as strays.
    pub(super) async fn store_before(&self, change: &MetadataChange) {
        let (MetadataChange { image, delta, .. }, partitions) = (change, self.broker.partitions());
        if partitions.may_have_lost_metadata(change) {
            // After a crash, the new position would hide the loss.
            let dirs = self.broker.dirs().clone();
            join(spawn_blocking(move || dirs.keep_strays())).await;
        }
        for copy in &self.copies {
            copy.push(change);
        }
        self.changes.send_replace(());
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
