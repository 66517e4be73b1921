//! ElectLeaders, and the automatic election of preferred leaders.

use strom_proto::convert::service_error;
use strom_proto::v1;
use strom_types::{ErrorCode, TopicIdPartition};

use super::elect_uncleanly::{self, UncleanElection};
use super::{CommandError, Context, Reply, broken};
use crate::batch_builder::MetadataBatchBuilder;
use crate::bulk_change::Event;
use crate::features::LOG_COMPARISON_LEVEL;
use crate::image::{Image, PartitionState};
use crate::partition_change::PartitionChange;

/// Limit of elections in one rebalance (Kafka's `MAX_ELECTIONS_PER_IMBALANCE`).
const ELECTIONS_MAX: usize = 1000;

pub(super) fn elect_leaders(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::ElectLeadersRequest,
) -> Result<Reply, CommandError> {
    if request.unclean && builder.image.feature_level() >= LOG_COMPARISON_LEVEL {
        // The level was raised while the request was queued, so no log is known.
        let election = UncleanElection {
            request: Some(request.clone()),
            ..Default::default()
        };
        return elect_uncleanly::elect(builder, context, &election);
    }
    let mut results = Vec::new();
    if request.all {
        let before = builder.image.clone();
        let event = if request.unclean {
            Event::UncleanElection
        } else {
            Event::PreferredElection
        };
        context
            .bulk_change(builder, event, None)
            .map_err(|error| broken(&error))?;
        for topic in before.topics() {
            let wanting = topic
                .partitions
                .iter()
                .filter(|(_, state)| !is_needless(state, request.unclean));
            for (partition, _) in wanting {
                let key = TopicIdPartition::new(topic.id, *partition);
                let named = v1::TopicPartition {
                    topic: topic.name.to_string(),
                    partition: *partition,
                };
                results.push(result(named, outcome(&builder.image, key, request.unclean)));
            }
        }
    } else {
        for named in &request.partitions {
            let outcome = elect_one(builder, named, request.unclean)?;
            results.push(result(named.clone(), outcome));
        }
    }
    Ok(Reply::ElectLeaders(v1::ElectLeadersReply {
        results,
        ..Default::default()
    }))
}

pub(super) fn result(named: v1::TopicPartition, outcome: Result<(), ErrorCode>) -> v1::ElectLeadersResult {
    let text = |code: ErrorCode| match code {
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::ElectionNotNeeded => "Leader election not needed for topic partition.",
        ErrorCode::PreferredLeaderNotAvailable => "The preferred leader was not available.",
        _ => "Eligible topic partition leaders are not available.",
    };
    v1::ElectLeadersResult {
        partition: Some(named),
        elected: None,
        error: outcome.err().map(|code| service_error(code, text(code))),
    }
}

/// The inner error rejects only this partition.
fn elect_one(
    builder: &mut MetadataBatchBuilder,
    named: &v1::TopicPartition,
    unclean: bool,
) -> Result<Result<(), ErrorCode>, CommandError> {
    let key = builder
        .image
        .topic_by_name(&named.topic)
        .map(|topic| TopicIdPartition::new(topic.id, named.partition));
    let Some((key, state)) = key.and_then(|key| Some((key, builder.image.partition(key)?))) else {
        return Ok(Err(ErrorCode::UnknownTopicOrPartition));
    };
    if is_needless(state, unclean) {
        return Ok(Err(ErrorCode::ElectionNotNeeded));
    }
    let change = PartitionChange {
        prefer_first: !unclean,
        allow_unclean: unclean,
        allow_incomplete: unclean,
        ..Default::default()
    };
    builder.change(key, &change).map_err(|error| broken(&error))?;
    Ok(outcome(&builder.image, key, unclean))
}

fn is_needless(state: &PartitionState, unclean: bool) -> bool {
    if unclean {
        state.leader.is_some()
    } else {
        state.has_preferred_leader()
    }
}

/// The outcome of an election that was needed.
fn outcome(after: &Image, key: TopicIdPartition, unclean: bool) -> Result<(), ErrorCode> {
    let state = after.partition(key);
    if unclean {
        let led = state.is_some_and(|state| state.leader.is_some());
        led.then_some(()).ok_or(ErrorCode::EligibleLeadersNotAvailable)
    } else {
        let preferred = state.is_some_and(|state| state.has_preferred_leader());
        preferred
            .then_some(())
            .ok_or(ErrorCode::PreferredLeaderNotAvailable)
    }
}

pub(super) fn elect_leaderless(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
) -> Result<Reply, CommandError> {
    let elected = context.bulk_change(builder, Event::LeaderlessElection, None);
    elected.map_err(|error| broken(&error))?;
    Ok(Reply::Change(v1::ChangeReply::default()))
}

pub(super) fn rebalance(builder: &mut MetadataBatchBuilder) -> Result<Reply, CommandError> {
    let base = builder.image.clone();
    let change = PartitionChange {
        prefer_first: true,
        ..Default::default()
    };
    let mut returned = 0;
    for (key, state) in base.partitions() {
        let in_sync = state.preferred_leader().is_some_and(|id| state.isr.contains(&id));
        if state.has_preferred_leader() || !in_sync {
            continue;
        }
        if builder.change(key, &change).map_err(|error| broken(&error))? {
            returned += 1;
        }
        if returned >= ELECTIONS_MAX {
            break;
        }
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}
