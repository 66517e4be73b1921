//! The mirrors of the cluster, summed up by topic.

use std::collections::BTreeMap;

use serde::Serialize;
use strom_kafka_client::Client;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorTopic};
use strom_operations::mirror_status::TopicStatus;

use crate::error::ApiError;

#[derive(Debug)]
pub(crate) struct Mirrors {
    /// In milliseconds.
    pub(crate) as_of: i64,
    pub(crate) mirrors: Vec<Mirror>,
}

#[derive(Debug)]
pub(crate) struct Mirror {
    pub(crate) name: String,
    pub(crate) forwards_writes: bool,
    pub(crate) is_standby: bool,
    pub(crate) source_cluster_id: Option<String>,
    pub(crate) topics: Vec<MirroredTopic>,
    pub(crate) groups: Vec<MirroredGroup>,
    pub(crate) problems: Vec<Problem>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct MirroredTopic {
    #[serde(flatten)]
    pub(crate) status: TopicStatus,
    /// Why a partition has failed, or what it waits for.
    detail: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct MirroredGroup {
    pub(crate) group: String,
    /// `None` if it is unknown.
    group_type: Option<String>,
    /// Whether it has had members here. Its offsets then no longer follow the source cluster.
    pub(crate) is_here: bool,
    /// Whether it has members both here and in the source cluster.
    pub(crate) is_on_both_sides: bool,
    /// Why its members cannot join here yet.
    pub(crate) waits_for: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Problem {
    /// A topic or group. `None` for the whole mirror.
    subject: Option<String>,
    message: String,
    /// The brokers that report it.
    brokers: Vec<i32>,
}

impl Mirrors {
    /// Other clusters than Strom have no mirrors.
    pub(crate) async fn fetch(client: &Client, now_ms: i64) -> Result<Self, ApiError> {
        let described = client.all_mirrors().await?;
        Ok(Mirrors {
            as_of: now_ms,
            mirrors: described.iter().map(Mirror::of).collect(),
        })
    }
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl Mirror {
    fn of(mirror: &DescribedMirror) -> Self {
        let groups = mirror.mirror_groups.iter().map(|group| MirroredGroup {
            group: group.group_id.to_string(),
            group_type: group.group_type.as_deref().map(str::to_owned),
            is_here: group.is_here,
            is_on_both_sides: group.is_on_both_sides,
            waits_for: unless_empty(&group.waits_for),
        });
        Mirror {
            name: mirror.name.to_string(),
            forwards_writes: mirror.forward_writes,
            is_standby: mirror.is_standby,
            source_cluster_id: mirror.source_cluster_id.as_deref().map(str::to_owned),
            topics: mirror.mirror_topics.iter().map(MirroredTopic::of).collect(),
            groups: groups.collect(),
            problems: problems(mirror),
        }
    }
}

impl MirroredTopic {
    fn of(topic: &MirrorTopic) -> Self {
        let explained = topic.partitions.iter().filter(|one| !one.detail.is_empty());
        // Failures have the highest numbers.
        let worst = explained.max_by_key(|partition| partition.state);
        MirroredTopic {
            status: TopicStatus::of(topic),
            detail: worst.map(|partition| partition.detail.to_string()),
        }
    }
}

/// Each problem once, also if all brokers report it. Those of the whole mirror come first.
fn problems(mirror: &DescribedMirror) -> Vec<Problem> {
    let mut reporters: BTreeMap<(&str, &str), Vec<i32>> = BTreeMap::new();
    for problem in &mirror.problems {
        let key = (&*problem.subject, &*problem.message);
        reporters.entry(key).or_default().push(problem.broker_id);
    }
    let problems = reporters
        .into_iter()
        .map(|((subject, message), brokers)| Problem {
            subject: unless_empty(subject),
            message: message.to_owned(),
            brokers,
        });
    problems.collect()
}
