//! `api/groups` and `api/group`: consumer groups, share groups and Streams groups, their lag and offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use strom_kafka_client::admin::groups::streams::{MemberTasks, SubtopologyView};
use strom_kafka_client::admin::groups::{GroupView, SHARE, delete_group, describe_group};
use strom_kafka_client::admin::share_groups::{store_offsets, stored_offsets};
use strom_kafka_client::consume::offsets::Offsets;
use strom_kafka_client::{Client, TopicPartition};
use strom_operations::groups::lag::{
    PartitionLag, UncommittedRecords, dead_letter_failures, partition_lags, sum_of_lags,
};
use strom_operations::groups::reset::{
    ResetTo, leave_out_internal_topics, partitions_of_topics, reset_destinations,
};
use strom_operations::groups::waiting_letters::waiting_letter_warnings;
use strom_types::{ErrorCode, Offset};

use crate::app::App;
use crate::error::{ApiError, ErrorKind, Json};
use crate::groups::Group;
use crate::history::Progress;
use crate::input::Input;
use crate::listing::{Listing, Page};
use crate::query::Query;
use crate::rights::rights;
use crate::user::{Editor, User};

const MEMBERS_MAX: usize = 1000;

#[derive(Serialize)]
pub(super) struct ListedGroup {
    #[serde(flatten)]
    group: Group,
    #[serde(flatten)]
    progress: Progress,
    /// The lag in the last hour.
    trend: Vec<f32>,
}

pub(super) async fn list(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<ListedGroup>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<(&Group, Progress)>(&[
        ("group", |(a, _), (b, _)| a.group.cmp(&b.group)),
        ("lag", |(a, _), (b, _)| a.lag.cmp(&b.lag)),
        ("state", |(a, _), (b, _)| a.state.cmp(&b.state)),
    ])?;
    let groups = user.session.groups(app.clock.wall().0, query.is_true("fresh"));
    let (found, examination) = tokio::try_join!(groups, user.session.examination(false))?;
    let (state, behind) = (query.get("state"), query.is_true("behind"));
    let is_wanted = |group: &&Group| {
        state.is_none_or(|state| group.state.eq_ignore_ascii_case(state)) && listing.matches(&group.group)
    };
    let history = app.history();
    let wanted = found.groups.iter().filter(is_wanted);
    let wanted = wanted.map(|group| {
        (
            group,
            history
                .group(&group.group)
                .with_pace(examination.paces.get(&group.group)),
        )
    });
    let wanted = wanted.filter(|(_, progress)| progress.falls_behind || !behind);
    let page = listing.page(wanted.collect(), order, found.as_of);
    Ok(Json(page.map(|(group, progress)| ListedGroup {
        group: group.clone(),
        progress,
        trend: history.lag_trend(&group.group),
    })))
}

#[derive(Serialize)]
pub(super) struct TopicGroups {
    groups: Vec<TopicGroup>,
}

#[derive(Serialize)]
struct TopicGroup {
    group: String,
    state: String,
    lag: i64,
}

pub(super) async fn of_topic(
    State(app): State<Arc<App>>,
    user: User,
    Path(topic): Path<String>,
    query: Query,
) -> Result<Json<TopicGroups>, ApiError> {
    let found = user
        .session
        .groups(app.clock.wall().0, query.is_true("fresh"))
        .await?;
    let readers = found.groups.iter().filter_map(|group| {
        Some(TopicGroup {
            group: group.group.clone(),
            state: group.state.clone(),
            lag: *group.lag_by_topic.get(topic.as_str())?,
        })
    });
    Ok(Json(TopicGroups {
        groups: readers.collect(),
    }))
}

/// The id is a query parameter, because it may contain any characters, and browsers would normalize some of them in a
/// path.
fn id_of(query: &Query) -> Result<&str, ApiError> {
    query
        .text("id")
        .ok_or_else(|| ApiError::bad_request("id: a group id is required"))
}

