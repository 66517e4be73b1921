//! FollowMirror: creates and changes the topics of a mirror as they are in the source cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_config::SCHEMA_REGISTRY;
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::config_op::Kind;
use strom_types::{ErrorCode, TopicId};

use super::{begin_copies, find, invalid, names, store, store_topic};
use crate::batch_builder::MetadataBatchBuilder;
use crate::commands::{
    CommandError, Context, Reply, alter_configs, broken, check_broker_epoch, create_partitions,
    create_topics, refuse,
};
use crate::features::STANDBY_MIRRORS_LEVEL;
use crate::image::{Image, MirrorPartitionState, MirrorTopicImage, TopicImage};

const RECREATED: &str = "the topic was deleted and created again in the source cluster";
/// Kafka's own ids have 22 characters, but other servers choose theirs freely.
const CLUSTER_ID_BYTES_MAX: usize = 255;

pub(in crate::commands) fn follow(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::FollowMirrorRequest,
) -> Result<Reply, CommandError> {
    check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    bind_to_source(builder, &request.mirror, &request.source_cluster_id)?;
    names::record_absent(builder, context.wall, &request.mirror, &request.absent_topics)?;
    let mut seen = BTreeSet::new();
    let mut errors = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let outcome = match seen.insert(topic.name.as_str()) {
            true => follow_one(builder, context, &request.mirror, topic)?,
            false => Err(refuse(ErrorCode::InvalidRequest, "Duplicate topic name.")),
        };
        errors.push(outcome.err().unwrap_or_default());
    }
    Ok(Reply::FollowMirror(v1::FollowMirrorReply { errors }))
}

/// Stores the id of the first source cluster, and refuses any other. Topics of another cluster would count as created
/// again, and their copies would fail permanently.
fn bind_to_source(builder: &mut MetadataBatchBuilder, mirror: &str, id: &str) -> Result<(), CommandError> {
    let mut record = find(&builder.image, mirror)?.to_record();
    let known = record.source_cluster_id.as_str();
    if id.is_empty() || id == known || builder.image.feature_level() < STANDBY_MIRRORS_LEVEL {
        return Ok(());
    }
    if id.len() > CLUSTER_ID_BYTES_MAX {
        return Err(invalid(format!(
            "The id of the source cluster has more than {CLUSTER_ID_BYTES_MAX} bytes."
        )));
    }
    if id == builder.image.cluster_id() {
        return Err(invalid(format!(
            "The source cluster has this cluster's own id, {id}. Check bootstrap.servers in {mirror}.properties."
        )));
    }
    if !known.is_empty() {
        return Err(invalid(format!(
            "The mirror copies the cluster {known}, but has reached the cluster {id}. Check bootstrap.servers in \
             {mirror}.properties."
        )));
    }
    record.source_cluster_id = id.to_owned();
    store(builder, record)
}

/// Removes the stored ids before a downgrade, so that older and newer controllers have the same metadata.
pub(in crate::commands) fn forget_source_clusters(
    builder: &mut MetadataBatchBuilder,
) -> Result<(), CommandError> {
    let mirrors = Arc::clone(builder.image.mirrors());
    for mirror in mirrors.iter().filter(|mirror| mirror.source_cluster_id.is_some()) {
        let mut record = mirror.to_record();
        record.source_cluster_id.clear();
        store(builder, record)?;
    }
    Ok(())
}

/// The inner error rejects only this topic.
fn follow_one(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    mirror: &str,
    source: &v1::SourceTopic,
) -> Result<Result<(), CommandError>, CommandError> {
    let source_id = match optional_id(source) {
        Ok(source_id) => source_id,
        Err(error) => return Ok(Err(error)),
    };
    let image = builder.image.clone();
    let Some(topic) = image.topic_by_name(&source.name) else {
        return match was_promoted(&image, mirror, &source.name) {
            // An operator has deleted it since.
            true => Ok(Ok(())),
            false => create(builder, context, mirror, source, source_id),
        };
    };
    let mirrored = image.mirrors().topic(topic.id);
    let Some(mirrored) = mirrored.filter(|mirrored| *mirrored.mirror == *mirror) else {
        return Ok(Err(refuse(
            ErrorCode::TopicAlreadyExists,
            "A topic with this name exists here, and does not belong to the mirror.",
        )));
    };
    if mirrored.is_promoted(topic.partitions.len()) {
        return Ok(Ok(()));
    }
    if let (Some(known), Some(now)) = (mirrored.source_id, source_id)
        && known != now
    {
        return fail_all(builder, topic, mirrored).map(Ok);
    }
    let grown = grow(builder, context, topic, mirrored, source)?;
    let changed = change_configs(builder, context, source, |key| key != SCHEMA_REGISTRY)?;
    Ok(grown
        .and(changed)
        .and(give_to_registry(builder, context, source)?))
}

