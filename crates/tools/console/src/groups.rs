//! All consumer groups with their lag.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use strom_kafka_client::Client;
use strom_kafka_client::admin::cluster::describe_cluster;
use strom_kafka_client::consume::offsets::Offsets;
use strom_operations::brokers::active_brokers;
use strom_operations::groups::offsets::{GroupOffsets, ends_of_groups, groups_with_offsets};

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
    /// They have had records, and are not part of the lag.
    uncommitted_partitions: usize,
    topics: usize,
    coordinator: i32,
    #[serde(skip)]
    pub(crate) lag_by_topic: BTreeMap<Arc<str>, i64>,
}

impl Groups {
    pub(crate) async fn fetch(client: &Client, now_ms: i64) -> Result<Self, ApiError> {
        let cluster = describe_cluster(client).await?;
        let groups = groups_with_offsets(client, &active_brokers(&cluster)).await?;
        let ends = ends_of_groups(client, &groups).await.unwrap_or_default();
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
        let uncommitted_partitions = offsets.uncommitted_partitions(ends);
        let lag_by_topic = offsets.lag_by_topic(ends);
        let lag = lag_by_topic.as_ref().map(GroupOffsets::total_lag);
        let lag_by_topic = lag_by_topic.unwrap_or_default();
        let listed = offsets.group;
        Group {
            group: listed.group,
            state: listed.state,
            kind: listed.kind,
            lag,
            uncommitted_partitions,
            topics: lag_by_topic.len(),
            coordinator: listed.coordinator,
            lag_by_topic,
        }
    }
}
