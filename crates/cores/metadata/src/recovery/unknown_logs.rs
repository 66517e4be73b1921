//! Creates the topics and partitions of which only logs have survived.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{TopicId, TopicIdPartition, is_internal_topic};

use super::logs::{SurvivingLog, SurvivingLogs};
use super::timeline::LOST_EPOCHS_MAX;
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{ConfigResource, ImageError, config_record};
use crate::topic_settings::CLEANUP_POLICY;

/// A higher number is that of a misnamed folder. All partitions below it would have to be created.
const PARTITION_MAX: i32 = 1_000_000;

/// Returns the names of their topics. The partitions have no leader yet.
pub(super) fn create_partitions(
    builder: &mut MetadataBatchBuilder,
    logs: &SurvivingLogs,
) -> Result<Vec<String>, ImageError> {
    let mut names = Vec::new();
    for key in logs.unknown.iter().filter(|key| key.partition < PARTITION_MAX) {
        let id = key.topic_id;
        if builder.image.topic(id).is_none() {
            create_topic(builder, id, logs.unknown_names.get(&id))?;
        }
        let topic = builder.image.topic(id).ok_or(ImageError::UnknownTopic(id))?;
        names.push(topic.name.to_string());
        let first = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        for partition in first..=key.partition {
            // Partitions have no gaps. One without a log gets the replicas of the next one.
            let new = TopicIdPartition::new(id, partition);
            let own = Some(logs.of_partition(new)).filter(|own| !own.is_empty());
            builder.push(partition_record(new, own.unwrap_or(logs.of_partition(*key))))?;
        }
    }
    names.sort();
    names.dedup();
    Ok(names)
}

/// Its configs are unknown, so it deletes nothing.
fn create_topic(
    builder: &mut MetadataBatchBuilder,
    id: TopicId,
    name: Option<&String>,
) -> Result<(), ImageError> {
    let name = name.filter(|name| builder.image.topic_by_name(name).is_none());
    let name = name.map_or_else(|| format!("recovered-{id}"), Clone::clone);
    let internal = is_internal_topic(&name);
    builder.push(Record::Topic(v1::TopicRecord {
        topic_id: topic_id_bytes(id),
        name,
        internal,
        may_have_remote_data: false,
    }))?;
    let policy = if internal { "compact" } else { "delete" };
    for (key, value) in [
        (CLEANUP_POLICY, policy),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
    ] {
        builder.push(config_record(
            &ConfigResource::Topic(id),
            key,
            Some(value.to_owned()),
        ))?;
    }
    Ok(())
}

fn partition_record(key: TopicIdPartition, logs: &[SurvivingLog]) -> Record {
    let last_epoch = logs.iter().map(|log| log.bounds.last_epoch).fold(0, Ord::max);
    Record::Partition(v1::PartitionRecord {
        topic_id: topic_id_bytes(key.topic_id),
        partition: key.partition,
        replicas: logs.iter().map(|log| log.broker.get()).collect(),
        directory_indexes: logs.iter().map(|log| log.directory.get().into()).collect(),
        leader: -1,
        leader_epoch: last_epoch.saturating_add(LOST_EPOCHS_MAX),
        partition_epoch: LOST_EPOCHS_MAX,
        min_isr: i32::try_from(logs.len() / 2 + 1).unwrap_or(1),
        ..Default::default()
    })
}
