//! Unclean elections that compare the logs. They write a record for each partition, because readers lack the reports.

use std::collections::BTreeMap;

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{ErrorCode, TopicIdPartition};

use super::elect_leaders::result;
use super::{CommandError, Context, Reply, broken};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, ImageError};
use crate::liveness::replica_is_live;
use crate::partition_change::{PartitionChange, change_partition};
use crate::unclean_election::{ElectionTrigger, ReportedLogs};

#[derive(Clone, PartialEq, Debug, Default)]
pub struct UncleanElection {
    /// `None` = those partitions in `logs` whose topics enable unclean elections.
    pub request: Option<v1::ElectLeadersRequest>,
    pub logs: BTreeMap<TopicIdPartition, ReportedLogs>,
}

pub(super) fn elect(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    election: &UncleanElection,
) -> Result<Reply, CommandError> {
    let image = builder.image.clone();
    let (trigger, partitions) = match &election.request {
        Some(request) if request.all => {
            let leaderless = image.partitions().filter(|(_, state)| state.leader.is_none());
            (
                ElectionTrigger::AllPartitions,
                names(&image, leaderless.map(|(key, _)| key)),
            )
        }
        Some(request) => (ElectionTrigger::NamedPartition, request.partitions.clone()),
        None => {
            let (configs, keys) = (context.configs(&image), election.logs.keys().copied());
            let enabled = keys.filter(|key| configs.elects_uncleanly(&image, key.topic_id));
            (ElectionTrigger::Setting, names(&image, enabled))
        }
    };
    let mut reply = v1::ElectLeadersReply::default();
    for named in partitions {
        let outcome = elect_one(builder, named, election, trigger);
        reply.results.push(outcome.map_err(|error| broken(&error))?);
    }
    Ok(Reply::ElectLeaders(reply))
}

fn names(image: &Image, keys: impl Iterator<Item = TopicIdPartition>) -> Vec<v1::TopicPartition> {
    let name = |key: TopicIdPartition| {
        Some(v1::TopicPartition {
            topic: image.topic(key.topic_id)?.name.to_string(),
            partition: key.partition,
        })
    };
    keys.filter_map(name).collect()
}

fn elect_one(
    builder: &mut MetadataBatchBuilder,
    named: v1::TopicPartition,
    election: &UncleanElection,
    trigger: ElectionTrigger,
) -> Result<v1::ElectLeadersResult, ImageError> {
    let image = &builder.image;
    let topic = image.topic_by_name(&named.topic);
    let key = topic.map(|topic| TopicIdPartition::new(topic.id, named.partition));
    let Some((key, state)) = key.and_then(|key| Some((key, image.partition(key)?.clone()))) else {
        return Ok(result(named, Err(ErrorCode::UnknownTopicOrPartition)));
    };
    if state.leader.is_some() {
        return Ok(result(named, Err(ErrorCode::ElectionNotNeeded)));
    }
    let mut outcome = result(named, Ok(()));
    let mut eligible = state.isr.iter().chain(&state.elr);
    if !state.restoring && eligible.any(|id| replica_is_live(image, &state, *id)) {
        builder.change(key, &PartitionChange::default())?;
        return Ok(outcome);
    }
    let none = ReportedLogs::default();
    let logs = election.logs.get(&key).unwrap_or(&none);
    match logs.choose(image, &state, trigger) {
        Ok(elected) => {
            let change = PartitionChange {
                allow_unclean: true,
                allow_incomplete: true,
                ..Default::default()
            };
            if let Some(changed) = change_partition(&state, &change, |id| id.get() == elected.broker_id) {
                builder.put_changed(key, changed)?;
            }
            outcome.elected = Some(elected);
        }
        Err(error) => {
            outcome.error = Some(service_error(
                ErrorCode::EligibleLeadersNotAvailable,
                error.to_string(),
            ));
        }
    }
    Ok(outcome)
}
