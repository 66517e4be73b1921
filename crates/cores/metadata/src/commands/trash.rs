//! Puts deleted topics into the trash, forgets them after their retention, and purges the trash.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use strom_config::{BrokerLayers, Effective};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, ExpiryHold, TopicId, WallMs};

use super::{CommandError, Reply, broken, refuse, require_level};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::TRASH_LEVEL;
use crate::image::{ALL_TOPICS, ConfigResource, Image, SizedRecords, TopicImage, purged_topic};
use crate::topic_settings::{ClusterConfigs, TRASH_RETENTION, trash_retention_ms};

/// Limit of trashed topics, and of purges.
pub(super) const RECORDS_MAX: usize = 10_000;
/// The same for their size. It is enough for 250,000 partitions, and fits into one entry of the metadata log.
const BYTES_MAX: usize = 4 << 20;

fn push(builder: &mut MetadataBatchBuilder, record: Record) -> Result<(), CommandError> {
    builder.push(record).map_err(|error| broken(&error))
}

fn forget(builder: &mut MetadataBatchBuilder, id: TopicId) -> Result<(), CommandError> {
    let topic_id = topic_id_bytes(id);
    push(
        builder,
        Record::ForgetTrashedTopic(v1::ForgetTrashedTopicRecord { topic_id }),
    )
}

/// Records those of the topics that the command has removed from `base`.
pub(super) fn add_topics(
    builder: &mut MetadataBatchBuilder,
    base: &Image,
    defaults: &ClusterConfigs<'_>,
    now: WallMs,
    topics: impl Iterator<Item = TopicId>,
) -> Result<(), CommandError> {
    if base.feature_level() < TRASH_LEVEL {
        return Ok(());
    }
    let dynamic = base.voted_dynamic_settings();
    let layers = BrokerLayers {
        dynamic_broker: &dynamic,
        ..defaults.layers()
    };
    let mut room_bytes = BYTES_MAX;
    for topic in topics.filter_map(|id| base.topic(id)) {
        if builder.image.topic(topic.id).is_some() {
            continue;
        }
        let configs = base.config_map(&ConfigResource::Topic(topic.id));
        let retention_ms = Effective::topic(&configs, layers).int(TRASH_RETENTION);
        // A cancelled restore has no records, and must not hide the topic that it was to bring back.
        let has_logs = topic.partitions.values().any(|state| !state.restoring);
        if trash_retention_ms(base, topic.id, retention_ms) == 0 || !has_logs {
            // The topic's configs are gone, so brokers would apply the default.
            write_purge(builder, topic.id, final_purge(topic.id, &topic.name))?;
            continue;
        }
        let record = v1::TrashedTopicRecord {
            configs,
            retention_ms,
            ..trashed(topic, now)
        };
        // The trash never makes a deletion fail. Entries on the disks can be restored without this record.
        if let Some(left) = room_bytes.checked_sub(record.encoded_len()) {
            room_bytes = left;
            push(builder, Record::TrashedTopic(record))?;
        }
    }
    enforce_limits(builder)
}

fn trashed(topic: &TopicImage, now: WallMs) -> v1::TrashedTopicRecord {
    let replicas = topic
        .partitions
        .values()
        .map(|state| state.target_replicas().count());
    let partitions = topic.partitions.values().map(|state| v1::TrashedPartition {
        leader_epoch: state.leader_epoch.get(),
        replicas: state.replicas.iter().map(|id| id.get()).collect(),
        complete_replicas: state.isr.iter().chain(&state.elr).map(|id| id.get()).collect(),
    });
    v1::TrashedTopicRecord {
        topic_id: topic_id_bytes(topic.id),
        name: topic.name.to_string(),
        replication_factor: i32::try_from(replicas.max().unwrap_or(1)).unwrap_or(i32::MAX),
        partitions: partitions.collect(),
        deleted_ms: now.0,
        may_have_remote_data: topic.may_have_remote_data,
        ..Default::default()
    }
}

/// A topic gets at most one such purge, so its own random id is good enough.
fn final_purge(topic: TopicId, name: &str) -> v1::TrashPurgeRecord {
    let (high, low) = topic.0.as_u64_pair();
    v1::TrashPurgeRecord {
        topic_id: topic_id_bytes(topic),
        id: (high ^ low).max(1),
        topic: name.to_owned(),
        ..Default::default()
    }
}

fn restored_sources(image: &Image) -> BTreeSet<TopicId> {
    image.trash_restores().map(|(source, _)| source).collect()
}

