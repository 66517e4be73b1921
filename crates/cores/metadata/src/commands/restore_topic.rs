//! RestoreTopic: creates a topic beside the others, which gets the records of a topic in a backup or in the trash.

mod from_trash;

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_config::{SCHEMA_REGISTRY, compacts_by_default, tiered_default_policy};
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_types::{ErrorCode, LeaderEpoch, TopicId, TopicIdPartition};

use super::create_topics::create_unreserved;
use super::restore_cluster::waiting;
use super::restored_partitions::record_losses;
use super::{CommandError, Context, Reply, broken, refuse, require_level};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::BACKUP_LEVEL;
use crate::image::{
    ConfigResource, ImageError, PartitionState, REMOTE_STORAGE, RestoreOrigin, TopicRestore, config_record,
    is_true, topic_restore_record,
};
use crate::topic_settings::{CLEANUP_POLICY, RESTORE_TOPIC, RESTORE_TRASH};

/// The copy keeps all records, unless the request says otherwise. Those of last month would expire at once.
const KEEP_ALL: [(&str, &str); 2] = [("retention.ms", "-1"), ("retention.bytes", "-1")];
/// Without copies to the object store, local retention must be the same as retention.
const LOCAL_RETENTION: [&str; 2] = ["local.retention.ms", "local.retention.bytes"];

pub(super) fn restore_topic(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::RestoreTopicRequest,
) -> Result<Reply, CommandError> {
    require_level(&builder.image, "Restoring a topic needs", BACKUP_LEVEL)?;
    let invalid = || {
        refuse(
            ErrorCode::InvalidRequest,
            "The request has no topic or no restore point.",
        )
    };
    let (topic, source) = request
        .topic
        .as_ref()
        .zip(request.source.as_ref())
        .ok_or_else(invalid)?;
    let restore = TopicRestore {
        origin: source
            .origin
            .as_ref()
            .and_then(|origin| RestoreOrigin::from_record(origin).ok())
            .ok_or_else(invalid)?,
        topic: topic_id(&source.topic_id).map_err(|_| invalid())?,
        allow_missing: request.allow_missing,
        allow_outdated: request.allow_outdated,
        trash: request.trash.clone().map(Arc::new),
    };
    let base = builder.image.clone();
    let id = TopicId::from_slice(&topic.topic_id).unwrap_or(TopicId::ZERO);
    let (mut new_topic, defaults) = (combined(topic, source)?, context.configs(&base));
    // The tiered topic was not compacted, so the default must neither compact its copy nor make that invalid.
    if is_true(source.configs.get(REMOTE_STORAGE)) && compacts_by_default(defaults.layers()) {
        let policy = new_topic.configs.entry(CLEANUP_POLICY.to_owned());
        policy.or_insert(tiered_default_policy(defaults.layers()));
    }
    if base.topic(id).is_none() {
        from_trash::prepare(&base, &defaults, &restore, topic, &mut new_topic)?;
    }
    let create = v1::CreateTopicsRequest {
        topics: vec![new_topic],
        validate_only: false,
    };
    let reply = create_unreserved(builder, context, &create)?;
    // A repeated request finds the topic, and a rejected one has not created it.
    if base.topic(id).is_none() && builder.image.topic(id).is_some() {
        let named = topic.configs.get(RESTORE_TOPIC);
        mark_restoring(builder, id, &restore, source, named).map_err(|error| broken(&error))?;
        let losses = source.losses.iter().map(|detail| v1::RestoreLoss {
            topic_id: topic.topic_id.clone(),
            topic: topic.name.clone(),
            detail: detail.clone(),
            ..Default::default()
        });
        record_losses(builder, context, &losses.collect::<Vec<_>>())?;
    }
    if request.allow_missing {
        from_trash::allow_missing(builder, id).map_err(|error| broken(&error))?;
    }
    if request.validate_only {
        *builder = MetadataBatchBuilder::on(&base);
    }
    Ok(reply)
}

/// The new topic: as in the backup, with the changes that the client wants.
fn combined(topic: &v1::NewTopic, source: &v1::BackupTopic) -> Result<v1::NewTopic, CommandError> {
    let partitions = i32::try_from(source.leader_epochs.len()).unwrap_or(i32::MAX);
    let is_assigned = !topic.assignments.is_empty();
    let wanted = match is_assigned {
        true => i32::try_from(topic.assignments.len()).unwrap_or(i32::MAX),
        false => topic.partitions,
    };
    if wanted != -1 && wanted != partitions {
        return Err(refuse(
            ErrorCode::InvalidPartitions,
            format!(
                "The topic '{}' has {partitions} partition(s) in the backup, so the new topic cannot have {wanted}.",
                source.name
            ),
        ));
    }
    let keep_all = KEEP_ALL.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut configs: BTreeMap<String, String> = source.configs.clone();
    configs.extend(keep_all);
    if is_true(configs.get("remote.log.copy.disable")) {
        configs.extend(LOCAL_RETENTION.map(|key| (key.to_owned(), "-2".to_owned())));
    }
    if topic.name != source.name {
        // The registry does not use this copy, so it can be deleted like any other.
        configs.remove(SCHEMA_REGISTRY);
    }
    configs.extend(topic.configs.clone());
    configs.remove(RESTORE_TOPIC);
    configs.remove(RESTORE_TRASH);
    let placed = (0..)
        .zip(&source.placement)
        .map(|(partition, replicas)| v1::ReplicaAssignment {
            partition,
            brokers: replicas.brokers.clone(),
        });
    let assignments = match is_assigned {
        true => topic.assignments.clone(),
        false => placed.collect(),
    };
    let (partitions, replication_factor) = match (is_assigned, topic.replication_factor) {
        (true, given) => (topic.partitions, given),
        (false, _) if !assignments.is_empty() => (-1, -1),
        (false, -1) => (partitions, source.replication_factor),
        (false, given) => (partitions, given),
    };
    Ok(v1::NewTopic {
        partitions,
        replication_factor,
        assignments,
        configs,
        ..topic.clone()
    })
}

fn mark_restoring(
    builder: &mut MetadataBatchBuilder,
    id: TopicId,
    restore: &TopicRestore,
    source: &v1::BackupTopic,
    named: Option<&String>,
) -> Result<(), ImageError> {
    let partitions = builder.image.topic(id).map(|topic| topic.partitions.clone());
    for (partition, state) in partitions.iter().flatten() {
        let at = usize::try_from(*partition).unwrap_or(usize::MAX);
        let last_epoch = source.leader_epochs.get(at).copied().unwrap_or(0);
        let state = waiting(PartitionState::clone(state), LeaderEpoch(last_epoch.max(0)));
        builder.put_partition(TopicIdPartition::new(id, *partition), state)?;
    }
    builder.push(topic_restore_record(id, Some(restore)))?;
    from_trash::record_successor(builder, restore, id)?;
    match named {
        Some(named) => builder.push(config_record(
            &ConfigResource::Topic(id),
            RESTORE_TOPIC,
            Some(named.clone()),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_is_not_copied_keeps_all_records_on_the_disks() {
        let local_retention = |copy_disable: &str| {
            let configs = [
                ("remote.log.copy.disable", copy_disable),
                ("local.retention.ms", "1000"),
            ];
            let source = v1::BackupTopic {
                configs: configs
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into(),
                ..Default::default()
            };
            let topic = combined(&v1::NewTopic::default(), &source).unwrap();
            topic.configs["local.retention.ms"].clone()
        };
        assert_eq!(["true", "false"].map(local_retention), ["-2", "1000"]);
    }
}
