//! `api/trash`: the deleted records that can be restored, and how long a topic's records would stay.

use std::collections::BTreeMap;

use axum::extract::Path;
use serde::Serialize;
use strom_kafka_client::admin::trash::{TrashItem, TrashRetention, describe_trash, trash_retentions};

use crate::error::{ApiError, Json};
use crate::user::User;

#[derive(Serialize)]
pub(super) struct RestorableEntries {
    entries: Vec<RestorableEntry>,
    problems: Vec<String>,
    full_dirs: Vec<String>,
}

#[derive(Serialize)]
struct RestorableEntry {
    restore_configs: BTreeMap<String, String>,
    #[serde(flatten)]
    item: TrashItem,
}

#[derive(Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum TopicTrashState {
    Enabled { retention_ms: u64 },
    LacksRoom,
    Disabled,
    BelowLevel,
    Unsupported,
}

pub(super) async fn list(user: User) -> Result<Json<RestorableEntries>, ApiError> {
    entries(&user, None).await
}

pub(super) async fn of_topic(
    user: User,
    Path(name): Path<String>,
) -> Result<Json<RestorableEntries>, ApiError> {
    entries(&user, Some(name.as_str())).await
}

async fn entries(user: &User, topic: Option<&str>) -> Result<Json<RestorableEntries>, ApiError> {
    let listing = describe_trash(&user.session.trash_client, topic).await?;
    let entries = listing.entries.into_iter().map(|item| {
        let configs = item
            .restore_configs()
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        RestorableEntry {
            restore_configs: BTreeMap::from(configs),
            item,
        }
    });
    Ok(Json(RestorableEntries {
        entries: entries.collect(),
        problems: listing.problems,
        full_dirs: listing.full_dirs,
    }))
}

pub(super) async fn retention(
    user: User,
    Path(name): Path<String>,
) -> Result<Json<TopicTrashState>, ApiError> {
    let retentions = trash_retentions(&user.session.trash_client, &[name]).await?;
    Ok(Json(match retentions.first().map(|(_, retention)| *retention) {
        Some(TrashRetention::Millis(retention_ms)) => TopicTrashState::Enabled { retention_ms },
        Some(TrashRetention::LacksRoom) => TopicTrashState::LacksRoom,
        Some(TrashRetention::Disabled) => TopicTrashState::Disabled,
        Some(TrashRetention::BelowLevel) => TopicTrashState::BelowLevel,
        None => TopicTrashState::Unsupported,
    }))
}