#[derive(Serialize)]
pub(super) struct GroupDetails {
    group: String,
    state: String,
    #[serde(rename = "type")]
    kind: &'static str,
    assignor: String,
    /// `None` if no broker coordinates the group at the moment.
    coordinator: Option<i32>,
    lag: i64,
    uncommitted: UncommittedRecords,
    /// Only of a share group.
    dead_letter_failures: Vec<String>,
    members: Vec<Member>,
    members_total: usize,
    topics: Vec<TopicLag>,
    /// Only of a Streams group.
    topology: Vec<SubtopologyView>,
    rights: Option<Vec<String>>,
    #[serde(flatten)]
    progress: Progress,
    /// The lag in the last hour.
    trend: Vec<f32>,
}

#[derive(Serialize)]
struct Member {
    member_id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    partitions: usize,
    /// Only in a Streams group.
    tasks: Option<MemberTasks>,
}

#[derive(Serialize)]
struct TopicLag {
    topic: String,
    partitions: usize,
    lag: i64,
}

pub(super) async fn describe(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<GroupDetails>, ApiError> {
    let client = &user.session.client;
    let group = describe_group(client, id_of(&query)?).await?;
    let partitions = partition_lags(client, &group).await?;
    let coordinator = client.coordinator(&group.group).await.ok();
    let mut details = GroupDetails::of(group, coordinator, &partitions);
    let examination = user.session.examination(false).await?;
    let history = app.history();
    details.progress = history
        .group(&details.group)
        .with_pace(examination.paces.get(&details.group));
    details.trend = history.lag_trend(&details.group);
    Ok(Json(details))
}

impl GroupDetails {
    fn of(group: GroupView, coordinator: Option<i32>, partitions: &[PartitionLag]) -> Self {
        let mut topics: BTreeMap<&str, (usize, i64)> = BTreeMap::new();
        for partition in partitions {
            let (count, lag) = topics.entry(&partition.topic).or_default();
            *count += 1;
            *lag = lag.saturating_add(partition.lag.unwrap_or(0));
        }
        let topics = topics.into_iter().map(|(topic, (partitions, lag))| TopicLag {
            topic: topic.to_owned(),
            partitions,
            lag,
        });
        let members_total = group.members.len();
        let members = group.members.into_iter().take(MEMBERS_MAX).map(|member| Member {
            partitions: member.assignment.len(),
            member_id: member.id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            host: member.host,
            tasks: member.tasks,
        });
        GroupDetails {
            group: group.group,
            state: group.state,
            kind: group.kind,
            assignor: group.assignor,
            coordinator,
            lag: sum_of_lags(partitions),
            uncommitted: UncommittedRecords::among(partitions),
            dead_letter_failures: dead_letter_failures(partitions).into_iter().collect(),
            members: members.collect(),
            members_total,
            topics: topics.collect(),
            topology: group.topology,
            rights: rights(group.authorized_operations),
            progress: Progress::default(),
            trend: Vec::new(),
        }
    }
}

pub(super) async fn partitions(
    State(app): State<Arc<App>>,
    user: User,
    query: Query,
) -> Result<Json<Page<PartitionLag>>, ApiError> {
    let listing = Listing::of(&query)?;
    let order = listing.order::<PartitionLag>(&[
        ("topic", |a, b| {
            a.topic.cmp(&b.topic).then(a.partition.cmp(&b.partition))
        }),
        ("lag", |a, b| a.lag.cmp(&b.lag)),
    ])?;
    let client = &user.session.client;
    let group = describe_group(client, id_of(&query)?).await?;
    let mut partitions = partition_lags(client, &group).await?;
    partitions.retain(|partition| listing.matches(&partition.topic));
    Ok(Json(listing.page(partitions, order, app.clock.wall().0)))
}

#[derive(Deserialize)]
pub(super) struct ResetRequest {
    group: String,
    /// `None` selects all topics that the group has committed offsets for.
    topics: Option<Vec<TopicSelection>>,
    to: ResetTarget,
    #[serde(default)]
    execute: bool,
}

#[derive(Deserialize)]
struct TopicSelection {
    topic: String,
    partitions: Option<Vec<i32>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum ResetTarget {
    Earliest,
    Latest,
    Offset(Offset),
    Time(i64),
    Shift(i64),
}

impl From<ResetTarget> for ResetTo {
    fn from(to: ResetTarget) -> Self {
        match to {
            ResetTarget::Earliest => ResetTo::Earliest,
            ResetTarget::Latest => ResetTo::Latest,
            ResetTarget::Offset(offset) => ResetTo::Offset(offset),
            ResetTarget::Time(ms) => ResetTo::Time(ms),
            ResetTarget::Shift(by) => ResetTo::Shift(by),
        }
    }
}

#[derive(Serialize)]
pub(super) struct ResetPlan {
    executed: bool,
    partitions: Vec<ResetPartition>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct ResetPartition {
    topic: String,
    partition: i32,
    before: Option<Offset>,
    after: Offset,
    lag: i64,
}

pub(super) async fn reset(
    user: User,
    Input(reset): Input<ResetRequest>,
) -> Result<Json<ResetPlan>, ApiError> {
    user.check_change(reset.execute)?;
    let client = &user.session.client;
    let view = idle_group(client, &reset.group).await?;
    let kind = view.as_ref().map_or("classic", |view| view.kind);
    let mut before = stored_offsets(client, &reset.group, kind).await?;
    let to = ResetTo::from(reset.to);
    let keys = match reset.topics {
        None => {
            if let Some(view) = &view {
                leave_out_internal_topics(view, &mut before);
            }
            // Include partitions without a committed offset. Otherwise, the consumers' auto.offset.reset would apply to
            // them.
            let mut keys = partitions_of_topics(client, &before).await?;
            keys.retain(|key| !to.is_relative() || before.contains_key(key));
            keys
        }
        Some(selected) => select(client, selected).await?,
    };
    let destinations = reset_destinations(client, &keys, &before, to).await?;
    let warnings = match kind {
        SHARE => waiting_letter_warnings(client, &reset.group, |key| destinations.contains_key(key)).await,
        _ => Vec::new(),
    };
    if reset.execute {
        let offsets: Offsets = destinations
            .iter()
            .map(|(key, to)| (key.clone(), to.offset))
            .collect();
        store_offsets(client, &reset.group, kind, &offsets).await?;
        tracing::info!(group = ?reset.group, user = ?user.session.user, "offsets of a group were reset in the console");
    }
    let partitions = destinations.iter().map(|(key, to)| ResetPartition {
        topic: key.topic.to_string(),
        partition: key.partition,
        before: before.get(key).copied(),
        after: to.offset,
        lag: to.end.saturating_sub(to.offset),
    });
    Ok(Json(ResetPlan {
        executed: reset.execute,
        partitions: partitions.collect(),
        warnings,
    }))
}

/// Offsets can be set for a group that does not exist yet (`None`), but not for one with members.
async fn idle_group(client: &Client, group: &str) -> Result<Option<GroupView>, ApiError> {
    match describe_group(client, group).await {
        Ok(view) if view.is_idle() => Ok(Some(view)),
        Ok(view) => {
            let members = view.members.len();
            let message = format!("the group has active members ({members}); stop its consumers first");
            Err(ApiError::new(ErrorKind::Conflict, message))
        }
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn select(client: &Client, selected: Vec<TopicSelection>) -> Result<Vec<TopicPartition>, ApiError> {
    let mut keys = Vec::new();
    for TopicSelection { topic, partitions } in selected {
        let view = client.topic(&topic).await?;
        let wanted = |key: &TopicPartition| {
            partitions
                .as_ref()
                .is_none_or(|list| list.contains(&key.partition))
        };
        keys.extend(view.keys().filter(wanted));
    }
    match keys.is_empty() {
        true => Err(ApiError::bad_request("topics: none of these partitions exist")),
        false => Ok(keys),
    }
}

#[derive(Deserialize)]
pub(super) struct DeleteRequest {
    group: String,
}

pub(super) async fn delete(
    Editor(session): Editor,
    Input(deletion): Input<DeleteRequest>,
) -> Result<StatusCode, ApiError> {
    delete_group(&session.client, &deletion.group).await?;
    Ok(StatusCode::NO_CONTENT)
}
