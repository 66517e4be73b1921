//! `api/connect`, `api/connectors` and `api/connector`: the connectors of Kafka Connect.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use futures::future::join_all;
use serde::Serialize;
use strom_http_clients::connect::{ConnectorDetails, ConnectorSummary, Plugin};

use super::cluster_rights::{may, require};
use super::connector_changes;
use crate::app::App;
use crate::connect::{ConnectService, find};
use crate::error::{ApiError, ErrorKind, Json};
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::User;

/// Number of failed connectors that the summary lists.
const FAILURES_MAX: usize = 10;

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route("/api/connect", get(summary))
        .route("/api/connect/plugins", get(plugins))
        .route("/api/connectors", get(list).post(connector_changes::create))
        .route("/api/connector", get(describe))
        .route("/api/connector/action", post(connector_changes::act))
        .route("/api/connector/config", post(connector_changes::configure))
        .route("/api/connector/delete", post(connector_changes::delete))
}

#[derive(Serialize)]
struct Summary {
    clusters: Vec<ClusterSummary>,
}

#[derive(Serialize)]
struct ClusterSummary {
    connect: String,
    /// `None` while they are unknown.
    connectors: Option<usize>,
    failed: usize,
    failures: Vec<ConnectorSummary>,
    /// Why the connectors are unknown.
    error: Option<String>,
}

/// The failed connectors, for the first page, or those that use a `topic`. It responds quickly, even if a worker does
/// not. Users who may not describe the cluster see no Kafka Connect clusters.
async fn summary(State(app): State<Arc<App>>, user: User, query: Query) -> Result<Json<Summary>, ApiError> {
    let overview = user.session.overview_soon(app.clock.wall().0, false).await?;
    if !may(&app, &overview, "describe") {
        return Ok(Json(Summary { clusters: Vec::new() }));
    }
    let may_alter = may(&app, &overview, "alter");
    let topic = query.get("topic");
    let is_wanted = |one: &&ConnectorSummary| {
        one.has_failed && topic.is_none_or(|topic| one.topics.iter().any(|used| used == topic))
    };
    let clusters = app.connect.iter().map(|service| async move {
        let found = service.overview_soon().await;
        let (known, error) = match found {
            Some(Ok(known)) => (Some(known), None),
            Some(Err(error)) => (None, Some(error.message)),
            None => (None, None),
        };
        let connectors = known.as_ref().map(|known| known.connectors.as_slice());
        let failed = connectors.unwrap_or_default().iter().filter(is_wanted);
        ClusterSummary {
            connect: service.cluster.name.clone(),
            connectors: connectors.map(<[_]>::len),
            failed: failed.clone().count(),
            failures: failed
                .take(FAILURES_MAX)
                .map(|one| shown(one, may_alter))
                .collect(),
            error,
        }
    });
    Ok(Json(Summary {
        clusters: join_all(clusters).await,
    }))
}

/// Errors can quote settings. Users who may change connectors could also make them reveal their secrets.
fn shown(connector: &ConnectorSummary, may_alter: bool) -> ConnectorSummary {
    match may_alter {
        true => connector.clone(),
        false => connector.to_public(),
    }
}

#[derive(Serialize)]
struct ConnectorList {
    #[serde(flatten)]
    page: Page<ConnectorSummary>,
    clusters: Vec<ListedCluster>,
    may_alter: bool,
}

#[derive(Serialize)]
struct ListedCluster {
    connect: String,
    version: Option<String>,
    /// Whether the workers use another Kafka cluster than this console.
    foreign: bool,
    /// Why its connectors are missing in the list.
    error: Option<String>,
}

async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<ConnectorList>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<ConnectorSummary>(&[
        ("connector", |a, b| a.connector.cmp(&b.connector)),
        ("state", |a, b| {
            (a.has_failed, &a.state).cmp(&(b.has_failed, &b.state))
        }),
        ("type", |a, b| a.kind.cmp(&b.kind)),
    ])?;
    if app.connect.is_empty() {
        find(&app.connect, "")?;
    }
    let now = app.clock.wall().0;
    require(&app, &user, "describe").await?;
    let kafka = user.session.overview(now, false).await?;
    let may_alter = may(&app, &kafka, "alter");
    let fresh = query.is_true("fresh");
    let found = app.connect.iter().map(|service| service.overview(fresh));
    let mut connectors = Vec::new();
    let mut clusters = Vec::new();
    for (service, found) in app.connect.iter().zip(join_all(found).await) {
        let connect = service.cluster.name.clone();
        clusters.push(match found {
            Ok(known) => {
                connectors.extend(known.connectors.iter().map(|one| shown(one, may_alter)));
                ListedCluster {
                    connect,
                    version: Some(known.version.clone()),
                    foreign: is_foreign(&known.kafka_cluster_id, &kafka.health.cluster_id),
                    error: None,
                }
            }
            Err(error) => ListedCluster {
                connect,
                version: None,
                foreign: false,
                error: Some(error.message),
            },
        });
    }
    let failed = query.is_true("failed");
    connectors.retain(|one| (one.has_failed || !failed) && listing.matches(&one.connector));
    Ok(Json(ConnectorList {
        page: listing.page(connectors, order, now),
        clusters,
        may_alter,
    }))
}

fn is_foreign(of_workers: &Option<String>, of_console: &Option<String>) -> bool {
    matches!((of_workers, of_console), (Some(workers), Some(console)) if workers != console)
}

/// The Kafka Connect cluster in the parameter `connect`.
fn service_of<'a>(app: &'a App, query: &Query) -> Result<&'a Arc<ConnectService>, ApiError> {
    find(&app.connect, query.get("connect").unwrap_or_default())
}

#[derive(Serialize)]
struct Description {
    connect: String,
    #[serde(flatten)]
    details: ConnectorDetails,
    foreign: bool,
    may_alter: bool,
}

/// Names of connectors can contain any characters, so the name is a query parameter.
async fn describe(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Description>, ApiError> {
    let service = service_of(&app, &query)?;
    let name = query.get("name");
    let name = name.ok_or_else(|| ApiError::bad_request("name: a connector is required"))?;
    let now = app.clock.wall().0;
    require(&app, &user, "describe").await?;
    let kafka = user.session.overview(now, false).await?;
    let may_alter = may(&app, &kafka, "alter");
    let details = match may_alter {
        true => service.cluster.describe(name).await,
        false => service.cluster.describe_public(name).await,
    };
    let details = details.map_err(|error| service.error(&error))?;
    let known = service.overview_soon().await.and_then(Result::ok);
    let workers_use = known.and_then(|known| known.kafka_cluster_id.clone());
    Ok(Json(Description {
        connect: service.cluster.name.clone(),
        details,
        foreign: is_foreign(&workers_use, &kafka.health.cluster_id),
        may_alter,
    }))
}

#[derive(Serialize)]
struct Plugins {
    plugins: Vec<Plugin>,
}

async fn plugins(State(app): State<Arc<App>>, user: User, query: Query) -> Result<Json<Plugins>, ApiError> {
    let service = service_of(&app, &query)?;
    require(&app, &user, "describe").await?;
    let plugins = service.cluster.plugins().await;
    let plugins = plugins.map_err(|error| service.error(&error))?;
    match plugins.is_empty() {
        true => Err(ApiError::new(
            ErrorKind::Unsupported,
            format!("{} has no connector plugins", service.title()),
        )),
        false => Ok(Json(Plugins { plugins })),
    }
}
