//! `api/reassignments`: moves replicas to other brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::State;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_operations::reassign::{Move, Plan, drain, draining_broker, move_requests, survey};

use super::partitions::{largest, sizes};
use crate::app::App;
use crate::drains::{Drain, LISTED_MAX, StuckPartition};
use crate::error::{ApiError, ErrorKind, Json};
use crate::input::Input;
use crate::user::{Editor, User};

#[derive(Serialize)]
pub(super) struct Reassignments {
    partitions: Vec<ReassigningPartition>,
    partitions_total: usize,
    drains: Vec<Drain>,
}

#[derive(Serialize)]
struct ReassigningPartition {
    topic: String,
    partition: i32,
    target: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    bytes: Option<u64>,
    copied: Option<u64>,
}

pub(super) async fn list(State(app): State<Arc<App>>, user: User) -> Result<Json<Reassignments>, ApiError> {
    let client = &user.session.client;
    let under_way = client.reassignments().await?;
    let drains = app.drains.list(client).await;
    let partitions_total = under_way.len();
    let shown: Vec<(TopicPartition, Reassignment)> = under_way.into_iter().take(LISTED_MAX).collect();
    let mut names: Vec<String> = shown.iter().map(|(key, _)| key.topic.to_string()).collect();
    names.dedup();
    let mut topics = client.existing_topics(&names).await?;
    let moving: BTreeSet<&TopicPartition> = shown.iter().map(|(key, _)| key).collect();
    for topic in &mut topics {
        let name = topic.name.clone();
        topic
            .partitions
            .retain(|id, _| moving.contains(&TopicPartition::new(&name, *id)));
    }
    let sizes = sizes(client, &topics).await;
    let partitions = shown.into_iter().map(|(key, reassignment)| {
        let bytes = largest(&sizes, &key);
        let copied = |id: &i32| sizes.get(&key).and_then(|by_broker| by_broker.get(id)).copied();
        let copies = u64::try_from(reassignment.adding.len()).unwrap_or(0);
        ReassigningPartition {
            topic: key.topic.to_string(),
            partition: key.partition,
            bytes: bytes.map(|bytes| bytes.saturating_mul(copies)),
            copied: bytes.map(|_| {
                reassignment
                    .adding
                    .iter()
                    .filter_map(copied)
                    .fold(0, u64::saturating_add)
            }),
            target: reassignment.target,
            adding: reassignment.adding,
            removing: reassignment.removing,
        }
    });
    Ok(Json(Reassignments {
        partitions: partitions.collect(),
        partitions_total,
        drains,
    }))
}

#[derive(Deserialize)]
pub(super) struct MoveRequest {
    broker: i32,
    /// `None` drains the broker: it is cordoned, and all its replicas move.
    partitions: Option<Vec<PartitionKey>>,
    /// Target broker. `None` selects the best one for each partition.
    to: Option<i32>,
    #[serde(default)]
    execute: bool,
}

#[derive(Clone, Deserialize)]
pub(super) struct PartitionKey {
    topic: String,
    partition: i32,
}

impl From<&PartitionKey> for TopicPartition {
    fn from(key: &PartitionKey) -> Self {
        TopicPartition::new(&key.topic, key.partition)
    }
}

#[derive(Serialize)]
pub(super) struct MovePlan {
    executed: bool,
    /// Number of bytes to copy.
    bytes: u64,
    moves: Vec<PlannedMove>,
    moves_total: usize,
    stuck: Vec<StuckPartition>,
}

#[derive(Serialize)]
struct PlannedMove {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    bytes: u64,
}