fn optional_id(source: &v1::SourceTopic) -> Result<Option<TopicId>, CommandError> {
    match source.source_topic_id.as_ref() {
        [] => Ok(None),
        id => topic_id(id)
            .map(Some)
            .map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string())),
    }
}

/// Whether the mirror had promoted a topic with this name before the topic was deleted here.
fn was_promoted(image: &Image, mirror: &str, name: &str) -> bool {
    image
        .mirrors()
        .topics_of(mirror)
        .any(|topic| *topic.name == *name)
}

fn create(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    mirror: &str,
    source: &v1::SourceTopic,
    source_id: Option<TopicId>,
) -> Result<Result<(), CommandError>, CommandError> {
    let configs = source
        .configs
        .iter()
        .filter(|(key, value)| !value.is_empty() && *key != SCHEMA_REGISTRY);
    let topic = v1::NewTopic {
        name: source.name.clone(),
        partitions: source.partitions,
        replication_factor: -1,
        configs: configs.map(|(key, value)| (key.clone(), value.clone())).collect(),
        topic_id: source.topic_id.clone(),
        ..Default::default()
    };
    let request = v1::CreateTopicsRequest {
        topics: vec![topic],
        validate_only: false,
    };
    let Reply::CreateTopics(reply) = create_topics::create_unreserved(builder, context, &request)? else {
        return Err(refuse(ErrorCode::UnknownServerError, "unexpected kind of reply"));
    };
    if let Some(error) = reply.results.into_iter().find_map(|result| result.error) {
        return Ok(Err(error));
    }
    let id =
        topic_id(&source.topic_id).map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
    let mut mirrored = MirrorTopicImage::new(mirror, id, &source.name, source_id);
    begin_copies(&builder.image, context.wall, &mut mirrored, 0..source.partitions);
    store_topic(builder, &mirrored)?;
    give_to_registry(builder, context, source)
}

/// This is a separate change, so that the topic is copied even if it cannot belong to the schema registry here.
fn give_to_registry(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    source: &v1::SourceTopic,
) -> Result<Result<(), CommandError>, CommandError> {
    change_configs(builder, context, source, |key| key == SCHEMA_REGISTRY)
}

/// The new topic in the source cluster has other records at the same offsets.
fn fail_all(
    builder: &mut MetadataBatchBuilder,
    topic: &TopicImage,
    mirrored: &MirrorTopicImage,
) -> Result<(), CommandError> {
    let mut failed = mirrored.clone();
    for &partition in topic.partitions.keys() {
        let is_following = matches!(
            mirrored.partition(partition),
            MirrorPartitionState::Copying | MirrorPartitionState::Promoting
        );
        if is_following {
            failed.set_partition(partition, MirrorPartitionState::Failed(Arc::from(RECREATED)));
        }
    }
    if failed == *mirrored {
        return Ok(());
    }
    store_topic(builder, &failed)
}

/// Adds partitions that the source has more.
fn grow(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    topic: &TopicImage,
    mirrored: &MirrorTopicImage,
    source: &v1::SourceTopic,
) -> Result<Result<(), CommandError>, CommandError> {
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if source.partitions <= count {
        return Ok(Ok(()));
    }
    let wanted = v1::NewPartitions {
        name: source.name.clone(),
        count: source.partitions,
        assignments: Vec::new(),
    };
    let configs = context.configs(&builder.image);
    let room = context.settings.partitions_per_request_max;
    match create_partitions::plan(&builder.image, context, &configs, &wanted, room) {
        Ok(states) => {
            for (key, state) in states {
                builder
                    .put_partition(key, state)
                    .map_err(|error| broken(&error))?;
            }
            let mut grown = mirrored.clone();
            begin_copies(&builder.image, context.wall, &mut grown, count..source.partitions);
            store_topic(builder, &grown).map(Ok)
        }
        Err(error) => Ok(Err(error)),
    }
}

fn change_configs(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    source: &v1::SourceTopic,
    is_selected: fn(&str) -> bool,
) -> Result<Result<(), CommandError>, CommandError> {
    let selected = source.configs.iter().filter(|(key, _)| is_selected(key));
    let ops = selected.map(|(key, value)| v1::ConfigOp {
        key: key.clone(),
        kind: if value.is_empty() { Kind::Delete } else { Kind::Set }.into(),
        value: (!value.is_empty()).then(|| value.clone()),
    });
    let change = v1::AlterConfigsResource {
        resource_type: v1::ConfigResourceType::Topic.into(),
        resource_name: source.name.clone(),
        ops: ops.collect(),
        replace_all: false,
    };
    match change.ops.is_empty() {
        true => Ok(Ok(())),
        false => alter_configs::alter_one(builder, context, &change),
    }
}
