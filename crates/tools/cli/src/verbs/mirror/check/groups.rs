//! Finds groups that still use the source cluster, or whose offsets have not arrived here.

use std::collections::BTreeSet;

use futures::future::join_all;
use strom_types::ErrorCode;

use super::obstacles::{CheckScope, ObstacleKind, Obstacles};
use crate::kafka::admin::groups::{ListedGroup, describe_group, list_groups};
use crate::kafka::admin::share_groups::stored_offsets;
use crate::kafka::consume::offsets::Offsets;
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::verbs::mirror::source::CONCURRENT_MAX;

/// Returns the groups that have never had members in either cluster. Nothing shows where their consumers run.
pub(super) async fn check(
    scope: &CheckScope<'_>,
    obstacles: &mut Obstacles,
) -> Result<Vec<String>, KafkaError> {
    let groups = list_groups(&scope.source.client).await?;
    for chunk in groups.chunks(CONCURRENT_MAX) {
        let checks: Vec<_> = chunk.iter().map(|group| check_group(scope, group)).collect();
        for (group, outcome) in chunk.iter().zip(join_all(checks).await) {
            if let Some((kind, name)) = obstacles
                .checked(&format!("group {}", group.group), outcome)
                .flatten()
            {
                obstacles.add(kind, name);
            }
        }
    }
    let joined = list_groups(scope.here)
        .await?
        .into_iter()
        .filter(|group| !group.is_simple());
    let joined = BTreeSet::from_iter(joined.map(|group| group.group));
    let simple = groups
        .into_iter()
        .filter(|group| group.is_simple() && !joined.contains(&group.group));
    Ok(simple.map(|group| group.group).collect())
}

async fn check_group(
    scope: &CheckScope<'_>,
    group: &ListedGroup,
) -> Result<Option<(ObstacleKind, String)>, KafkaError> {
    let (source, name) = (&scope.source.client, &group.group);
    let mut of_source = offsets(source, group).await?;
    let mut read: Vec<TopicPartition> = of_source.keys().cloned().collect();
    let members = match describe_group(source, name).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
        view => view?.members,
    };
    let has_members = !members.is_empty();
    read.extend(members.into_iter().flat_map(|member| member.assignment));
    // Groups such as those of Kafka Connect do not show which topics they use.
    let may_read_selected = read.is_empty() || read.iter().any(|key| scope.selects(&key.topic));
    if has_members && (scope.is_complete || may_read_selected) {
        return Ok(Some((ObstacleKind::ActiveGroups, name.clone())));
    }
    of_source.retain(|key, _| scope.selects(&key.topic));
    if of_source.is_empty() {
        return Ok(None);
    }
    let of_here = offsets(scope.here, group).await?;
    if of_here.is_empty() {
        return Ok(Some((ObstacleKind::GroupsNotCopied, name.clone())));
    }
    // A group that has moved is ahead of the source.
    let behind = of_source
        .into_iter()
        .find_map(|(key, source)| match of_here.get(&key) {
            Some(&here) if here >= source => None,
            Some(here) => Some(format!("{name} ({key} is at {here} instead of {source})")),
            None => Some(format!("{name} ({key} has no offset)")),
        });
    Ok(behind.map(|text| (ObstacleKind::OffsetsBehind, text)))
}

/// Committed offsets, or the start offsets of a share group.
async fn offsets(client: &Client, group: &ListedGroup) -> Result<Offsets, KafkaError> {
    match stored_offsets(client, &group.group, &group.kind.to_ascii_lowercase()).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Offsets::new()),
        other => other,
    }
}
