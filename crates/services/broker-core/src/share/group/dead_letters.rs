//! Copies records that a group has given up to its dead-letter topic (KIP-1191). A copy can be written twice, for
//! example if the partition gets another leader meanwhile.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strom_config::Effective;
use strom_grpc_client::{ProduceClient, RetrySafety};
use strom_metadata::{ConfigResource, Image, TopicImage};
use strom_proto::convert::{error_code, topic_id_bytes};
use strom_proto::v1::{self, ProduceHead, ProducePartition};
use strom_runtime::{join, random_id};
use strom_share_partitions::DeadLetters;
use strom_types::{ErrorCode, TopicIdPartition};
use thiserror::Error;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::ShareGroup;
use super::dead_letter_batches::{BATCH_BYTES, ReadLetters, read, remote_read};
use crate::share::led::{LedSharePartition, PartitionOwner};
use crate::share::settings::DeadLetterTopic;

/// As in Kafka, records are archived without a copy after this many attempts.
const ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
const PRODUCE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Error)]
enum CopyError {
    #[error("the group has no dead-letter topic any more")]
    Disabled,
    #[error("the name of the topic {0} does not start with errors.deadletterqueue.topic.name.prefix")]
    Prefix(String),
    #[error("the topic {0} does not exist")]
    Missing(String),
    #[error("the topic {0} does not have errors.deadletterqueue.group.enable=true")]
    NotEnabled(String),
    #[error("cannot read the records: {0}")]
    Read(ErrorCode),
    #[error("cannot write to the topic: {0}")]
    Write(ErrorCode),
    #[error(transparent)]
    Stream(#[from] strom_grpc_client::StreamFailure),
}

/// Records of one partition that wait to be copied.
pub(super) type WaitingLetters = (Arc<LedSharePartition>, DeadLetters);

/// Records that arrive together share their attempts.
pub(super) async fn copy_all(group: Arc<ShareGroup>) {
    while let Some(mut left) = group.dead_letters.take(usize::MAX) {
        let mut pause = PAUSE;
        for attempt in 1..=ATTEMPTS {
            let Err(error) = copy(&group, &mut left).await else {
                break;
            };
            if attempt < ATTEMPTS {
                info!(group = %group.id(), %error, "cannot copy records to the dead-letter topic yet");
                sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            } else {
                give_up(&group, &left, &error);
            }
        }
    }
    group.release_if_unused();
}

/// Archives records without a copy.
fn give_up(group: &ShareGroup, left: &[WaitingLetters], error: &CopyError) {
    for (partition, letters) in left {
        let (topic, source) = (partition.replica().topic(), partition.key().partition);
        let (first, last) = (letters.first_offset, letters.last_offset);
        warn!(group = %group.id(), %topic, partition = source, first, last, %error, "records are archived without a copy in the dead-letter topic");
        group.context().metrics.dead_letters_lost(last - first + 1);
        partition.dead_letters_done(first, last);
    }
}

/// Copies what can be copied now. The rest stays in `left`.
async fn copy(group: &ShareGroup, left: &mut Vec<WaitingLetters>) -> Result<(), CopyError> {
    // The next leader of a partition copies its records.
    left.retain(|(partition, _)| !partition.is_closed());
    if left.is_empty() {
        return Ok(());
    }
    let settings = group.settings().dead_letters.clone().ok_or(CopyError::Disabled)?;
    let image = (group.context().images)();
    let topic = target(group, &image, &settings).await?;
    let mut failed = Ok(());
    for (partition, mut letters) in std::mem::take(left) {
        let copied = copy_range(
            group,
            &image,
            topic,
            settings.copies_records,
            &partition,
            &mut letters,
        );
        if let Err(error) = copied.await {
            failed = Err(error);
            left.push((partition, letters));
        }
    }
    failed
}

/// Copies consecutive records in several batches. `letters` keeps those that are left.
async fn copy_range(
    group: &ShareGroup,
    image: &Image,
    topic: &TopicImage,
    copies_records: bool,
    partition: &Arc<LedSharePartition>,
    letters: &mut DeadLetters,
) -> Result<(), CopyError> {
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
    let target = TopicIdPartition::new(topic.id, partition.key().partition % count);
    let leader = image
        .partition(target)
        .and_then(|state| image.broker(state.leader?));
    let leader = leader.ok_or(CopyError::Write(ErrorCode::LeaderNotAvailable))?;
    let producer = group.context().producers.to(leader);
    let remote_reads = group.context().limits.remote_reads.of_stream();
    while letters.first_offset <= letters.last_offset {
        let (replica, group_id, from) = (partition.replica().clone(), group.id().clone(), letters.clone());
        let remote = remote_read(&replica, letters).map_err(CopyError::Read)?;
        let remote = remote_reads.prefetch(remote).await.read(BATCH_BYTES).await;
        let read = spawn_blocking(move || read(&replica, &remote, &group_id, &from, copies_records));
        let ReadLetters { batch, next_offset } = join(read).await.map_err(CopyError::Read)?;
        if let Some(batch) = batch {
            write(&producer, target, batch).await?;
        }
        // The batches may contain further records, which still wait for their own copies.
        let copied_to = letters.last_offset.min(next_offset - 1);
        partition.dead_letters_done(letters.first_offset, copied_to);
        letters.first_offset = next_offset;
    }
    Ok(())
}

/// Returns the dead-letter topic, if groups may write to it. A missing one is created if that is enabled.
async fn target<'a>(
    group: &ShareGroup,
    image: &'a Image,
    settings: &DeadLetterTopic,
) -> Result<&'a TopicImage, CopyError> {
    let (partitions, name) = (&group.context().partitions, &settings.name);
    let (prefix, may_create) = partitions.with_layers(image, |layers| {
        let from = Effective::broker(layers);
        let prefix = from.text("errors.deadletterqueue.topic.name.prefix");
        (
            prefix.unwrap_or_default(),
            from.bool("errors.deadletterqueue.auto.create.topics.enable"),
        )
    });
    if !name.starts_with(&prefix) {
        return Err(CopyError::Prefix(name.clone()));
    }
    let Some(topic) = image.topic_by_name(name) else {
        if may_create {
            create(group, name).await;
        }
        return Err(CopyError::Missing(name.clone()));
    };
    let own = image.config_map(&ConfigResource::Topic(topic.id));
    let is_enabled = partitions.with_layers(image, |layers| {
        Effective::topic(&own, layers).bool("errors.deadletterqueue.group.enable")
    });
    match is_enabled {
        true => Ok(topic),
        false => Err(CopyError::NotEnabled(name.clone())),
    }
}

