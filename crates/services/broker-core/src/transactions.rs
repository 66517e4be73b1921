//! Transaction coordinators: they run the pure core of `strom-transactions` for the partitions of
//! `__transaction_state`. Also the client for coordinators on other brokers.

mod cluster;
mod config;
mod last_states;
mod markers;
mod metrics;
mod records;
mod remote;
mod tasks;
mod transaction_core;

use std::sync::Arc;

use strom_grpc_client::Peers;
use strom_metadata::TRANSACTIONS_LEVEL;
use strom_records::Compression;
use strom_settings::Settings;
use strom_transactions::{Coordinator, Event, Reply};
use strom_types::{BrokerId, ErrorCode, GROUP_METADATA_TOPIC, RequestId, TopicId, TopicIdPartition};
use tokio::sync::mpsc;

use crate::broker_context::{Images, PartitionEvent};
use crate::coordinator::{self, CoordinatorContext};
use crate::partitions::Partitions;
use crate::producer_ids::ProducerIds;

pub use cluster::Cluster;
pub use last_states::LastTransactionStates;
pub use metrics::TransactionMetrics;
pub use remote::RemoteCoordinators;
pub use tasks::TransactionTasks;
pub use transaction_core::{Task, TransactionCore};

/// The transaction coordinators of this broker. Cheap to clone.
#[derive(Clone)]
pub struct Coordinators {
    all: coordinator::Coordinators<TransactionCore>,
    images: Images,
    cluster: Cluster,
}

/// The components that the coordinators use.
pub struct CoordinatorParts<'a> {
    pub broker: BrokerId,
    pub settings: &'a Settings,
    pub metrics: TransactionMetrics,
    pub cluster: Cluster,
    pub peers: Peers,
    pub producer_ids: Arc<ProducerIds>,
}

impl Coordinators {
    /// Returns the coordinators and their background tasks, which must run as long as they serve.
    pub fn new(parts: CoordinatorParts<'_>) -> (Self, TransactionTasks) {
        let config = config::from_settings(parts.settings);
        let images = parts.cluster.images();
        let context = CoordinatorContext {
            broker: parts.broker,
            images: images.clone(),
            // As in Kafka.
            compression: Compression::NONE,
        };
        let (metrics, (sender, tasks)) = (parts.metrics, mpsc::unbounded_channel());
        let make_core = move |coordinator, epoch| {
            let sender = sender.clone();
            // The receiver ends with the broker.
            let tasks = Box::new(move |task| drop(sender.send((coordinator, task))));
            TransactionCore::new(config.clone(), epoch, metrics.clone(), tasks)
        };
        let all = coordinator::Coordinators::new(context, make_core);
        let cluster = parts.cluster.clone();
        let tasks = TransactionTasks::new(tasks, all.clone(), parts.cluster, parts.peers, parts.producer_ids);
        let coordinators = Coordinators { all, images, cluster };
        (coordinators, tasks)
    }

    pub fn on_partition_event(&self, partitions: &Partitions, event: &PartitionEvent) {
        self.all.on_partition_event(partitions, event);
    }

    /// Stops all coordinators when the broker stops.
    pub fn close(&self) {
        self.all.close();
    }

    /// Whether every broker of the cluster supports transactions.
    pub fn are_supported(&self) -> bool {
        (self.images)().feature_level() >= TRANSACTIONS_LEVEL
    }

    /// Waits until this broker's metadata has the topics. Transactions identify partitions by topic name. With older
    /// metadata, a marker could be sent to a deleted topic with the same name, and the transaction would stay open in
    /// the new topic.
    pub async fn await_topics(&self, ids: &[TopicId]) -> Result<(), ErrorCode> {
        match self.cluster.has_topics(ids).await {
            true => Ok(()),
            false => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    /// Number of partitions of `__consumer_offsets`.
    pub fn offsets_partitions(&self) -> Result<i32, ErrorCode> {
        let image = (self.images)();
        let topic = image.topic_by_name(GROUP_METADATA_TOPIC);
        let topic = topic.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        i32::try_from(topic.partitions.len()).map_err(|_| ErrorCode::CoordinatorNotAvailable)
    }

    /// The partitions that this broker leads. Their coordinators may not have started yet.
    pub fn led(&self) -> Vec<TopicIdPartition> {
        self.all.led()
    }

    /// Sends a request to the coordinator of a transactional id and waits for the reply. Dropping the future discards
    /// the reply, not the request.
    pub async fn request(
        &self,
        transactional_id: &str,
        make_event: impl FnOnce(RequestId) -> Event + Send + 'static,
    ) -> Result<Reply, ErrorCode> {
        let key = self.all.partition_of(transactional_id)?;
        self.all.request(key, make_event).await
    }

    /// Reads the state of a transactional id's coordinator.
    pub async fn read_state_of<T: Send + 'static>(
        &self,
        transactional_id: &str,
        read_state: impl FnOnce(&Coordinator) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.read_state(self.all.partition_of(transactional_id)?, read_state)
            .await
    }

    /// Reads the state of a partition's transactions.
    pub async fn read_state<T: Send + 'static>(
        &self,
        key: TopicIdPartition,
        read_state: impl FnOnce(&Coordinator) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        self.all
            .read_state(key, |core| read_state(core.transactions()))
            .await
    }
}
