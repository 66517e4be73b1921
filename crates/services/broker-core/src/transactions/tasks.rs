//! Background tasks of the transaction coordinators: they send markers to partition leaders, and allocate producer
//! ids.

use std::sync::Arc;
use std::time::Duration;

use strom_grpc_client::Peers;
use strom_tasks::Shutdown;
use strom_transactions::Event;
use strom_types::{ProducerId, TopicIdPartition};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::warn;

use super::cluster::Cluster;
use super::markers::Markers;
use super::{Task, TransactionCore};
use crate::coordinator::Coordinators;
use crate::producer_ids::ProducerIds;

/// Pause before the controllers are asked for producer ids again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Run this as long as the coordinators serve.
pub struct TransactionTasks {
    /// Tasks, each with the coordinator that waits for the outcome. There is at most one marker for each transaction
    /// that ends.
    tasks: mpsc::UnboundedReceiver<(TopicIdPartition, Task)>,
    coordinators: Coordinators<TransactionCore>,
    markers: Markers,
    producer_ids: Arc<ProducerIds>,
}

impl TransactionTasks {
    pub(super) fn new(
        tasks: mpsc::UnboundedReceiver<(TopicIdPartition, Task)>,
        coordinators: Coordinators<TransactionCore>,
        cluster: Cluster,
        peers: Peers,
        producer_ids: Arc<ProducerIds>,
    ) -> Self {
        TransactionTasks {
            tasks,
            markers: Markers::new(coordinators.clone(), cluster, peers),
            coordinators,
            producer_ids,
        }
    }

    pub async fn run(mut self, stop: Shutdown) {
        // At most one for each coordinator. They end with this future.
        let mut allocations = JoinSet::new();
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                Some((coordinator, task)) = self.tasks.recv() => match task {
                    Task::WriteMarker(marker) => self.markers.send(coordinator, marker),
                    Task::AllocateProducerIds { count } => {
                        let (coordinators, ids) = (self.coordinators.clone(), self.producer_ids.clone());
                        allocations.spawn(async move {
                            let ids = allocate(&ids, count).await;
                            coordinators.notify(coordinator, Event::ProducerIds(ids));
                        });
                    }
                },
                () = self.markers.call_ended(), if self.markers.are_under_way() => {}
                Some(_) = allocations.join_next() => {}
            }
        }
    }
}

/// Retries until the controllers have allocated all ids.
async fn allocate(producer_ids: &ProducerIds, count: usize) -> Vec<ProducerId> {
    let mut ids = Vec::new();
    while ids.len() < count {
        match producer_ids.next().await {
            Ok(id) => ids.push(ProducerId(id)),
            Err(error) => {
                warn!(%error, "cannot allocate producer ids for transactions; retrying");
                sleep(RETRY_PAUSE).await;
            }
        }
    }
    ids
}
