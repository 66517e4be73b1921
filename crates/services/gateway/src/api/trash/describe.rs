//! DescribeTrash (key 20010, only in Strom): the deleted records that can be restored.

use std::collections::BTreeSet;

use strom_config::Effective;
use strom_kafka_codec::messages::describe_trash_response::{
    DescribedEntry, DescribedSource, FormerGroup, RunningRestore,
};
use strom_kafka_codec::messages::{DescribeTrashRequest, DescribeTrashResponse};
use strom_kafka_codec::{ByteStr, Decoder};
use strom_trash::Reason;
use strom_trash::deletions::{Deletion, reason_name, source_of};

use super::{LIST_TIMEOUT, LOOKUP_TIMEOUT, TrashSurvey, running_restores};
use crate::api::admin::{ApiError, Deadline, await_index};
use crate::api::call::unary;
use crate::api::config_layers::Layers;
use crate::api::restored_topics::backup_lacks;
use crate::api::{Call, Start};
use crate::error_codes::error_text;

/// No further entry is added to a response with this many entries, partitions, losses and groups.
const ITEMS_MAX: usize = 100_000;
const PROBLEMS_MAX: usize = 100;

pub(in crate::api) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: DescribeTrashRequest) -> DescribeTrashResponse {
    let described = describe(&call, &request).await;
    described.unwrap_or_else(|error| DescribeTrashResponse {
        error_code: error.code(),
        error_message: error.message,
        ..Default::default()
    })
}

async fn describe(call: &Call, request: &DescribeTrashRequest) -> Result<DescribeTrashResponse, ApiError> {
    let offset = u64::try_from(request.metadata_offset).unwrap_or(0);
    if !await_index(call, Deadline::after(LOOKUP_TIMEOUT), offset).await {
        return Err(ApiError::timed_out());
    }
    let survey = TrashSurvey::take(call, request.topic.as_deref()).await?;
    let layers = Layers::in_force(call, &survey.image).await;
    let mut response = DescribeTrashResponse {
        problems: survey
            .problems()
            .into_iter()
            .take(PROBLEMS_MAX)
            .map(error_text)
            .collect(),
        stopped_brokers: survey.stopped_brokers(),
        ..Default::default()
    };
    if let Some(name) = request.topic.as_deref() {
        response.backup_lacks_topic =
            request.checks_backup && Box::pin(backup_lacks(call, Deadline::after(LIST_TIMEOUT), name)).await;
        response.lacks_groups = survey.lacks_groups();
        for (copy, id) in running_restores(&survey.image, name) {
            response.restores.push(RunningRestore {
                new_topic: ByteStr::from(copy.name.to_string()),
                entry_id: ByteStr::from(id.to_owned()),
            });
        }
    }
    for (id, reply) in &survey.replies {
        if !reply.as_ref().is_ok_and(|reply| reply.pending_purges.is_empty()) {
            response.purging_brokers.push(*id);
        }
        let dirs = reply.iter().flat_map(|reply| &reply.full_dirs);
        response
            .full_dirs
            .extend(dirs.map(|dir| error_text(format!("{dir} of broker {id}"))));
    }
    let replies = survey.replies.values().flatten();
    let obstacles: BTreeSet<&String> = replies.flat_map(|reply| &reply.purge_obstacles).collect();
    response.purge_obstacles = obstacles.into_iter().map(error_text).collect();
    let mut items = 0;
    for deletion in survey.inventory.deletions() {
        if items >= ITEMS_MAX {
            response
                .problems
                .push("there are too many entries to list them all. List one topic at a time".into());
            break;
        }
        let entry = entry(&survey, &layers, &deletion);
        items += 1 + entry.partitions.len() + entry.losses.len() + entry.groups.len();
        response.entries.push(entry);
    }
    Ok(response)
}

fn entry(survey: &TrashSurvey, layers: &Layers, deletion: &Deletion<'_>) -> DescribedEntry {
    let partitions = deletion.sources.deleted.iter().map(|copy| DescribedSource {
        partition: copy.partition,
        broker_id: source_of(copy).broker_id,
        start_offset: source_of(copy).start_offset,
        end_offset: copy.deleted_end_offset,
    });
    let groups = survey.replies.values().flatten().flat_map(|reply| &reply.groups);
    let groups = groups.filter(|group| {
        deletion.reason == Reason::TopicDeleted && group.topic_id[..] == deletion.topic_id.as_bytes()[..]
    });
    let groups = groups.take(ITEMS_MAX).map(|group| FormerGroup {
        group_id: ByteStr::from(group.group.clone()),
        is_restorable: group.is_restorable,
        is_restored: group.is_restored,
    });
    let configs = survey.configs(deletion.topic_id);
    let is_known = survey.inventory.topics.contains_key(&deletion.topic_id);
    let limits = ["retention.ms", "retention.bytes"].into_iter().filter_map(|key| {
        let value = Effective::topic(&configs, layers.view()).int(key);
        (is_known && value >= 0).then(|| ByteStr::from(format!("{key}={value}")))
    });
    DescribedEntry {
        id: ByteStr::from(deletion.id.clone()),
        topic: ByteStr::from(deletion.topic.to_owned()),
        topic_id: deletion.topic_id.0,
        reason: reason_name(deletion.reason).into(),
        deleted_ms: deletion.deleted_ms,
        remaining_ms: i64::try_from(deletion.remaining_ms()).unwrap_or(i64::MAX),
        record_count: deletion.records(),
        size_bytes: i64::try_from(deletion.bytes()).unwrap_or(i64::MAX),
        losses: deletion.sources.losses.iter().map(error_text).collect(),
        former_limits: limits.collect(),
        partitions: partitions.collect(),
        groups: groups.collect(),
    }
}
