//! PurgeTrash (key 20011, only in Strom): destroys deleted records, also on brokers that start later.

use std::collections::BTreeSet;

use strom_grpc_client::RetrySafety;
use strom_kafka_codec::Decoder;
use strom_kafka_codec::messages::{PurgeTrashRequest, PurgeTrashResponse};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_tasks::random_id;
use strom_types::{ErrorCode, TopicId, TopicIdPartition};

use super::{EARLIEST, TrashSurvey, layout, leader_offsets};
use crate::api::admin::{ADMIN_TIMEOUT, ApiError, Deadline, change};
use crate::api::call::unary;
use crate::api::{Call, Start};

pub(in crate::api) fn start(call: Call, body: Decoder) -> Start {
    unary(call, body, handle)
}

async fn handle(call: Call, request: PurgeTrashRequest) -> PurgeTrashResponse {
    match purge(&call, &request).await {
        Ok(offset) => PurgeTrashResponse {
            metadata_offset: i64::try_from(offset).unwrap_or(i64::MAX),
            ..Default::default()
        },
        Err(error) => PurgeTrashResponse {
            error_code: error.code(),
            error_message: error.message,
            ..Default::default()
        },
    }
}

async fn purge(call: &Call, request: &PurgeTrashRequest) -> Result<u64, ApiError> {
    let name = request.topic.as_deref();
    if name.is_some() == request.all_topics {
        let message = "A purge needs either one topic or all topics.";
        return Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    }
    let mut survey = TrashSurvey::take(call, name).await?;
    let keys = live_partitions(&survey, request.all_topics);
    // Read after the listing, so that they cover all listed records.
    let mut starts = leader_offsets(call, &survey.image, &keys, EARLIEST).await;
    starts.retain(|_, start| *start > 0);
    let cut: BTreeSet<TopicId> = starts.keys().map(|key| key.topic_id).collect();
    let layouts = cut
        .into_iter()
        .filter_map(|id| Some((id, layout(&survey.image, id)?)));
    survey.inventory.topics.extend(layouts);
    let starts = starts
        .into_iter()
        .map(|(key, start)| ((key.topic_id, key.partition), start));
    let mut purges = survey.inventory.purges(&starts.collect());
    // A topic that has left the trash may still have objects.
    for topic in survey.image.removed_topics() {
        let topic_id = topic_id_bytes(topic.id);
        if Some(&*topic.name) == name && purges.iter().all(|purge| purge.topic_id != topic_id) {
            purges.push(v1::TrashPurgeRecord {
                topic_id,
                topic: topic.name.to_string(),
                ..Default::default()
            });
        }
    }
    if request.all_topics {
        purges.insert(0, v1::TrashPurgeRecord::default());
    }
    if purges.is_empty() {
        // Operators repeat a purge to see whether all brokers have done it.
        if survey
            .image
            .trash_purges()
            .any(|purge| Some(purge.topic.as_str()) == name)
        {
            return Ok(survey.image.index.get());
        }
        let hint = match survey.problems().first() {
            Some(problem) => {
                format!(" However, {problem}. Only a purge of all topics covers what it may have.")
            }
            None => String::new(),
        };
        let message = format!("Neither the cluster nor its trash has a topic with this name.{hint}");
        return Err(ApiError::refused(ErrorCode::InvalidRequest, message));
    }
    for purge in &mut purges {
        purge.id = random_id().as_u64_pair().1.max(1);
    }
    let changed = change(
        call,
        Deadline::after(ADMIN_TIMEOUT),
        RetrySafety::Idempotent,
        v1::PurgeTrashRequest { purges },
        |mut stub, request| async move { stub.purge_trash(request).await },
    )
    .await?;
    let event = format!("purged {}", name.unwrap_or("all topics"));
    call.gateway.audit().changed(call.audited(), "trash", &event);
    Ok(changed.reply.metadata_offset)
}

/// A purge of all topics also covers those that no broker lists, if a stopped or lagging replica deletes records later.
fn live_partitions(survey: &TrashSurvey, all_topics: bool) -> Vec<TopicIdPartition> {
    let (inventory, mut keys) = (&survey.inventory, Vec::new());
    for topic in survey.image.topics() {
        let is_listed = inventory.topics.contains_key(&topic.id);
        for (partition, state) in &topic.partitions {
            let mut replicas = state.replicas.iter();
            let lags =
                replicas.any(|id| !state.isr.contains(id) || inventory.silent_brokers.contains(&id.get()));
            if is_listed || (all_topics && lags && !topic.internal) {
                keys.push(TopicIdPartition::new(topic.id, *partition));
            }
        }
    }
    keys
}
