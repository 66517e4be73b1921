//! The groups of a plan: what moves for each type, and what this cluster would refuse.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use serde::Serialize;
use strom_config::{BrokerLayers, ConfigMap, Effective, validate_group};
use strom_kafka_codec::ApiKey;
use strom_operations::partition_names::named;
use strom_security::acl::ResourceType;
use strom_types::{ErrorCode, quantity};

use super::advice::Advice;
use crate::kafka::admin::configs::{Resource, ResourceKind};
use crate::kafka::admin::groups::{ListedGroup, SHARE, list_groups};
use crate::kafka::{Client, KafkaError};
use crate::verbs::features;
use crate::verbs::mirror::source::{CONCURRENT_MAX, SourceCluster};

/// The types that have group configs, and the features that they need here.
const NEWER_TYPES: [(&str, &str); 3] = [
    ("consumer", "group.version"),
    (SHARE, "share.version"),
    ("streams", "streams.version"),
];

#[derive(Serialize)]
pub(super) struct PlannedGroups {
    /// `classic`, `consumer`, `share`, `streams`, `connect` or another protocol type.
    #[serde(rename = "type")]
    kind: String,
    groups: Vec<String>,
    /// What the mirror copies for these groups.
    moves_with: &'static str,
}

impl PlannedGroups {
    pub(super) fn summary(&self) -> String {
        let count = quantity(self.groups.len(), &format!("{} group", self.kind));
        format!("{count}, with {}: {}", self.moves_with, named(&self.groups))
    }
}

/// `layers` has the configs of a broker here.
pub(super) async fn plan(
    source: &SourceCluster,
    here: &Client,
    groups: &[ListedGroup],
    layers: BrokerLayers<'_>,
    advice: &mut Advice,
) -> Result<Vec<PlannedGroups>, KafkaError> {
    if source.hides(ResourceType::Group).await? {
        let text =
            "let the mirror's user describe all groups and ACLs of the source; hidden groups cannot move";
        advice.tasks.push(text.to_owned());
    }
    let mut by_type: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for group in groups {
        by_type
            .entry(group.group_type())
            .or_default()
            .push(group.group.clone());
    }
    let features = features::describe(here).await?.features;
    let protocols = Effective::broker(layers).list("group.coordinator.rebalance.protocols");
    for (kind, feature) in NEWER_TYPES {
        let names = by_type.get(kind).map(Vec::as_slice).unwrap_or_default();
        if !features
            .iter()
            .any(|one| one.name == feature && one.finalized > Some(0))
        {
            advice.task(
                &format!("run `strom features upgrade`, or these {kind} groups cannot start here"),
                names,
            );
        }
        if kind != SHARE
            && !protocols
                .iter()
                .any(|protocol| protocol.eq_ignore_ascii_case(kind))
        {
            let text = format!(
                "add {kind} to group.coordinator.rebalance.protocols, or these groups cannot start here"
            );
            advice.task(&text, names);
        }
        advise_on_configs(&source.client, names, layers, advice).await;
    }
    let connection = source.client.any(source.client.deadline()).await?;
    let text = match connection.served().choose(ApiKey::DescribeShareGroupOffsets) {
        Some(_) => {
            "these share groups keep their acknowledgements only if the mirror's user has ClusterAction"
        }
        None => {
            "the source lacks DescribeShareGroupOffsets, so these share groups begin at share.auto.offset.reset"
        }
    };
    let share_groups = by_type.get(SHARE).map(Vec::as_slice).unwrap_or_default();
    advice.note(text, share_groups);
    advice.note(
        "only start offsets are copied back, so these share groups can get finished records again if they return",
        share_groups,
    );
    advise_on_members(here, groups, advice).await?;
    if !groups.is_empty() {
        let text = "deletions of groups and offsets are not copied; to read records again, reset the offsets instead";
        advice.notes.push(text.to_owned());
    }
    let planned = by_type.into_iter().map(|(kind, groups)| PlannedGroups {
        moves_with: match kind == SHARE {
            true => "start offsets and group configs",
            false => "committed offsets and group configs",
        },
        kind,
        groups,
    });
    Ok(planned.collect())
}

/// Names the groups whose start here a mirror cannot control.
async fn advise_on_members(
    here: &Client,
    groups: &[ListedGroup],
    advice: &mut Advice,
) -> Result<(), KafkaError> {
    let names = BTreeSet::from_iter(groups.iter().map(|group| &group.group));
    let mut running = list_groups(here).await?;
    running.retain(|group| group.has_members() == Some(true) && names.contains(&group.group));
    advice.task(
        "these groups already have members in Strom, so their offsets are not copied; stop them here, or leave them out \
         with --exclude-groups",
        &Vec::from_iter(running.into_iter().map(|group| group.group)),
    );
    let assigning = groups.iter().filter(|group| group.is_simple());
    let assigning: Vec<String> = assigning.map(|group| group.group.clone()).collect();
    advice.task(
        "consumers that use assign() cannot be held back, so stop them at the source before you start them here",
        &assigning,
    );
    Ok(())
}

async fn advise_on_configs(
    source: &Client,
    groups: &[String],
    layers: BrokerLayers<'_>,
    advice: &mut Advice,
) {
    let mut by_problem: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for chunk in groups.chunks(CONCURRENT_MAX) {
        let requests: Vec<_> = chunk.iter().map(|group| own_configs(source, group)).collect();
        for (group, configs) in chunk.iter().zip(join_all(requests).await) {
            let problems = match configs {
                Ok(configs) => refusals(&configs, layers),
                // The source has no group configs.
                Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Vec::new(),
                Err(error) => {
                    let cause = error
                        .code()
                        .map_or_else(|| error.to_string(), |code| code.to_string());
                    vec![format!("group configs cannot be read at the source ({cause})")]
                }
            };
            for problem in problems {
                by_problem.entry(problem).or_default().push(group.clone());
            }
        }
    }
    for (problem, names) in &by_problem {
        advice.task(problem, names);
    }
}

async fn own_configs(source: &Client, group: &str) -> Result<ConfigMap, KafkaError> {
    let resource = Resource {
        kind: ResourceKind::Group,
        name: group.to_owned(),
    };
    let entries = source.describe_configs(&resource).await?.into_iter();
    let own = entries.filter(|entry| entry.source == "group");
    Ok(own.filter_map(|entry| Some((entry.key, entry.value?))).collect())
}

/// Validation stops at the first error, so this removes the config that the error names, and validates again.
fn refusals(configs: &ConfigMap, layers: BrokerLayers<'_>) -> Vec<String> {
    let (mut rest, mut refusals) = (configs.clone(), Vec::new());
    while let Err(error) = validate_group(&rest, layers) {
        let (error, count) = (error.to_string(), rest.len());
        rest.retain(|key, _| !error.contains(key.as_str()));
        refusals.push(format!("this cluster refuses a group config ({error})"));
        if rest.len() == count {
            break;
        }
    }
    refusals
}
