//! `api/brokers`: brokers, their replicas, and cordoning.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::cluster::describe_cluster;
use strom_operations::brokers::{active_brokers, describe_log_dirs, partition_sizes};
use strom_operations::reassign::{cordon, uncordon};

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::history::Traffic;
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::overview::{Broker, LOG_DIRS_TIMEOUT};
use crate::query::Query;
use crate::user::{Editor, User};

#[derive(Serialize)]
pub(super) struct ListedBroker {
    #[serde(flatten)]
    broker: Broker,
    #[serde(flatten)]
    traffic: Traffic,
    trend: Vec<f32>,
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<ListedBroker>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<(&Broker, Traffic)>(&[
        ("id", |(a, _), (b, _)| a.id.cmp(&b.id)),
        ("bytes", |(a, _), (b, _)| a.bytes.cmp(&b.bytes)),
        ("leaders", |(a, _), (b, _)| a.leaders.cmp(&b.leaders)),
        ("replicas", |(a, _), (b, _)| a.replicas.cmp(&b.replicas)),
        ("records_per_second", |(_, a), (_, b)| a.by_records(b)),
    ])?;
    let found = user
        .session
        .overview_soon(app.clock.wall().0, query.is_true("fresh"))
        .await?;
    let history = app.history();
    let brokers = found.brokers.iter();
    let brokers = brokers.filter(|broker| listing.matches(&broker.search_text()));
    let brokers = brokers
        .map(|broker| (broker, history.broker(broker.id)))
        .collect();
    let page = listing.page(brokers, order, found.as_of);
    Ok(Json(page.map(|(broker, traffic)| ListedBroker {
        broker: broker.clone(),
        traffic,
        trend: history.broker_trend(broker.id),
    })))
}

#[derive(Debug, Serialize)]
pub(super) struct Replica {
    topic: String,
    partition: i32,
    leader: bool,
    in_sync: bool,
    bytes: Option<u64>,
}

pub(super) async fn replicas(
    State(app): State<Arc<App>>,
    user: User,
    Path(id): Path<i32>,
    query: Query,
) -> Result<Json<Page<Replica>>, ApiError> {
    let listing = Listing::of(&query)?.with_wildcards();
    let order = listing.order::<Replica>(&[
        ("topic", |a, b| {
            a.topic.cmp(&b.topic).then(a.partition.cmp(&b.partition))
        }),
        ("bytes", |a, b| a.bytes.cmp(&b.bytes)),
    ])?;
    let client = &user.session.client;
    let topics = client.all_topics().await?;
    // A broker that is down cannot report sizes, but the metadata still lists its replicas.
    let mut active = active_brokers(&describe_cluster(client).await?);
    active.retain(|broker| *broker == id);
    let log_dirs = describe_log_dirs(client, &active, LOG_DIRS_TIMEOUT).await;
    let sizes = partition_sizes(&log_dirs);
    let mut replicas = Vec::new();
    for topic in topics.iter().filter(|topic| listing.matches(&topic.name)) {
        let partitions = topic.partitions.iter();
        let here = partitions.filter(|(_, view)| view.replicas.contains(&id));
        replicas.extend(here.map(|(&partition, view)| Replica {
            topic: topic.name.clone(),
            partition,
            leader: view.leader == id,
            in_sync: view.isr.contains(&id),
            bytes: sizes.get(&(topic.name.as_str(), partition)).copied(),
        }));
    }
    Ok(Json(listing.page(replicas, order, app.clock.wall().0)))
}

#[derive(Deserialize)]
pub(super) struct Cordon {
    cordoned: bool,
}

pub(super) async fn set_cordoned(
    Editor(session): Editor,
    Path(id): Path<i32>,
    Input(wanted): Input<Cordon>,
) -> Result<StatusCode, ApiError> {
    match wanted.cordoned {
        true => cordon(&session.client, id).await?,
        false => uncordon(&session.client, id).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}
