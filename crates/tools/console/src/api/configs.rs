//! Configs of topics and brokers.

use std::collections::BTreeMap;

use axum::extract::Path;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::configs::{Alteration, ConfigChange, ConfigEntry, Resource};

use super::ChangeResult;
use crate::error::{ApiError, Json};
use crate::input::Input;
use crate::sessions::Session;
use crate::user::User;

#[derive(Serialize)]
pub(super) struct Configs {
    configs: Vec<Config>,
}

#[derive(Serialize)]
struct Config {
    key: String,
    value: Option<String>,
    source: &'static str,
    #[serde(rename = "type")]
    kind: &'static str,
    is_default: bool,
    read_only: bool,
    sensitive: bool,
    documentation: Option<String>,
}

impl From<ConfigEntry> for Config {
    fn from(entry: ConfigEntry) -> Self {
        Config {
            key: entry.key,
            value: entry.value,
            source: entry.source,
            kind: entry.kind,
            is_default: entry.is_default,
            read_only: entry.read_only,
            sensitive: entry.sensitive,
            documentation: entry.documentation,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Change {
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    reset: Vec<String>,
    #[serde(default)]
    execute: bool,
}

pub(super) async fn of_topic(user: User, Path(topic): Path<String>) -> Result<Json<Configs>, ApiError> {
    describe(&user.session, &Resource::topic(&topic)).await
}

pub(super) async fn of_broker(user: User, Path(id): Path<i32>) -> Result<Json<Configs>, ApiError> {
    describe(&user.session, &Resource::broker(id)).await
}

async fn describe(session: &Session, resource: &Resource) -> Result<Json<Configs>, ApiError> {
    let entries = session.client.describe_configs(resource).await?;
    Ok(Json(Configs {
        configs: entries.into_iter().map(Config::from).collect(),
    }))
}

pub(super) async fn alter_topic(
    user: User,
    Path(topic): Path<String>,
    Input(change): Input<Change>,
) -> Result<Json<ChangeResult>, ApiError> {
    alter(&user, &Resource::topic(&topic), change).await
}

pub(super) async fn alter_broker(
    user: User,
    Path(id): Path<i32>,
    Input(change): Input<Change>,
) -> Result<Json<ChangeResult>, ApiError> {
    alter(&user, &Resource::broker(id), change).await
}

async fn alter(user: &User, resource: &Resource, change: Change) -> Result<Json<ChangeResult>, ApiError> {
    user.check_change(change.execute)?;
    let set = change
        .set
        .into_iter()
        .map(|(key, value)| (ConfigChange::Set, key, Some(value)));
    let reset = change
        .reset
        .into_iter()
        .map(|key| (ConfigChange::Delete, key, None));
    let alterations: Vec<Alteration> = set.chain(reset).collect();
    if alterations.is_empty() {
        return Err(ApiError::bad_request("nothing to set or reset"));
    }
    let client = &user.session.client;
    client
        .alter_configs(resource, &alterations, !change.execute)
        .await?;
    Ok(Json(ChangeResult {
        executed: change.execute,
    }))
}
