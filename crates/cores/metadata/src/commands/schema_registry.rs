//! Protects the topic of the schema registry from changes that would lose schemas, and records the ids in it.

use strom_config::{ConfigError, ConfigMap, SCHEMA_REGISTRY};
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::ErrorCode;

use super::{CommandError, Reply, broken, refuse, require_level};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, SCHEMA_IDS_LEVEL, TopicImage, is_true};
use crate::topic_settings::{BACKUP_DISABLE, CLEANUP_POLICY, MIN_ISR, UNCLEAN_ELECTION, is_only_compacted};

/// Checks the own configs of a topic that has [`SCHEMA_REGISTRY`], and disables unclean leader election in them. No
/// default of a broker or of the cluster can then endanger the topic.
pub(super) fn secure_configs(own: &mut ConfigMap, partitions: usize) -> Result<(), ConfigError> {
    if !is_true(own.get(SCHEMA_REGISTRY)) {
        return Ok(());
    }
    let requirement = if partitions != 1 {
        "must have exactly one partition".to_owned()
    } else if !is_only_compacted(own) {
        format!("must have the topic config {CLEANUP_POLICY}=compact")
    } else if let Some(key) = [UNCLEAN_ELECTION, BACKUP_DISABLE]
        .into_iter()
        .find(|key| is_true(own.get(*key)))
    {
        format!("cannot have {key}=true")
    } else {
        own.insert(UNCLEAN_ELECTION.to_owned(), false.to_string());
        return Ok(());
    };
    Err(ConfigError::Conflict(format!(
        "A topic with {SCHEMA_REGISTRY}=true {requirement}."
    )))
}

/// Whether a config survives a request that replaces all configs. Tools send one to change a single config.
pub(super) fn is_kept(own: &ConfigMap, key: &str) -> bool {
    let kept = [
        SCHEMA_REGISTRY,
        CLEANUP_POLICY,
        MIN_ISR,
        "max.message.bytes",
        "delete.retention.ms",
    ];
    is_true(own.get(SCHEMA_REGISTRY)) && kept.contains(&key)
}

/// The change that takes a topic from the registry must not also let its records expire.
pub(super) fn check_release(before: &ConfigMap, after: &ConfigMap) -> Result<(), ConfigError> {
    if is_true(before.get(SCHEMA_REGISTRY)) && !is_only_compacted(after) {
        return Err(ConfigError::Conflict(format!(
            "The topic of the schema registry must keep {CLEANUP_POLICY}=compact. Remove its config {SCHEMA_REGISTRY} \
             first, in a separate request."
        )));
    }
    Ok(())
}

/// Fails if the topic belongs to the schema registry. `change` completes "The topic cannot".
pub(super) fn check_not_owned(image: &Image, topic: &TopicImage, change: &str) -> Result<(), CommandError> {
    if !image.is_schema_registry(topic.id) {
        return Ok(());
    }
    let name = &topic.name;
    Err(refuse(
        ErrorCode::PolicyViolation,
        format!(
            "The topic {name} cannot {change}, because it belongs to the schema registry. Remove its config \
             {SCHEMA_REGISTRY} first: strom topic alter {name} --delete-config {SCHEMA_REGISTRY}"
        ),
    ))
}

/// A mirror's copy may be deleted until it is promoted. That is how a failed copy begins again, and the mirror would
/// restore a config that an operator has removed.
pub(super) fn check_deletion(image: &Image, topic: &TopicImage) -> Result<(), CommandError> {
    match image.mirrors().topic(topic.id) {
        Some(mirrored) if mirrored.partition(0).promoted_offset().is_none() => Ok(()),
        _ => check_not_owned(image, topic, "be deleted"),
    }
}

/// A later leader may lack these ids, and a gateway may already have given them to other schemas. So they count only
/// in the leader epoch in which the sender has seen them.
pub(super) fn record_ids(
    builder: &mut MetadataBatchBuilder,
    request: v1::RecordSchemaIdsRequest,
) -> Result<Reply, CommandError> {
    require_level(&builder.image, "Recording schema ids needs", SCHEMA_IDS_LEVEL)?;
    let key = topic_id_partition(&request.topic_id, 0).ok();
    let state = key.and_then(|key| builder.image.partition(key));
    if state.is_none_or(|state| state.leader_epoch.get() != request.leader_epoch) {
        return Err(refuse(
            ErrorCode::FencedLeaderEpoch,
            "the topic of the schema registry has a new leader",
        ));
    }
    let record = v1::SchemaIdsRecord {
        highest_ids: request.highest_ids,
        floor: request.floor,
        has_foreign_records: false,
    };
    let mut raised = builder.image.schema_ids.clone();
    raised.apply(&record);
    if raised != builder.image.schema_ids {
        builder
            .push(Record::SchemaIds(record))
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