pub(super) async fn begin(
    State(app): State<Arc<App>>,
    user: User,
    Input(wanted): Input<MoveRequest>,
) -> Result<Json<MovePlan>, ApiError> {
    user.check_change(wanted.execute)?;
    let client = &user.session.client;
    let plan = plan(client, &wanted).await?;
    let mut stuck = StuckPartition::all_of(&plan);
    if wanted.execute {
        let total = plan.moves.len() + plan.stuck.len();
        match wanted.partitions {
            None => {
                app.drains
                    .begin(client, wanted.broker, total, &app.shutdown)
                    .await?;
            }
            Some(_) => stuck.extend(execute(client, &plan.moves).await?),
        }
    }
    let moves = plan.moves.iter().take(LISTED_MAX).map(|planned| PlannedMove {
        topic: planned.key.topic.to_string(),
        partition: planned.key.partition,
        from: planned.from.clone(),
        to: planned.to.clone(),
        bytes: planned.bytes,
    });
    Ok(Json(MovePlan {
        executed: wanted.execute,
        bytes: plan
            .moves
            .iter()
            .fold(0, |sum, planned| planned.bytes.saturating_add(sum)),
        moves: moves.collect(),
        moves_total: plan.moves.len(),
        stuck,
    }))
}

async fn plan(client: &Client, wanted: &MoveRequest) -> Result<Plan, ApiError> {
    if wanted.to.is_some() && wanted.partitions.is_none() {
        return Err(ApiError::bad_request(
            "to: cannot be set for a drain, which selects the target brokers itself",
        ));
    }
    let mut found = survey(client, &BTreeSet::from([wanted.broker])).await?;
    if let Some(chosen) = &wanted.partitions {
        let chosen: BTreeSet<TopicPartition> = chosen.iter().map(TopicPartition::from).collect();
        for partition in found
            .partitions
            .iter_mut()
            .filter(|partition| !chosen.contains(&partition.key))
        {
            partition.leaving.clear();
        }
    }
    if let Some(to) = wanted.to {
        for broker in found.brokers.iter_mut().filter(|broker| broker.id != to) {
            broker.takes_replicas = false;
        }
    }
    Ok(drain(&found.brokers, &found.partitions))
}

/// Starts the moves, and returns those that the cluster refused.
async fn execute(client: &Client, moves: &[Move]) -> Result<Vec<StuckPartition>, KafkaError> {
    if moves.is_empty() {
        return Ok(Vec::new());
    }
    let targets: Vec<_> = moves
        .iter()
        .map(|planned| (planned.key.clone(), planned.to.clone()))
        .collect();
    let refused = client.reassign(&targets).await?;
    Ok(refused
        .iter()
        .map(|(key, error)| StuckPartition::new(key, error.to_string()))
        .collect())
}

#[derive(Deserialize)]
pub(super) struct CancelRequest {
    partitions: Option<Vec<PartitionKey>>,
}

#[derive(Serialize)]
pub(super) struct CancelResult {
    cancelled: usize,
}

pub(super) async fn cancel(
    State(app): State<Arc<App>>,
    Editor(session): Editor,
    Input(wanted): Input<CancelRequest>,
) -> Result<Json<CancelResult>, ApiError> {
    let chosen: Option<BTreeSet<TopicPartition>> = wanted
        .partitions
        .map(|keys| keys.iter().map(TopicPartition::from).collect());
    if chosen.is_none() {
        app.drains.end_all(&session.client).await?;
    }
    let mut moving = session.client.reassignments().await?;
    if let Some(chosen) = &chosen {
        moving.retain(|key, _| chosen.contains(key));
        if let Some(id) = draining_broker(&move_requests(&session.client).await?, &moving) {
            let message = format!(
                "the drain of broker {id} would start this move again. Cancel all moves, or run: \
                 strom cluster moves cancel --broker {id}"
            );
            return Err(ApiError::new(ErrorKind::Conflict, message));
        }
    }
    let keys: Vec<TopicPartition> = moving.into_keys().collect();
    let refused: BTreeMap<TopicPartition, KafkaError> = match keys.is_empty() {
        true => BTreeMap::new(),
        false => session.client.cancel_reassignments(&keys).await?,
    };
    match refused.into_values().next() {
        Some(error) => Err(error.into()),
        None => Ok(Json(CancelResult {
            cancelled: keys.len(),
        })),
    }
}
