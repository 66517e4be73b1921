//! What differs if the records come from the trash, where only one broker can read those of a partition.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::TrashReason;
use strom_proto::v1::metadata_record::Record;
use strom_types::{BrokerId, ErrorCode, TopicId};

use crate::batch_builder::MetadataBatchBuilder;
use crate::commands::assignment::invalid;
use crate::commands::create_topics::placed;
use crate::commands::{CommandError, refuse, require_level};
use crate::features::TRASH_LEVEL;
use crate::image::{Image, ImageError, TopicRestore, topic_restore_record};
use crate::topic_settings::{CLEANUP_POLICY, ClusterConfigs};

/// Chooses the replicas and the cleanup policy of the `new` topic. `wanted` is what the client has set.
pub(super) fn prepare(
    image: &Image,
    defaults: &ClusterConfigs<'_>,
    restore: &TopicRestore,
    wanted: &v1::NewTopic,
    new: &mut v1::NewTopic,
) -> Result<(), CommandError> {
    let Some(trash) = &restore.trash else {
        return Ok(());
    };
    require_level(image, "The trash needs", TRASH_LEVEL)?;
    // A request that continues a restore has no sources.
    if trash.sources.is_empty() {
        return Err(refuse(
            ErrorCode::InvalidRequest,
            "The topic that was being restored has been deleted.",
        ));
    }
    if image.trash.is_finally_purged(restore.topic) {
        return Err(refuse(
            ErrorCode::UnknownTopicOrPartition,
            "The topic was purged from the trash.",
        ));
    }
    let is_forgotten = image.topic(restore.topic).is_none() && image.trashed_topic(restore.topic).is_none();
    if (is_forgotten || trash.reason() == TrashReason::Compacted)
        && !wanted.configs.contains_key(CLEANUP_POLICY)
    {
        new.configs.insert(CLEANUP_POLICY.to_owned(), "delete".to_owned());
    }
    if new.assignments.is_empty() {
        for (partition, mut replicas) in (0..).zip(placed(image, defaults, new)?) {
            if let Some(source) = trash.sources.get(&partition) {
                include(image, &mut replicas, BrokerId(source.broker_id));
            }
            let brokers = replicas.into_iter().map(BrokerId::get).collect();
            new.assignments.push(v1::ReplicaAssignment { partition, brokers });
        }
        (new.partitions, new.replication_factor) = (-1, -1);
    }
    new.assignments.sort_by_key(|assignment| assignment.partition);
    for (partition, source) in &trash.sources {
        let assignment = usize::try_from(*partition)
            .ok()
            .and_then(|at| new.assignments.get(at));
        if assignment.is_none_or(|assignment| !assignment.brokers.contains(&source.broker_id)) {
            return Err(invalid(format!(
                "Partition {partition} needs a replica on broker {}, whose trash has its records.",
                source.broker_id
            )));
        }
    }
    Ok(())
}

/// The source replaces a replica in its own rack, or else the last one. So the number of racks never falls.
fn include(image: &Image, replicas: &mut [BrokerId], source: BrokerId) {
    let rack = |id: BrokerId| image.broker(id).and_then(|broker| broker.rack.as_deref());
    let nearest = replicas
        .iter_mut()
        .max_by_key(|id| (**id == source, rack(**id) == rack(source)));
    if let Some(replica) = nearest {
        *replica = source;
    }
}

/// A deleted topic that returns under its own name gets its committed offsets back.
pub(super) fn record_successor(
    builder: &mut MetadataBatchBuilder,
    restore: &TopicRestore,
    id: TopicId,
) -> Result<(), ImageError> {
    let image = &builder.image;
    let is_whole = restore
        .trash
        .as_ref()
        .is_some_and(|trash| trash.reason() == TrashReason::TopicDeleted);
    let has_name = |name: &str| image.topic(id).is_some_and(|topic| &*topic.name == name);
    let trashed = image.trashed_topic(restore.topic);
    let Some(mut record) = trashed
        .filter(|trashed| is_whole && has_name(&trashed.name))
        .cloned()
    else {
        return Ok(());
    };
    record.restored_topic_id = topic_id_bytes(id);
    builder.push(Record::TrashedTopic(record))
}

/// Applies to a running restore. It cannot begin again, because the trash may have evicted what it has copied.
pub(super) fn allow_missing(builder: &mut MetadataBatchBuilder, id: TopicId) -> Result<(), ImageError> {
    let running = builder.image.topic_restore(id);
    let Some(strict) = running.filter(|restore| restore.trash.is_some() && !restore.allow_missing) else {
        return Ok(());
    };
    let restore = TopicRestore {
        allow_missing: true,
        ..TopicRestore::clone(strict)
    };
    builder.push(topic_restore_record(id, Some(&restore)))
}
