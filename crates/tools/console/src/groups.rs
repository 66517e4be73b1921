//! All consumer groups with their lag.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use strom_kafka_client::Client;
use strom_kafka_client::cluster::{GroupOffsets, active_brokers, describe_cluster, groups_with_offsets};
use strom_kafka_client::group_lag::end_offsets;
use strom_kafka_client::offsets::Offsets;

use crate::error::ApiError;

#[derive(Debug)]
pub(crate) struct Groups {
    pub(crate) as_of: i64,
    /// Sorted by id.
    pub(crate) groups: Vec<Group>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Group {
    pub(crate) group: String,
    pub(crate) state: String,
    #[serde(rename = "type")]
    kind: String,
    /// `None` if its committed offsets are unknown.
    pub(crate) lag: Option<i64>,
    topics: usize,
    coordinator: i32,
    #[serde(skip)]
    pub(crate) lag_by_topic: BTreeMap<Arc<str>, i64>,
}

impl Groups {
    pub(crate) async fn fetch(client: &Client, now_ms: i64) -> Result<Self, ApiError> {
        let cluster = describe_cluster(client).await?;
        let groups = groups_with_offsets(client, &active_brokers(&cluster)).await?;
        let committed = groups.values().filter_map(|group| group.committed.as_ref());
        let ends = end_offsets(client, committed.flat_map(Offsets::keys)).await;
        let ends = ends.unwrap_or_default();
        Ok(Groups {
            as_of: now_ms,
            groups: groups
                .into_values()
                .map(|group| Group::of(group, &ends))
                .collect(),
        })
    }
}

impl Group {
    fn of(offsets: GroupOffsets, ends: &Offsets) -> Self {
        let lags = offsets.lag_by_topic(ends);
        let lag = lags
            .as_ref()
            .map(|lags| lags.values().fold(0, |sum, lag| lag.saturating_add(sum)));
        let (listed, lag_by_topic) = (offsets.group, lags.unwrap_or_default());
        Group {
            group: listed.group,
            state: listed.state,
            kind: listed.kind,
            lag,
            topics: lag_by_topic.len(),
            coordinator: listed.coordinator,
            lag_by_topic,
        }
    }
}
