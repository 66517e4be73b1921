//! Finds or creates a dead-letter topic, and writes batches to its leaders.

use std::time::Duration;

use bytes::Bytes;
use strom_config::Effective;
use strom_grpc_client::{RetrySafety, StreamFailure};
use strom_metadata::{BrokerImage, ConfigResource, Image};
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1::{self, ProduceHead, ProducePartition};
use strom_tasks::random_id;
use strom_types::{ErrorCode, TopicIdPartition};
use thiserror::Error;
use tokio::time::sleep;
use tracing::info;

use crate::share::context::ShareContext;

const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a write checks whether its partition has another leader.
const LEADER_POLL: Duration = Duration::from_millis(100);
/// Batches end at this size, even if the topic accepts larger ones.
const BATCH_BYTES_MAX: usize = 1 << 20;
const ENABLE_KEY: &str = "errors.deadletterqueue.group.enable";

/// Operators see these texts after the name of the topic.
#[derive(Debug, Error)]
pub(super) enum CopyError {
    #[error("the name does not start with errors.deadletterqueue.topic.name.prefix")]
    Prefix,
    #[error("the topic does not exist")]
    Missing,
    #[error("the topic does not exist and cannot be created: {0}")]
    Create(String),
    #[error("the topic does not have errors.deadletterqueue.group.enable=true")]
    NotEnabled,
    #[error("cannot read the original records: {0}")]
    Read(ErrorCode),
    #[error("the write failed with {0}")]
    Write(ErrorCode),
    #[error("the write failed with {0}: {1}")]
    Refused(ErrorCode, String),
    #[error("the batch is too large for the topic")]
    TooLarge,
    #[error(transparent)]
    Stream(#[from] StreamFailure),
}

/// The partition of a dead-letter topic that gets the records of one source partition.
pub(super) struct DeadLetterPartition {
    key: TopicIdPartition,
    /// The size of a batch that the topic accepts.
    pub(super) bytes_max: usize,
}

impl DeadLetterPartition {
    /// Fails unless groups may write to the topic. A missing one is created for the next attempt, if that is enabled.
    pub(super) async fn find(
        context: &ShareContext,
        image: &Image,
        name: &str,
        source_partition: i32,
    ) -> Result<Self, CopyError> {
        let (prefix, may_create) = context.partitions.with_layers(image, |layers| {
            let from = Effective::broker(layers);
            let prefix = from.text("errors.deadletterqueue.topic.name.prefix");
            (
                prefix.unwrap_or_default(),
                from.bool("errors.deadletterqueue.auto.create.topics.enable"),
            )
        });
        if !name.starts_with(&prefix) {
            return Err(CopyError::Prefix);
        }
        let Some(topic) = image.topic_by_name(name) else {
            if may_create {
                create(context, name).await.map_err(CopyError::Create)?;
            }
            return Err(CopyError::Missing);
        };
        let own = image.config_map(&ConfigResource::Topic(topic.id));
        let (is_enabled, bytes_max) = context.partitions.with_layers(image, |layers| {
            let from = Effective::topic(&own, layers);
            (from.bool(ENABLE_KEY), from.int("max.message.bytes"))
        });
        if !is_enabled {
            return Err(CopyError::NotEnabled);
        }
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
        Ok(DeadLetterPartition {
            key: TopicIdPartition::new(topic.id, source_partition % count),
            bytes_max: usize::try_from(bytes_max).unwrap_or(0).min(BATCH_BYTES_MAX),
        })
    }

    /// Writes to the current leader. A frozen leader never replies, so the write ends when it is replaced.
    pub(super) async fn write(&self, context: &ShareContext, batch: Bytes) -> Result<(), CopyError> {
        let current_leader = || {
            let image = (context.images)();
            let id = image.partition(self.key)?.leader?;
            image.broker(id).cloned()
        };
        let leader = current_leader().ok_or(CopyError::Write(ErrorCode::LeaderNotAvailable))?;
        let replaced = async {
            while current_leader().is_some_and(|now| (now.id, now.epoch) == (leader.id, leader.epoch)) {
                sleep(LEADER_POLL).await;
            }
        };
        tokio::select! {
            biased;
            outcome = self.produce(context, &leader, batch) => outcome,
            () = replaced => Err(CopyError::Write(ErrorCode::NotLeaderOrFollower)),
            () = sleep(PRODUCE_TIMEOUT * 2) => Err(CopyError::Write(ErrorCode::RequestTimedOut)),
        }
    }

    async fn produce(
        &self,
        context: &ShareContext,
        leader: &BrokerImage,
        batch: Bytes,
    ) -> Result<(), CopyError> {
        let head = ProduceHead {
            acks: -1,
            timeout_ms: u32::try_from(PRODUCE_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
            partitions: vec![ProducePartition {
                topic_id: topic_id_bytes(self.key.topic_id),
                partition: self.key.partition,
                length: u32::try_from(batch.len()).unwrap_or(u32::MAX),
                expected_offset: None,
            }],
            zstd_allowed: true,
            ..Default::default()
        };
        let producer = context.producers.to(leader);
        let call = producer.stream().await?.submit(head, batch.into()).await?;
        let reply = call.await.unwrap_or(Err(StreamFailure::Broken))?;
        let Some(reply) = reply.partitions.into_iter().next() else {
            return Err(CopyError::Write(ErrorCode::UnknownServerError));
        };
        match error_code(reply.error) {
            ErrorCode::None => Ok(()),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => Err(CopyError::TooLarge),
            code if reply.error_message.is_empty() => Err(CopyError::Write(code)),
            code => Err(CopyError::Refused(code, reply.error_message)),
        }
    }
}

async fn create(context: &ShareContext, name: &str) -> Result<(), String> {
    let request = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            configs: [(ENABLE_KEY.to_owned(), "true".to_owned())].into(),
            topic_id: Bytes::copy_from_slice(random_id().as_bytes()),
            ..Default::default()
        }],
        validate_only: false,
    };
    let created = context.controller.call(
        CREATE_TIMEOUT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_topics(request).await },
    );
    let reply = created.await.map_err(|error| error.to_string())?;
    let error = reply.results.into_iter().find_map(|result| result.error);
    let error = error.unwrap_or_default();
    match error_code(error.code) {
        ErrorCode::None => info!(topic = name, "created a dead-letter topic"),
        // Another partition was faster.
        ErrorCode::TopicAlreadyExists => {}
        _ => return Err(error.message),
    }
    Ok(())
}
