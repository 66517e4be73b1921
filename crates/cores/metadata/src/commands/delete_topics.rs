//! DeleteTopics, by id or by name. The deletion of a topic in the backup is pending until a restore point completes it.

use std::collections::BTreeMap;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, TopicId};

use super::{CommandError, Context, Reply, broken, dead_letters, refuse, schema_registry, trash};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::{BACKUP_LEVEL, PENDING_DELETIONS_LEVEL};
use crate::image::{Image, ImageError, RemovedTopicImage, TopicImage, pending_deletion_record};
use crate::topic_settings::BACKUP_ENABLE;

pub(super) fn delete_topics(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::DeleteTopicsRequest,
) -> Result<Reply, CommandError> {
    if !context.configs(&builder.image).broker_bool("delete.topic.enable") {
        return Err(refuse(
            ErrorCode::TopicDeletionDisabled,
            "Topic deletion is disabled.",
        ));
    }
    let base = builder.image.clone();
    let has_backups = context.configs(&base).broker_bool(BACKUP_ENABLE);
    let mut named_times: BTreeMap<TopicId, usize> = BTreeMap::new();
    for topic in request.topics.iter().filter_map(|named| find(&base, named).ok()) {
        *named_times.entry(topic.id).or_default() += 1;
    }
    let mut results = Vec::with_capacity(request.topics.len());
    for named in &request.topics {
        let mut result = v1::DeleteTopicResult {
            name: named.name.clone(),
            topic_id: named.topic_id.clone(),
            error: None,
        };
        let deletable = |topic| {
            dead_letters::check_deletion(&base, topic, |id| named_times.get(&id) == Some(&1))?;
            schema_registry::check_deletion(&base, topic).map(|()| topic)
        };
        match find(&base, named).and_then(deletable) {
            Ok(topic) if named_times.get(&topic.id) == Some(&1) => {
                result.name = topic.name.to_string();
                result.topic_id = topic_id_bytes(topic.id);
                let written = if !needs_restore_point(&base, has_backups, topic) {
                    remove(builder, context, has_backups, topic, None)
                } else if base.is_deletion_pending(topic.id) {
                    Ok(())
                } else {
                    builder.push(pending_deletion_record(topic.id))
                };
                written.map_err(|error| broken(&error))?;
            }
            Ok(_) => result.error = Some(refuse(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            Err(error) => result.error = Some(error),
        }
        results.push(result);
    }
    let defaults = context.configs(&base);
    trash::add_topics(builder, &base, &defaults, context.wall, named_times.into_keys())?;
    Ok(Reply::DeleteTopics(v1::DeleteTopicsReply {
        results,
        ..Default::default()
    }))
}

pub(super) fn complete(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    topics: &[TopicId],
    stored: Option<v1::StoredRestorePoint>,
) -> Result<Reply, CommandError> {
    let base = builder.image.clone();
    let has_backups = context.configs(&base).broker_bool(BACKUP_ENABLE);
    for topic in topics.iter().filter_map(|id| base.topic(*id)) {
        let final_point = stored.filter(|_| needs_restore_point(&base, has_backups, topic));
        remove(builder, context, has_backups, topic, final_point).map_err(|error| broken(&error))?;
    }
    let defaults = context.configs(&base);
    trash::add_topics(builder, &base, &defaults, context.wall, topics.iter().copied())?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// Whether the deletion of this topic or its records waits for a restore point. `has_backups` is `strom.backup.enable`.
/// Internal topics cannot be restored alone. A topic has no records of its own while all its partitions are being restored.
pub fn needs_restore_point(image: &Image, has_backups: bool, topic: &TopicImage) -> bool {
    has_backups
        && image.feature_level() >= PENDING_DELETIONS_LEVEL
        && !image.is_backup_disabled(topic.id)
        && !topic.internal
        && topic.partitions.values().any(|state| !state.restoring)
}

fn remove(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    has_backups: bool,
    topic: &TopicImage,
    final_point: Option<v1::StoredRestorePoint>,
) -> Result<(), ImageError> {
    let topic_id = topic_id_bytes(topic.id);
    let is_never_backed_up = builder.image.safeguards().witnesses.is_never_backed_up(topic.id);
    builder.push(Record::RemoveTopic(v1::RemoveTopicRecord { topic_id }))?;
    // Brokers upload the records of all topics while backups are enabled.
    let may_have_objects = topic.may_have_remote_data
        || builder.image.restore_point().is_some()
        || has_backups && builder.image.feature_level() >= BACKUP_LEVEL;
    if may_have_objects {
        let removed = RemovedTopicImage::of(topic, context.wall, final_point);
        builder.push(Record::RemovedTopic(removed.to_record()))?;
        if is_never_backed_up {
            builder.push(crate::image::never_backed_up_record(topic.id))?;
        }
    }
    Ok(())
}

fn find<'a>(image: &'a Image, named: &v1::TopicName) -> Result<&'a TopicImage, CommandError> {
    if named.topic_id.is_empty() {
        return image.topic_by_name(&named.name).ok_or_else(|| {
            refuse(
                ErrorCode::UnknownTopicOrPartition,
                "This server does not host this topic-partition.",
            )
        });
    }
    if !named.name.is_empty() {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            "Specify a topic by id or by name, not by both.",
        ));
    }
    TopicId::from_slice(&named.topic_id)
        .and_then(|id| image.topic(id))
        .ok_or_else(|| {
            refuse(
                ErrorCode::UnknownTopicId,
                "This server does not host this topic ID.",
            )
        })
}
