//! `api/brokers`: brokers, their replicas, and cordoning.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_kafka_client::reassign::{cordon, uncordon};

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::history::Traffic;
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::overview::Broker;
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
        .overview(app.clock.wall().0, query.is_true("fresh"))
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
    leader: Option<bool>,
    in_sync: Option<bool>,
    bytes: Option<u64>,
}

pub(super) async fn replicas(
    State(app): State<Arc<App>>,
    user: User,
    Path(id): Path<i32>,
    query: Query,
) -> Result<Json<Page<Replica>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<Replica>(&[
        ("topic", |a, b| {
            a.topic.cmp(&b.topic).then(a.partition.cmp(&b.partition))
        }),
        ("bytes", |a, b| a.bytes.cmp(&b.bytes)),
    ])?;
    let client = &user.session.client;
    let dirs = client.log_dirs(id).await?;
    let topics = dirs
        .iter()
        .flat_map(|dir| &dir.topics)
        .filter(|topic| listing.matches(&topic.name));
    let replicas = topics.flat_map(|topic| {
        topic.partitions.iter().map(|partition| Replica {
            topic: topic.name.to_string(),
            partition: partition.partition_index,
            leader: None,
            in_sync: None,
            bytes: u64::try_from(partition.partition_size).ok(),
        })
    });
    let mut page = listing.page(replicas.collect(), order, app.clock.wall().0);
    // Only fetch the metadata of the topics on this page.
    let mut names: Vec<String> = page.items.iter().map(|replica| replica.topic.clone()).collect();
    names.sort();
    names.dedup();
    let topics = client.existing_topics(&names).await?;
    let topics: BTreeMap<&str, _> = topics.iter().map(|topic| (topic.name.as_str(), topic)).collect();
    for replica in &mut page.items {
        let topic = topics.get(replica.topic.as_str());
        if let Some(partition) = topic.and_then(|topic| topic.partitions.get(&replica.partition)) {
            replica.leader = Some(partition.leader == id);
            replica.in_sync = Some(partition.isr.contains(&id));
        }
    }
    Ok(Json(page))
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
