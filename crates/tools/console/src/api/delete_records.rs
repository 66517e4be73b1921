//! `api/topics/…/delete-records`: deletes the oldest records of a topic, or all of them.

use std::collections::BTreeMap;

use axum::extract::Path;
use serde::{Deserialize, Serialize};
use strom_kafka_client::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, TopicPartition};
use strom_types::Offset;

use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::user::User;

#[derive(Deserialize)]
pub(super) struct DeletionRequest {
    before: DeletionEnd,
    /// All partitions if this is missing.
    partitions: Option<Vec<i32>>,
    #[serde(default)]
    execute: bool,
}

/// The first record to keep in each partition.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum DeletionEnd {
    /// Deletes all records.
    End,
    Offset(Offset),
    /// In milliseconds.
    Time(i64),
}

#[derive(Serialize)]
pub(super) struct DeletionResult {
    executed: bool,
    partitions: Vec<DeletionFromPartition>,
}

#[derive(Serialize)]
struct DeletionFromPartition {
    partition: i32,
    /// The oldest record before and after the deletion.
    start: Offset,
    new_start: Offset,
    end: Offset,
    error: Option<String>,
}

pub(super) async fn delete_records(
    user: User,
    Path(topic): Path<String>,
    Input(request): Input<DeletionRequest>,
) -> Result<Json<DeletionResult>, ApiError> {
    user.check_change(request.execute)?;
    let client = &user.session.client;
    let keys = partitions(client, &topic, request.partitions.as_deref()).await?;
    let (starts, ends) = (
        offsets(client, &keys, EARLIEST).await?,
        offsets(client, &keys, LATEST).await?,
    );
    let by_time = match request.before {
        DeletionEnd::Time(ms) => offsets(client, &keys, ms.max(0)).await?,
        _ => Offsets::new(),
    };
    let mut plan = BTreeMap::new();
    for (key, end) in ends {
        let start = starts.get(&key).copied().unwrap_or(0).min(end);
        let wanted = match request.before {
            DeletionEnd::End => end,
            DeletionEnd::Offset(offset) => offset,
            // If all records are older, the offset is negative. Without an answer, nothing is deleted.
            DeletionEnd::Time(_) => match by_time.get(&key) {
                Some(offset) if *offset < 0 => end,
                Some(offset) => *offset,
                None => start,
            },
        };
        let partition = DeletionFromPartition {
            partition: key.partition,
            start,
            new_start: wanted.clamp(start, end),
            end,
            error: None,
        };
        plan.insert(key, partition);
    }
    if request.execute {
        delete(client, &mut plan).await?;
    }
    Ok(Json(DeletionResult {
        executed: request.execute,
        partitions: plan.into_values().collect(),
    }))
}

async fn partitions(
    client: &Client,
    topic: &str,
    wanted: Option<&[i32]>,
) -> Result<Vec<TopicPartition>, ApiError> {
    let known = client.topic(topic).await?.partitions;
    if let Some(missing) = wanted.into_iter().flatten().find(|id| !known.contains_key(id)) {
        let error = ApiError::new(ErrorKind::NotFound, format!("{topic} has no partition {missing}"));
        return Err(error.in_field("partitions"));
    }
    let is_wanted = |id: &&i32| wanted.is_none_or(|wanted| wanted.contains(id));
    let ids = known.keys().filter(is_wanted);
    Ok(ids.map(|id| TopicPartition::new(topic, *id)).collect())
}

async fn offsets(client: &Client, of: &[TopicPartition], timestamp: i64) -> Result<Offsets, ApiError> {
    let specs: OffsetSpecs = of.iter().map(|key| (key.clone(), timestamp)).collect();
    Ok(client.list_offsets(&specs, false).await?)
}

/// Deletes the records, and notes the new start offsets. Fails if no partition could be changed.
async fn delete(
    client: &Client,
    plan: &mut BTreeMap<TopicPartition, DeletionFromPartition>,
) -> Result<(), ApiError> {
    let changed = plan
        .iter()
        .filter(|(_, partition)| partition.new_start > partition.start);
    let before: Offsets = changed
        .map(|(key, partition)| (key.clone(), partition.new_start))
        .collect();
    if before.is_empty() {
        return Ok(());
    }
    let (mut has_succeeded, mut failure) = (false, None);
    for (key, deleted) in client.delete_records(&before).await? {
        let Some(partition) = plan.get_mut(&key) else {
            continue;
        };
        match deleted {
            Ok(start) => {
                partition.new_start = start;
                has_succeeded = true;
            }
            Err(error) => {
                partition.new_start = partition.start;
                partition.error = Some(error.to_string());
                failure = Some(error);
            }
        }
    }
    match failure {
        Some(failure) if !has_succeeded => Err(failure.into()),
        _ => Ok(()),
    }
}
