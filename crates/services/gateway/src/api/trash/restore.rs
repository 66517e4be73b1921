//! CreateTopics with `strom.restore.trash`: finds the records in the trash that the new topic gets.

use std::collections::BTreeMap;

use itertools::Itertools;
use strom_metadata::Image;
use strom_proto::convert::{partition_key, topic_id_bytes};
use strom_proto::v1;
use strom_trash::Reason;
use strom_trash::deletions::{Deletion, reason_name, source_of};
use strom_types::{ErrorCode, TopicIdPartition, human_bytes};

use super::{EARLIEST, LOOKUP_TIMEOUT, TrashSurvey, leader_offsets, running_brokers, running_restores};
use crate::api::Call;
use crate::api::admin::ApiError;
use crate::api::concurrent::join_all;

const DEFAULT_ENTRY: &str = "latest";
const NAMED_ENTRIES_MAX: usize = 10;
/// For a topic that the metadata has forgotten.
const REPLICATION_FACTOR_DEFAULT: usize = 3;
/// Timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST_LOCAL: i64 = -4;

fn refuse(message: String) -> ApiError {
    ApiError::refused(ErrorCode::InvalidConfig, message)
}

/// Finds an entry of the topics with the name `name`. If `topic` is already being restored from it, the request gets that
/// topic's id. The controllers then treat it as a retry, which can only allow missing records.
pub(in crate::api) async fn find(
    call: &Call,
    name: &str,
    entry: &str,
    topic: &mut v1::NewTopic,
    allows_missing: bool,
) -> Result<(v1::BackupTopic, v1::TrashRestore), ApiError> {
    let image = call.gateway.metadata().image();
    let running = running_source(&image, name, entry, &topic.name);
    let Some((source, existing)) = running.zip(image.topic_by_name(&topic.name)) else {
        // A finished restore may have evicted its entry. Its repetition must not report these records as missing.
        let is_running = running_restores(&image, name)
            .into_iter()
            .any(|(copy, _)| *copy.name == *topic.name);
        if !is_running && image.topic_by_name(&topic.name).is_some() {
            let message = format!("Topic '{}' already exists.", topic.name);
            return Err(ApiError::refused(ErrorCode::TopicAlreadyExists, message));
        }
        return plan(call, name, entry, topic, allows_missing).await;
    };
    topic.topic_id = topic_id_bytes(existing.id);
    Ok((source, v1::TrashRestore::default()))
}

fn running_source(image: &Image, name: &str, entry: &str, new_name: &str) -> Option<v1::BackupTopic> {
    let mut running = running_restores(image, name).into_iter();
    let (copy, _) =
        running.find(|(copy, id)| *copy.name == *new_name && [*id, DEFAULT_ENTRY].contains(&entry))?;
    let restore = image.topic_restore(copy.id)?;
    Some(v1::BackupTopic {
        origin: Some(restore.origin.to_record()),
        topic_id: topic_id_bytes(restore.topic),
        name: name.to_owned(),
        leader_epochs: vec![0; copy.partitions.len()],
        ..Default::default()
    })
}

