//! Creates, configures, restarts and deletes connectors. Without `execute`, the plugin only checks the settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_http_clients::connect::{Action, HIDDEN, Validation};

use super::cluster_rights::require;
use crate::app::App;
use crate::connect::{ConnectService, find};
use crate::error::{ApiError, Json};
use crate::input::Input;
use crate::user::User;

type Settings = BTreeMap<String, String>;

/// The Kafka Connect cluster, if the user may change connectors. Dry runs need the same rights, because plugins connect
/// to other systems to check the settings.
async fn changeable<'a>(app: &'a App, user: &User, connect: &str) -> Result<&'a ConnectService, ApiError> {
    user.check_change(true)?;
    let service = find(&app.connect, connect)?;
    require(app, user, "alter").await?;
    Ok(service)
}

#[derive(Serialize)]
pub(super) struct ConfigResult {
    executed: bool,
    #[serde(flatten)]
    validation: Option<Validation>,
}

#[derive(Deserialize)]
pub(super) struct NewConnector {
    connect: String,
    #[serde(default)]
    name: String,
    config: Settings,
    #[serde(default)]
    execute: bool,
}

pub(super) async fn create(
    State(app): State<Arc<App>>,
    user: User,
    Input(new): Input<NewConnector>,
) -> Result<Json<ConfigResult>, ApiError> {
    let service = changeable(&app, &user, &new.connect).await?;
    let mut config = new.config;
    config.insert("name".to_owned(), new.name.clone());
    if !new.execute {
        return validate(service, &config).await;
    }
    let created = service.cluster.create(&new.name, &config).await;
    created.map_err(|error| service.error(&error))?;
    tracing::info!(connector = ?new.name, user = ?user.session.user, "a connector was created in the console");
    // The next page must not show the old list.
    service.overview(true).await.ok();
    Ok(Json(ConfigResult {
        executed: true,
        validation: None,
    }))
}

async fn validate(service: &ConnectService, config: &Settings) -> Result<Json<ConfigResult>, ApiError> {
    let validation = service.cluster.validate(config).await;
    Ok(Json(ConfigResult {
        executed: false,
        validation: Some(validation.map_err(|error| service.error(&error))?),
    }))
}

#[derive(Deserialize)]
pub(super) struct ConfigChange {
    connect: String,
    connector: String,
    /// Other settings keep their value, so that browsers do not need to know the secrets.
    #[serde(default)]
    set: Settings,
    #[serde(default)]
    remove: BTreeSet<String>,
    #[serde(default)]
    execute: bool,
}

pub(super) async fn configure(
    State(app): State<Arc<App>>,
    user: User,
    Input(change): Input<ConfigChange>,
) -> Result<Json<ConfigResult>, ApiError> {
    let service = changeable(&app, &user, &change.connect).await?;
    let name = &change.connector;
    if let Some((key, _)) = change.set.iter().find(|(_, value)| value.contains(HIDDEN)) {
        let message = format!("{key} contains {HIDDEN} instead of the password: enter the whole value");
        return Err(ApiError::bad_request(message));
    }
    let mut config = service
        .cluster
        .config(name)
        .await
        .map_err(|error| service.error(&error))?;
    config.retain(|key, _| !change.remove.contains(key));
    config.extend(change.set);
    if !change.execute {
        return validate(service, &config).await;
    }
    let changed = service.cluster.set_config(name, &config).await;
    changed.map_err(|error| service.error(&error))?;
    tracing::info!(connector = ?name, user = ?user.session.user, "a connector was configured in the console");
    Ok(Json(ConfigResult {
        executed: true,
        validation: None,
    }))
}

#[derive(Deserialize)]
pub(super) struct ActionRequest {
    connect: String,
    connector: String,
    action: Action,
}

pub(super) async fn act(
    State(app): State<Arc<App>>,
    user: User,
    Input(request): Input<ActionRequest>,
) -> Result<StatusCode, ApiError> {
    let service = changeable(&app, &user, &request.connect).await?;
    let done = service.cluster.act(&request.connector, request.action).await;
    done.map_err(|error| service.error(&error))?;
    tracing::info!(
        connector = ?request.connector, action = ?request.action, user = ?user.session.user,
        "the state of a connector was changed in the console"
    );
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
pub(super) struct Deletion {
    connect: String,
    connector: String,
}

pub(super) async fn delete(
    State(app): State<Arc<App>>,
    user: User,
    Input(deletion): Input<Deletion>,
) -> Result<StatusCode, ApiError> {
    let service = changeable(&app, &user, &deletion.connect).await?;
    let deleted = service.cluster.delete(&deletion.connector).await;
    deleted.map_err(|error| service.error(&error))?;
    tracing::info!(connector = ?deletion.connector, user = ?user.session.user, "a connector was deleted in the console");
    service.overview(true).await.ok();
    Ok(StatusCode::NO_CONTENT)
}
