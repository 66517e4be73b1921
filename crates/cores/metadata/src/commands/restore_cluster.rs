//! RestoreCluster: creates the topics and settings of a restore point in an empty cluster. The brokers then fill the
//! partitions.

use strom_config::{Effective, tiered_default_policy};
use strom_proto::convert::topic_id;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_proto::v1::safe_mode::Cause;
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, TopicIdPartition};

use super::assignment::{check_replicas, new_partition};
use super::restored_partitions::record_losses;
use super::{CommandError, Context, Reply, broken, check_broker_epoch, refuse, safe_mode};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::Event;
use crate::features::{BACKUP_LEVEL, SAFE_MODE_LEVEL, STROM_VERSION};
use crate::image::{
    ConfigResource, Image, ImageError, PartitionState, REMOTE_STORAGE, RestoreOrigin, TopicRestore,
    config_record, is_true, scram_mechanism, topic_restore_record,
};
use crate::placement::Placement;
use crate::topic_settings::CLEANUP_POLICY;

/// Broker config: the backup that a new cluster is created from.
const RESTORE_FROM: &str = "strom.restore.from";
const TIERED_STORAGE: &str = "remote.log.storage.system.enable";

/// Clients ignore metadata with lower leader epochs than they know. The old cluster may have had more leaders since the
/// restore point.
const LEADER_EPOCHS_SKIPPED: i32 = 65_536;
/// No producer id may be assigned twice. The old cluster may have assigned more since the restore point.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 40;
/// Limit of topics that an error lists.
const NAMED_MAX: usize = 10;

/// Rejects new topics and producer ids while the cluster waits for the metadata of a restore point.
pub(super) fn check_complete(image: &Image, context: &Context<'_>) -> Result<(), CommandError> {
    let is_wanted = || {
        let configs = context.configs(image);
        Effective::broker(configs.layers()).text(RESTORE_FROM).is_some()
    };
    let waits = match image.restored_cluster() {
        Some(restored) => !restored.is_complete,
        // A cluster that had topics before cannot be restored.
        None => image.topic_count() == 0 && is_wanted(),
    };
    match waits {
        true => Err(refuse(
            ErrorCode::PolicyViolation,
            format!(
                "The cluster is waiting for the topics of a backup ({RESTORE_FROM}). Try again when they exist. The log and \
                 the health of the brokers show the progress."
            ),
        )),
        false => Ok(()),
    }
}

pub(super) fn restore_cluster(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::RestoreClusterRequest,
) -> Result<Reply, CommandError> {
    check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    let done = Ok(Reply::Change(v1::ChangeReply::default()));
    let origin = request.origin.as_ref().map(RestoreOrigin::from_record);
    let origin = origin
        .and_then(Result::ok)
        .ok_or_else(|| refuse(ErrorCode::InvalidRequest, "The restore point is missing."))?;
    check_target(&builder.image, &origin)?;
    if builder
        .image
        .restored_cluster()
        .is_some_and(|restored| restored.is_complete)
    {
        return done;
    }
    check_levels(&builder.image, &request.records)?;
    let began_safe_mode = builder.image.feature_level() >= SAFE_MODE_LEVEL;
    if began_safe_mode {
        safe_mode::begin(builder, Cause::Restore)?;
    }
    let restored = Record::RestoredCluster(v1::RestoredClusterRecord {
        origin: request.origin.clone(),
        complete: request.last,
        began_safe_mode,
    });
    builder.push(restored).map_err(|error| broken(&error))?;
    record_losses(builder, context, &request.losses)?;
    for record in request.records.iter().filter_map(|record| record.record.as_ref()) {
        match record {
            Record::Partition(partition) => {
                restore_partitions(builder, std::slice::from_ref(partition), request.is_placed)?;
            }
            Record::Partitions(pack) => restore_partitions(builder, &pack.partitions, request.is_placed)?,
            other => restore_record(builder, context, &origin, other).map_err(|error| broken(&error))?,
        }
    }
    if request.last {
        // The configuration of this cluster may have other defaults.
        let updated = context.bulk_change(builder, Event::MinIsrChanged, None);
        updated.map_err(|error| broken(&error))?;
    }
    done
}

fn check_target(image: &Image, origin: &RestoreOrigin) -> Result<(), CommandError> {
    let invalid = |message: String| Err(refuse(ErrorCode::InvalidRequest, message));
    if let Some(restored) = image.restored_cluster() {
        return match restored.origin == *origin {
            true => Ok(()),
            false => invalid("The cluster was created from another restore point.".to_owned()),
        };
    }
    if *origin.cluster_id == *image.cluster_id() {
        return invalid(format!(
            "The new cluster has the id of the cluster in the backup ({}), so it would overwrite the backup. Set another \
             strom.cluster.id.",
            image.cluster_id()
        ));
    }
    let mut names: Vec<&str> = image.topics().take(NAMED_MAX).map(|topic| &*topic.name).collect();
    match image.topic_count() {
        0 => Ok(()),
        count => {
            if count > names.len() {
                names.push("…");
            }
            invalid(format!(
                "A backup can only be restored into a cluster without topics. This one has {count}: {}.",
                names.join(", ")
            ))
        }
    }
}

/// Checks that this version knows the formats of all records.
fn check_levels(image: &Image, records: &[v1::MetadataRecord]) -> Result<(), CommandError> {
    let level = image.feature_level();
    let levels = records.iter().filter_map(|record| match &record.record {
        Some(Record::Feature(feature)) if feature.name == STROM_VERSION => Some(feature.level),
        _ => None,
    });
    let needed = levels.chain([BACKUP_LEVEL]).max().unwrap_or(BACKUP_LEVEL);
    if needed <= level {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::UnsupportedVersion,
        format!(
            "The backup needs {STROM_VERSION} {needed}, and the new cluster runs at {level}. Use the version of Strom that \
             has written the backup, or a later one."
        ),
    ))
}