pub(super) fn expire(
    builder: &mut MetadataBatchBuilder,
    time: &v1::ClusterTimeReading,
) -> Result<Reply, CommandError> {
    let base = builder.image.clone();
    let hold = match time.jump {
        _ if base.safeguards.is_safe_mode() => ExpiryHold::All,
        Some(jump) => ExpiryHold::Jump {
            from: WallMs(jump.from_ms),
            length_ms: jump.length_ms,
        },
        None => ExpiryHold::None,
    };
    let sources = restored_sources(&base);
    for (id, topic) in &base.trash.topics.by_topic {
        let now = hold.time_for(WallMs(topic.deleted_ms), WallMs(time.time_ms));
        if now.0.saturating_sub(topic.deleted_ms) >= topic.retention_ms && !sources.contains(id) {
            forget(builder, *id)?;
        }
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// A repeated request changes nothing, so it spares what was deleted in between.
pub(super) fn purge(
    builder: &mut MetadataBatchBuilder,
    request: v1::PurgeTrashRequest,
) -> Result<Reply, CommandError> {
    require_level(&builder.image, "The trash needs", TRASH_LEVEL)?;
    let base = builder.image.clone();
    let restores = Vec::from_iter(base.trash_restores());
    let mut purges_all = false;
    for purge in request.purges {
        let topic = purged_topic(&purge).ok().filter(|_| purge.id != 0);
        let topic = topic.ok_or_else(|| refuse(ErrorCode::InvalidRequest, "A purge has an invalid id."))?;
        if base
            .trash
            .purges
            .get(topic)
            .is_some_and(|last| last.id == purge.id)
        {
            continue;
        }
        if let Some((_, copy)) = restores
            .iter()
            .find(|(source, _)| [*source, ALL_TOPICS].contains(&topic))
        {
            return Err(refuse(
                ErrorCode::InvalidRequest,
                format!(
                    "The topic '{}' is being restored from these records. Wait until it is complete, or delete it.",
                    copy.name
                ),
            ));
        }
        purges_all |= topic == ALL_TOPICS;
        write_purge(builder, topic, purge)?;
    }
    if purges_all {
        let remaining = builder.image.trash.topics.by_topic.clone();
        for (id, topic) in &remaining {
            write_purge(builder, *id, final_purge(*id, &topic.name))?;
        }
    }
    enforce_limits(builder)?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// The controller decides whether a purge is final, because the sender's metadata may be older.
fn write_purge(
    builder: &mut MetadataBatchBuilder,
    topic: TopicId,
    purge: v1::TrashPurgeRecord,
) -> Result<(), CommandError> {
    let live = builder.image.topic(topic);
    let earlier = builder.image.trash.purges.get(topic);
    let ranges = earlier
        .into_iter()
        .flat_map(|earlier| &earlier.ranges)
        .chain(&purge.ranges);
    let ranges =
        ranges.filter(|range| live.is_some_and(|live| live.partitions.contains_key(&range.partition)));
    let record = v1::TrashPurgeRecord {
        ranges: merged(ranges),
        is_final: topic != ALL_TOPICS && live.is_none(),
        index: 0,
        id: purge.id,
        topic_id: purge.topic_id,
        topic: purge.topic,
    };
    push(builder, Record::TrashPurge(record))?;
    match builder.image.trashed_topic(topic).is_some() {
        true => forget(builder, topic),
        false => Ok(()),
    }
}

/// One range for each partition and reason, so that repeated purges do not grow.
fn merged<'a>(ranges: impl Iterator<Item = &'a v1::PurgedRange>) -> Vec<v1::PurgedRange> {
    let mut merged: BTreeMap<(i32, v1::TrashReason), v1::PurgedRange> = BTreeMap::new();
    for range in ranges.filter(|range| range.start_offset < range.end_offset) {
        let whole = merged.entry((range.partition, range.reason())).or_insert(*range);
        whole.start_offset = whole.start_offset.min(range.start_offset);
        whole.end_offset = whole.end_offset.max(range.end_offset);
    }
    merged.into_values().collect()
}

/// Drops the oldest records. Tiered topics go last, because their objects go with them. New purges always stay.
fn enforce_limits(builder: &mut MetadataBatchBuilder) -> Result<(), CommandError> {
    let (image, sources) = (&builder.image, restored_sources(&builder.image));
    let topics = excess(&image.trash.topics, |id, topic| {
        (!sources.contains(&id)).then_some((topic.may_have_remote_data, topic.deleted_ms))
    });
    let purges = excess(&image.trash.purges, |id, purge| {
        (id != ALL_TOPICS && purge.index < image.index.get()).then_some(purge.index)
    });
    for id in purges {
        let removal = v1::TrashPurgeRecord {
            topic_id: topic_id_bytes(id),
            ..Default::default()
        };
        push(builder, Record::TrashPurge(removal))?;
    }
    topics.into_iter().try_for_each(|id| forget(builder, id))
}

/// The records to drop, from the lowest rank on. Those without a rank stay.
fn excess<R: Message, K: Ord>(
    records: &SizedRecords<R>,
    rank: impl Fn(TopicId, &R) -> Option<K>,
) -> Vec<TopicId> {
    let (mut dropped, mut bytes) = (Vec::new(), records.bytes);
    let fits =
        |dropped: usize, bytes: usize| records.by_topic.len() - dropped <= RECORDS_MAX && bytes <= BYTES_MAX;
    if fits(0, bytes) {
        return dropped;
    }
    let all = records.by_topic.iter().map(|(id, record)| (*id, &**record));
    let ranked = BTreeMap::from_iter(all.filter_map(|(id, record)| Some(((rank(id, record)?, id), record))));
    for ((_, id), record) in ranked {
        if fits(dropped.len(), bytes) {
            break;
        }
        bytes -= record.encoded_len();
        dropped.push(id);
    }
    dropped
}
