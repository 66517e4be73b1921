//! Finds the records that were written to the source cluster after the promotion, and are not appended here.

use futures::future::join_all;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition};
use strom_operations::late_records::{LateCount, LateError, LatePartition, LateProgress};
use strom_operations::mirror_status::state_of;

use super::registry::{is_registry_topic, registry_topic};
use super::source::{CONCURRENT_MAX, check_identity};
use crate::exit::Error;
use crate::kafka::admin::mirrors::CopyState;
use crate::kafka::{Client, TopicPartition};

pub(super) struct LateStatus<'a> {
    pub(super) partition: LatePartition<'a>,
    pub(super) count: LateCount,
    pub(super) problem: Option<LateError>,
}

impl LateStatus<'_> {
    /// Whether it is known that there are no records.
    pub(super) fn is_empty(&self) -> bool {
        self.count.records == 0 && self.problem.is_none()
    }
}

impl From<LateError> for Error {
    fn from(error: LateError) -> Self {
        match error {
            LateError::Kafka(error) => Error::Kafka(error),
            other => Error::Failed {
                message: other.to_string(),
                hint: None,
            },
        }
    }
}

/// Whether the brokers report that the source has, or may have, other records. They do not know which are appended.
pub(super) fn is_reported(partition: &MirrorPartition) -> bool {
    partition.late_records > 0 || state_of(partition) == CopyState::Diverged
}

/// The promoted partitions that `selects` accepts.
pub(super) fn promoted_partitions(
    mirror: &DescribedMirror,
    selects: fn(&MirrorPartition) -> bool,
) -> Vec<(TopicPartition, &MirrorPartition)> {
    let mut selected = Vec::new();
    for topic in &mirror.mirror_topics {
        let promoted = topic
            .partitions
            .iter()
            .filter(|one| state_of(one).is_writable() && selects(one));
        selected.extend(promoted.map(|one| (TopicPartition::new(&topic.topic, one.partition_index), one)));
    }
    selected
}

/// Counts the records that wait in the [`promoted_partitions`].
pub(super) async fn survey<'a>(
    mirror: &'a DescribedMirror,
    selects: fn(&MirrorPartition) -> bool,
    source: &'a Client,
    here: &'a Client,
    is_forced: bool,
) -> Result<Vec<LateStatus<'a>>, Error> {
    let (selected, mut statuses) = (promoted_partitions(mirror, selects), Vec::new());
    if selected.is_empty() {
        return Ok(statuses);
    }
    check_identity(mirror, source, here).await?;
    let registry = registry_topic(here).await?;
    let progress = Box::pin(LateProgress::peek(here)).await?;
    for (key, described) in selected {
        let partition = LatePartition {
            is_registry: is_registry_topic(&key.topic, &registry),
            source,
            here,
            key,
            described,
            forwards_writes: mirror.forward_writes,
            is_forced,
        };
        statuses.push(LateStatus {
            partition,
            count: LateCount::default(),
            problem: None,
        });
    }
    for chunk in statuses.chunks_mut(CONCURRENT_MAX) {
        let mut previews = Vec::new();
        for LateStatus {
            partition,
            count,
            problem,
        } in chunk
        {
            let preview = partition.preview(&progress, count);
            previews.push(async move { *problem = preview.await.err() });
        }
        join_all(previews).await;
    }
    Ok(statuses)
}
