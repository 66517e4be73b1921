//! DeleteTopics, by id or by name.

use std::collections::BTreeMap;

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, TopicId};

use super::{CommandError, Context, Reply, broken, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::BACKUP_LEVEL;
use crate::image::{Image, RemovedTopicImage, TopicImage};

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
    // Brokers upload the records of all topics while backups are enabled.
    let has_backups = base.restore_point().is_some()
        || base.feature_level() >= BACKUP_LEVEL && context.configs(&base).broker_bool("strom.backup.enable");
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
        match find(&base, named) {
            Ok(topic) if named_times.get(&topic.id) == Some(&1) => {
                result.name = topic.name.to_string();
                result.topic_id = topic_id_bytes(topic.id);
                let topic_id = topic_id_bytes(topic.id);
                builder
                    .push(Record::RemoveTopic(v1::RemoveTopicRecord { topic_id }))
                    .map_err(|error| broken(&error))?;
                if topic.may_have_remote_data || has_backups {
                    let removed = RemovedTopicImage::of(topic, context.wall);
                    builder
                        .push(Record::RemovedTopic(removed.to_record()))
                        .map_err(|error| broken(&error))?;
                }
            }
            Ok(_) => result.error = Some(refuse(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            Err(error) => result.error = Some(error),
        }
        results.push(result);
    }
    Ok(Reply::DeleteTopics(v1::DeleteTopicsReply {
        results,
        metadata_offset: 0,
    }))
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
