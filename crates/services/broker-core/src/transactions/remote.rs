//! Asks transaction coordinators to confirm that a partition is in a producer's transaction, or to add it (KIP-890).

use std::sync::Arc;
use std::time::Duration;

use strom_config::Effective;
use strom_grpc_client::Peers;
use strom_metadata::Image;
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1::{self, transaction_coordinator_client::TransactionCoordinatorClient};
use strom_types::{ErrorCode, TRANSACTION_STATE_TOPIC, TopicIdPartition};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::broker_context::Images;
use crate::coordinator::coordinator_broker;
use crate::partition::{JoiningPartitions, PartitionJoin, TransactionCoordinators};
use crate::partitions::Partitions;

pub struct RemoteCoordinators {
    images: Images,
    peers: Peers,
    partitions: Arc<Partitions>,
    /// Delay between two attempts: `add.partitions.to.txn.retry.backoff.ms`.
    retry_pause: Duration,
    /// Total time for retries: `add.partitions.to.txn.retry.backoff.max.ms`.
    retry_for: Duration,
}

impl RemoteCoordinators {
    pub fn new(images: Images, peers: Peers, partitions: Arc<Partitions>) -> Self {
        let millis = |name| partitions.config().settings.millis(name).unwrap_or_default();
        RemoteCoordinators {
            images,
            peers,
            retry_pause: millis("add.partitions.to.txn.retry.backoff.ms"),
            retry_for: millis("add.partitions.to.txn.retry.backoff.max.ms"),
            partitions,
        }
    }

    fn are_producers_verified(&self) -> bool {
        self.partitions.with_layers(&(self.images)(), |layers| {
            Effective::broker(layers).bool("transaction.partition.verification.enable")
        })
    }

    async fn verify_once(&self, joining: &JoiningPartitions) -> Result<Vec<ErrorCode>, ErrorCode> {
        let image = (self.images)();
        let topics = known_topics(&image, &joining.partitions);
        let errors = match topics.is_empty() {
            true => Vec::new(),
            false => self.call(&image, joining, topics).await?,
        };
        let mut errors = errors.into_iter();
        let error = |partition: &TopicIdPartition| match image.topic(partition.topic_id) {
            Some(_) => errors.next().map_or(ErrorCode::UnknownServerError, error_code),
            None => ErrorCode::UnknownTopicOrPartition,
        };
        Ok(joining.partitions.iter().map(error).collect())
    }

    /// Returns one error code for each partition of `topics`, in the same order.
    async fn call(
        &self,
        image: &Image,
        joining: &JoiningPartitions,
        topics: Vec<v1::TxnTopic>,
    ) -> Result<Vec<i32>, ErrorCode> {
        let request = v1::AddPartitionsToTxnRequest {
            transactional_id: joining.transactional_id.to_string(),
            producer: Some(v1::TxnProducer {
                producer_id: joining.producer_id.get(),
                producer_epoch: joining.producer_epoch.get().into(),
            }),
            topics,
            verify_only: joining.joins == PartitionJoin::ByProducer,
            transaction_version: match joining.joins {
                PartitionJoin::ByProducer => 0,
                PartitionJoin::ByBatch => 2,
            },
        };
        let broker = coordinator_broker(image, TRANSACTION_STATE_TOPIC, &joining.transactional_id);
        let broker = broker.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let transport = self.peers.control(broker.id, &broker.endpoint);
        let transport = transport.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        let mut coordinator = TransactionCoordinatorClient::new(transport);
        let reply = coordinator.add_partitions_to_txn(request).await;
        reply.map(|reply| reply.into_inner().errors).map_err(|status| {
            debug!(endpoint = %broker.endpoint, %status, "cannot reach a transaction coordinator");
            ErrorCode::CoordinatorNotAvailable
        })
    }
}

/// Returns the partitions whose topics exist, in the same order, grouped by topic.
fn known_topics(image: &Image, partitions: &[TopicIdPartition]) -> Vec<v1::TxnTopic> {
    let mut topics: Vec<v1::TxnTopic> = Vec::new();
    for partition in partitions {
        let Some(topic) = image.topic(partition.topic_id) else {
            continue;
        };
        match topics.last_mut().filter(|last| *last.topic == *topic.name) {
            Some(last) => last.partitions.push(partition.partition),
            None => topics.push(v1::TxnTopic {
                topic: topic.name.to_string(),
                partitions: vec![partition.partition],
                topic_id: topic_id_bytes(topic.id),
            }),
        }
    }
    topics
}

#[tonic::async_trait]
impl TransactionCoordinators for RemoteCoordinators {
    async fn verify(&self, joining: JoiningPartitions) -> Vec<ErrorCode> {
        let count = joining.partitions.len();
        if joining.joins == PartitionJoin::ByProducer && !self.are_producers_verified() {
            return vec![ErrorCode::None; count];
        }
        let began = Instant::now();
        loop {
            let errors = self.verify_once(&joining).await;
            let errors = errors.unwrap_or_else(|error| vec![error; count]);
            // The producer's previous transaction is still ending.
            let is_previous_ending = errors.contains(&ErrorCode::ConcurrentTransactions);
            if !is_previous_ending
                || joining.joins == PartitionJoin::ByProducer
                || began.elapsed() >= self.retry_for
            {
                return errors;
            }
            sleep(self.retry_pause).await;
        }
    }
}