/// Chooses the sources of a new restore, and checks that `topic` can be restored from them.
async fn plan(
    call: &Call,
    name: &str,
    entry: &str,
    topic: &v1::NewTopic,
    allows_missing: bool,
) -> Result<(v1::BackupTopic, v1::TrashRestore), ApiError> {
    let survey = with_tried_sources(TrashSurvey::take(call, Some(name)).await?);
    let mut deletion = select(&survey, name, entry)?;
    let live = deletion.sources.live.iter();
    let live: Vec<_> = live
        .map(|partition| TopicIdPartition::new(deletion.topic_id, *partition))
        .collect();
    let (mut sources, disks) = tokio::join!(live_sources(call, &survey, &live), disks(call, &survey, &live));
    for key in live.iter().filter(|key| !sources.contains_key(&key.partition)) {
        let loss = format!(
            "partition {} is left out, because its leader is not available",
            key.partition
        );
        deletion.sources.add_loss(loss);
    }
    let losses = &deletion.sources.losses;
    if deletion.sources.deleted.is_empty() {
        return Err(refuse(format!(
            "Cannot restore '{name}' now: {}.",
            losses.join("; ")
        )));
    }
    if !losses.is_empty() && !allows_missing {
        return Err(refuse(format!(
            "Cannot restore all records of '{name}': {}. Restore the other records with --allow-missing (the topic config \
             strom.restore.allow.missing=true).",
            losses.join("; ")
        )));
    }
    let mut needed = live_bytes(&sources, &disks);
    for copy in deletion.sources.deleted.iter().chain(&deletion.sources.unchanged) {
        let bytes = needed.entry(source_of(copy).broker_id).or_default();
        *bytes = bytes.saturating_add(copy.restored_bytes);
    }
    sources.extend(deletion.sources.by_partition());
    let source = source_topic(&survey, &deletion);
    let replicas = match (topic.assignments.first(), topic.replication_factor) {
        (Some(assignment), _) => u64::try_from(assignment.brokers.len()),
        (None, -1) => u64::try_from(source.replication_factor),
        (None, given) => u64::try_from(given),
    };
    check_room(&survey, &disks, &needed, replicas.unwrap_or(1))?;
    for (partition, epoch) in (0..).zip(&source.leader_epochs) {
        sources
            .entry(partition)
            .and_modify(|from| from.leader_epoch = Some(*epoch));
    }
    let gets_offsets = deletion.reason == Reason::TopicDeleted
        && topic.name == name
        && survey.image.trashed_topic(deletion.topic_id).is_some();
    deletion.sources.outdated.retain(|_| gets_offsets);
    let restore = v1::TrashRestore {
        reason: deletion.reason.into(),
        sources,
        entry: deletion.id,
        outdated_partitions: deletion.sources.outdated,
    };
    Ok((source, restore))
}

/// Damage shows only when a restore reads it. That restore keeps its source, so the next one tries another.
fn with_tried_sources(mut survey: TrashSurvey) -> TrashSurvey {
    for (id, restore) in survey.image.topic_restores() {
        let layout = survey.inventory.topics.get_mut(&restore.topic);
        let Some((trash, layout)) = restore.trash.as_ref().zip(layout) else {
            continue;
        };
        for (partition, source) in &trash.sources {
            let state = survey.image.partition(TopicIdPartition::new(id, *partition));
            if state.is_some_and(|state| state.restoring) {
                layout.tried_sources.insert((*partition, source.broker_id));
            }
        }
    }
    survey
}

fn select<'a>(survey: &'a TrashSurvey, name: &str, entry: &str) -> Result<Deletion<'a>, ApiError> {
    let deletions = survey.inventory.deletions();
    let named = deletions.iter().take(NAMED_ENTRIES_MAX);
    let named = named
        .map(|deletion| format!("{} ({})", deletion.id, reason_name(deletion.reason)))
        .join(", ");
    let found = deletions
        .into_iter()
        .find(|deletion| entry == DEFAULT_ENTRY || deletion.id == entry);
    found.ok_or_else(|| {
        let problem = survey
            .problems()
            .first()
            .map(|problem| format!(" However, {problem}."));
        let problem = problem.unwrap_or_default();
        refuse(match named.is_empty() {
            true => format!("The trash has no records of '{name}'.{problem}"),
            false => format!("The trash has no entry '{entry}' of '{name}'. It has {named}.{problem}"),
        })
    })
}

fn source_topic(survey: &TrashSurvey, deletion: &Deletion<'_>) -> v1::BackupTopic {
    let layout = survey.inventory.topics.get(&deletion.topic_id);
    let states = layout.map_or(&[][..], |layout| layout.partitions.as_slice());
    let mut epochs: BTreeMap<i32, i32> = (0..).zip(states.iter().map(|state| state.leader_epoch)).collect();
    // After a rollback of the metadata, the logs have higher epochs and maybe more partitions.
    for copy in deletion.sources.deleted.iter().chain(&deletion.sources.unchanged) {
        let epoch = epochs.entry(copy.partition).or_default();
        *epoch = copy.last_epoch.max(*epoch);
    }
    let last = epochs.keys().next_back().copied().unwrap_or(0);
    let replicas = match survey.image.trashed_topic(deletion.topic_id) {
        Some(trashed) => usize::try_from(trashed.replication_factor).ok(),
        None => states.first().map(|state| state.replicas.len()),
    };
    let replicas = replicas
        .unwrap_or(REPLICATION_FACTOR_DEFAULT)
        .min(survey.image.brokers().count());
    v1::BackupTopic {
        origin: Some(v1::RestoreOrigin {
            cluster_id: survey.image.cluster_id().to_owned(),
            index: survey.image.index.get(),
            time_ms: deletion.deleted_ms,
        }),
        topic_id: topic_id_bytes(deletion.topic_id),
        name: deletion.topic.to_owned(),
        replication_factor: i32::try_from(replicas).unwrap_or(1),
        leader_epochs: (0..=last)
            .map(|partition| epochs.get(&partition).copied().unwrap_or(0))
            .collect(),
        configs: survey.configs(deletion.topic_id),
        placement: Vec::new(),
        losses: deletion.sources.losses.clone(),
    }
}