/// The next attempt finds the topic.
async fn create(group: &ShareGroup, name: &str) {
    let enabled = (
        "errors.deadletterqueue.group.enable".to_owned(),
        "true".to_owned(),
    );
    let request = v1::CreateTopicsRequest {
        topics: vec![v1::NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            configs: [enabled].into(),
            topic_id: Bytes::copy_from_slice(random_id().as_bytes()),
            ..Default::default()
        }],
        validate_only: false,
    };
    let created = group.context().controller.call(
        CREATE_TIMEOUT,
        RetrySafety::Idempotent,
        request,
        |mut stub, request| async move { stub.create_topics(request).await },
    );
    match created.await {
        Ok(_) => info!(topic = name, group = %group.id(), "created a dead-letter topic"),
        Err(error) => warn!(topic = name, group = %group.id(), %error, "cannot create a dead-letter topic"),
    }
}

async fn write(producer: &ProduceClient, to: TopicIdPartition, batch: Bytes) -> Result<(), CopyError> {
    let head = ProduceHead {
        acks: -1,
        timeout_ms: u32::try_from(PRODUCE_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
        partitions: vec![ProducePartition {
            topic_id: topic_id_bytes(to.topic_id),
            partition: to.partition,
            length: u32::try_from(batch.len()).unwrap_or(u32::MAX),
        }],
        zstd_allowed: true,
        ..Default::default()
    };
    let written = async {
        let reply = producer.stream().await?.submit(head, batch.into()).await?;
        reply
            .await
            .unwrap_or(Err(strom_grpc_client::StreamFailure::Broken))
    };
    let reply = timeout(PRODUCE_TIMEOUT * 2, written).await;
    let reply = reply.map_err(|_| CopyError::Write(ErrorCode::RequestTimedOut))??;
    match reply
        .partitions
        .first()
        .map(|partition| error_code(partition.error))
    {
        Some(ErrorCode::None) => Ok(()),
        error => Err(CopyError::Write(error.unwrap_or(ErrorCode::UnknownServerError))),
    }
}