/// Creates partitions without records. They are placed on the brokers of this cluster, unless the sender has done so.
fn restore_partitions(
    builder: &mut MetadataBatchBuilder,
    partitions: &[v1::PartitionRecord],
    is_placed: bool,
) -> Result<(), CommandError> {
    let mut states = Vec::with_capacity(partitions.len());
    for record in partitions {
        let invalid = |error| broken(&ImageError::Malformed(error));
        let id = topic_id(&record.topic_id).map_err(invalid)?;
        let key = TopicIdPartition::new(id, record.partition);
        let old = PartitionState::from_record(key, record).map_err(|error| broken(&error))?;
        if builder.image.partition(key).is_none() {
            states.push((key, old));
        }
    }
    let count = |state: &PartitionState| state.target_replicas().count();
    for alike in states.chunk_by(|(_, a), (_, b)| count(a) == count(b)) {
        let replicas = alike.first().map_or(0, |(_, old)| count(old));
        let placed = if is_placed {
            let checked = alike.iter().map(|(_, old)| {
                let brokers: Vec<i32> = old.target_replicas().map(BrokerId::get).collect();
                check_replicas(&builder.image, &brokers)
            });
            checked.collect::<Result<Vec<_>, _>>()?
        } else {
            let placed = Placement::of(&builder.image).place(alike.len(), replicas);
            placed.map_err(|error| refuse(ErrorCode::InvalidReplicationFactor, error.to_string()))?
        };
        for ((key, old), replicas) in alike.iter().zip(placed) {
            let min_isr = old.min_isr.min(i32::try_from(replicas.len()).unwrap_or(i32::MAX));
            let new = new_partition(&builder.image, replicas, min_isr)
                .map(|new| waiting(new, old.leader_epoch))
                .ok_or_else(|| refuse(ErrorCode::InvalidReplicationFactor, "No broker is in service."))?;
            builder.put_partition(*key, new).map_err(|error| broken(&error))?;
        }
    }
    Ok(())
}

/// The state of a new partition until a broker has filled its log. `last_epoch` is the last leader epoch in the backup.
pub(super) fn waiting(new: PartitionState, last_epoch: LeaderEpoch) -> PartitionState {
    PartitionState {
        leader: None,
        isr: Vec::new(),
        elr: Vec::new(),
        restoring: true,
        leader_epoch: LeaderEpoch(last_epoch.get().saturating_add(LEADER_EPOCHS_SKIPPED)),
        ..new
    }
}

/// Restores a record that is not about partitions. Those of processes and of the old cluster's objects are left out.
/// So are pending deletions: the topic still existed at the restore point.
fn restore_record(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    origin: &RestoreOrigin,
    record: &Record,
) -> Result<(), ImageError> {
    match record {
        Record::Topic(topic) => {
            let id = topic_id(&topic.topic_id)?;
            if builder.image.topic(id).is_some() {
                return Ok(());
            }
            builder.push(Record::Topic(v1::TopicRecord {
                may_have_remote_data: false,
                ..topic.clone()
            }))?;
            let restore = TopicRestore {
                origin: origin.clone(),
                topic: id,
                // The brokers know their setting.
                allow_missing: false,
                allow_outdated: false,
                trash: None,
            };
            builder.push(topic_restore_record(id, Some(&restore)))
        }
        Record::Config(config) => restore_config(builder, context, config),
        Record::ProducerIds(ids) => {
            let next_producer_id = ids.next_producer_id.saturating_add(PRODUCER_IDS_SKIPPED);
            if next_producer_id <= builder.image.next_producer_id() {
                return Ok(());
            }
            builder.push(Record::ProducerIds(v1::ProducerIdsRecord {
                next_producer_id,
                broker_id: -1,
            }))
        }
        // The passwords of the new cluster count, such as that of its administrator.
        Record::ScramCredential(credential) => {
            let mechanism = scram_mechanism(credential.mechanism)?;
            match builder.image.scram_credential(mechanism, &credential.user) {
                Some(_) => Ok(()),
                None => builder.push(record.clone()),
            }
        }
        Record::Acl(_) | Record::ClientQuota(_) | Record::DelegationToken(_) | Record::SchemaIds(_) => {
            builder.push(record.clone())
        }
        _ => Ok(()),
    }
}

fn restore_config(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    config: &v1::ConfigRecord,
) -> Result<(), ImageError> {
    let resource = ConfigResource::from_record(config.resource_type, &config.resource_name)?;
    let has_tiered_storage = || context.configs(&builder.image).broker_bool(TIERED_STORAGE);
    match resource {
        // These belong to machines that no longer exist.
        ConfigResource::Broker(_) => Ok(()),
        // Without an object store, all records stay on the disks. No broker's default must begin to compact them.
        ConfigResource::Topic(_) if config.key == REMOTE_STORAGE && !has_tiered_storage() => {
            let own = builder.image.config_map(&resource);
            if own.contains_key(CLEANUP_POLICY) || !is_true(config.value.as_ref()) {
                return Ok(());
            }
            let policy = tiered_default_policy(context.configs(&builder.image).layers());
            builder.push(config_record(&resource, CLEANUP_POLICY, Some(policy)))
        }
        _ => builder.push(Record::Config(config.clone())),
    }
}
