//! `api/topics/…/partitions`: replicas, offsets and sizes of partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::extract::{Path, State};
use futures::future::join_all;
use serde::Serialize;
use strom_kafka_client::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use strom_kafka_client::{Client, TopicPartition, TopicView};
use strom_kafka_codec::messages::describe_log_dirs_request::DescribableLogDirTopic;
use strom_types::Offset;

use crate::app::App;
use crate::error::{ApiError, Json};
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::user::User;

#[derive(Debug, Serialize)]
pub(super) struct Partition {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    offline: Vec<i32>,
    start: Option<Offset>,
    end: Option<Offset>,
    last_stable: Option<Offset>,
    bytes: Option<u64>,
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    Path(name): Path<String>,
    query: Query,
) -> Result<Json<Page<Partition>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<Partition>(&[
        ("partition", |a, b| a.partition.cmp(&b.partition)),
        ("bytes", |a, b| a.bytes.cmp(&b.bytes)),
    ])?;
    let client = &user.session.client;
    let topic = client.topic(&name).await?;
    let sizes = sizes(client, std::slice::from_ref(&topic)).await;
    let partitions = topic.partitions.iter().map(|(&partition, view)| Partition {
        partition,
        leader: (view.leader >= 0).then_some(view.leader),
        replicas: view.replicas.clone(),
        in_sync: view.isr.clone(),
        offline: view.offline.clone(),
        start: None,
        end: None,
        last_stable: None,
        bytes: largest(&sizes, &TopicPartition::new(&name, partition)),
    });
    let mut page = listing.page(partitions.collect(), order, app.clock.wall().0);
    let shown: BTreeSet<i32> = page.items.iter().map(|partition| partition.partition).collect();
    let led: Vec<TopicPartition> = topic
        .led_keys()
        .filter(|key| shown.contains(&key.partition))
        .collect();
    // If a request fails, the partitions are shown without offsets.
    let (starts, ends) = tokio::join!(
        offsets(client, &led, EARLIEST, false),
        offsets(client, &led, LATEST, false)
    );
    // These come after the end offsets, because new records would otherwise look like an open transaction.
    let answered: Vec<TopicPartition> = ends.keys().cloned().collect();
    let stable = offsets(client, &answered, LATEST, true).await;
    for partition in &mut page.items {
        let key = TopicPartition::new(&name, partition.partition);
        partition.start = starts.get(&key).copied();
        partition.end = ends.get(&key).copied();
        partition.last_stable = stable.get(&key).copied().min(partition.end);
    }
    Ok(Json(page))
}

async fn offsets(client: &Client, of: &[TopicPartition], timestamp: i64, read_committed: bool) -> Offsets {
    let specs: OffsetSpecs = of.iter().map(|key| (key.clone(), timestamp)).collect();
    client
        .list_offsets(&specs, read_committed)
        .await
        .unwrap_or_default()
}

/// Size of each replica, by partition and broker. Replicas on unreachable brokers are missing.
pub(super) type Sizes = BTreeMap<TopicPartition, BTreeMap<i32, u64>>;

pub(super) async fn sizes(client: &Client, topics: &[TopicView]) -> Sizes {
    let mut wanted: BTreeMap<i32, Vec<DescribableLogDirTopic>> = BTreeMap::new();
    for topic in topics {
        let mut by_broker: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for (partition, view) in &topic.partitions {
            for id in view.replicas.iter().filter(|id| !view.offline.contains(id)) {
                by_broker.entry(*id).or_default().push(*partition);
            }
        }
        for (id, partitions) in by_broker {
            wanted.entry(id).or_default().push(DescribableLogDirTopic {
                topic: topic.name.clone().into(),
                partitions,
            });
        }
    }
    let requests = wanted
        .into_iter()
        .map(|(id, topics)| async move { (id, client.log_dirs_with(id, Some(topics)).await) });
    let mut sizes = Sizes::new();
    for (id, dirs) in join_all(requests).await {
        for topic in dirs.iter().flatten().flat_map(|dir| &dir.topics) {
            for partition in &topic.partitions {
                let key = TopicPartition::new(&topic.name, partition.partition_index);
                let bytes = u64::try_from(partition.partition_size).unwrap_or(0);
                sizes.entry(key).or_default().insert(id, bytes);
            }
        }
    }
    sizes
}

/// Size of the largest replica. Smaller ones may still be catching up.
pub(super) fn largest(sizes: &Sizes, key: &TopicPartition) -> Option<u64> {
    sizes.get(key)?.values().max().copied()
}