/// The leaders' logs up to their high watermarks, as far as the leaders answer.
async fn live_sources(
    call: &Call,
    survey: &TrashSurvey,
    keys: &[TopicIdPartition],
) -> BTreeMap<i32, v1::TrashSource> {
    let offsets = |timestamp| Box::pin(leader_offsets(call, &survey.image, keys, timestamp));
    let (starts, local_starts, ends) =
        tokio::join!(offsets(EARLIEST), offsets(EARLIEST_LOCAL), offsets(LATEST));
    let sources = keys.iter().filter_map(|key| {
        let (start, local_start) = (*starts.get(key)?, *local_starts.get(key)?);
        let is_tiered = survey.image.topic(key.topic_id)?.may_have_remote_data && start < local_start;
        let source = v1::TrashSource {
            broker_id: survey.image.partition(*key)?.leader?.get(),
            entry_id: 0,
            start_offset: start,
            end_offset: start.max(*ends.get(key)?),
            remote_end_offset: if is_tiered { local_start } else { 0 },
            leader_epoch: None,
        };
        Some((key.partition, source))
    });
    sources.collect()
}

/// The log directories of the brokers that have answered.
type BrokerDisks = BTreeMap<i32, Vec<v1::LogDirDescription>>;

async fn disks(call: &Call, survey: &TrashSurvey, live: &[TopicIdPartition]) -> BrokerDisks {
    let replies = running_brokers(call, &survey.image).into_iter().map(|broker| {
        let request = v1::DescribeLogDirsRequest {
            all: false,
            partitions: live.iter().copied().map(partition_key).collect(),
        };
        async move {
            let reply = broker.control(LOOKUP_TIMEOUT, |mut stub| async move {
                stub.describe_log_dirs(request).await
            });
            Some((broker.id.get(), reply.await.ok()?.directories))
        }
    });
    join_all(replies).await.into_iter().flatten().collect()
}

/// The size of the live logs that each broker copies.
fn live_bytes(sources: &BTreeMap<i32, v1::TrashSource>, disks: &BrokerDisks) -> BTreeMap<i32, u64> {
    let sizes = disks.iter().map(|(id, dirs)| {
        let copied = dirs.iter().flat_map(|dir| &dir.partitions).filter(|log| {
            let source = log.key.as_ref().and_then(|key| sources.get(&key.partition));
            !log.future && source.is_some_and(|source| source.broker_id == *id)
        });
        let sizes = copied.filter_map(|log| u64::try_from(log.size_bytes).ok());
        (*id, sizes.fold(0, u64::saturating_add))
    });
    sizes.collect()
}

/// Refuses only what cannot fit. The trash counts as free, because it can give up each segment that was copied.
fn check_room(
    survey: &TrashSurvey,
    disks: &BrokerDisks,
    needed: &BTreeMap<i32, u64>,
    replicas: u64,
) -> Result<(), ApiError> {
    let free = |id: i32| {
        disks.get(&id).map_or(u64::MAX, |dirs| {
            let online = dirs.iter().filter(|dir| dir.error == 0);
            let sizes = online.map(|dir| u64::try_from(dir.usable_bytes).unwrap_or(u64::MAX));
            sizes.fold(0, u64::saturating_add)
        })
    };
    let total = needed
        .values()
        .copied()
        .fold(0, u64::saturating_add)
        .saturating_mul(replicas);
    let total_free = survey
        .image
        .brokers()
        .map(|broker| free(broker.id.get()))
        .fold(0, u64::saturating_add);
    let demands = needed
        .iter()
        .map(|(id, bytes)| (format!("broker {id}"), *bytes, free(*id)));
    for (place, bytes, free) in demands.chain([("all brokers together".to_owned(), total, total_free)]) {
        if bytes > free {
            return Err(refuse(format!(
                "Cannot restore the topic: it needs {} on {place}, and only {} are free. Free some space, or enlarge the disks.",
                human_bytes(bytes),
                human_bytes(free)
            )));
        }
    }
    Ok(())
}
