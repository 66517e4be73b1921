//! AlterPartitionReassignments: begins and cancels reassignments (KIP-455).

use strom_proto::v1;
use strom_types::{BrokerId, ErrorCode, TopicIdPartition};

use super::assignment::{check_replicas, invalid};
use super::{CommandError, Context, Reply, broken, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::{REASSIGNMENT_LEVEL, STROM_VERSION};
use crate::image::{Image, PartitionState};
use crate::partition_change::PartitionChange;
use crate::placement::unavailability;
use crate::reassignment::Assignment;
use crate::topic_settings::{ClusterConfigs, TopicSettings};

pub(super) fn alter_partition_reassignments(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::AlterPartitionReassignmentsRequest,
) -> Result<Reply, CommandError> {
    let level = builder.image.feature_level();
    if level < REASSIGNMENT_LEVEL {
        return Err(refuse(
            ErrorCode::UnsupportedVersion,
            format!(
                "Reassignments need {STROM_VERSION} {REASSIGNMENT_LEVEL}, and the cluster runs at {level}. \
                 Once all its processes run this version of Strom, raise the level with 'strom features upgrade'."
            ),
        ));
    }
    let configs = context.configs(&builder.image);
    let mut results = Vec::with_capacity(request.partitions.len());
    for wanted in &request.partitions {
        let error = match plan(&builder.image, &configs, wanted, request.keep_replication_factor) {
            Ok((key, change)) => {
                builder.change(key, &change).map_err(|error| broken(&error))?;
                None
            }
            Err(error) => Some(error),
        };
        results.push(v1::AlterPartitionReassignmentsResult { error });
    }
    Ok(Reply::AlterPartitionReassignments(
        v1::AlterPartitionReassignmentsReply {
            results,
            ..Default::default()
        },
    ))
}

fn plan(
    image: &Image,
    configs: &ClusterConfigs<'_>,
    wanted: &v1::PartitionReassignment,
    keep_replication_factor: bool,
) -> Result<(TopicIdPartition, PartitionChange), CommandError> {
    let unknown = |what: String| refuse(ErrorCode::UnknownTopicOrPartition, what);
    let topic = image
        .topic_by_name(&wanted.topic)
        .ok_or_else(|| unknown(format!("Unable to find a topic named {}.", wanted.topic)))?;
    let state = topic.partitions.get(&wanted.partition).ok_or_else(|| {
        let name = format!("{}:{}", wanted.topic, wanted.partition);
        unknown(format!("Unable to find partition {name}."))
    })?;
    let assignment = if wanted.cancel {
        if !state.is_reassigning() {
            return Err(refuse(
                ErrorCode::NoReassignmentInProgress,
                "No partition reassignment is in progress.",
            ));
        }
        Assignment::reverted(state)
    } else {
        let target = check_replicas(image, &wanted.replicas)?;
        check_new_replicas(image, state, &target)?;
        if keep_replication_factor {
            check_replication_factor(state, target.len())?;
        }
        Assignment::towards(state, &target)
    };
    let change = reassign(assignment, configs.topic(image, topic.id));
    Ok((TopicIdPartition::new(topic.id, wanted.partition), change))
}

pub(super) fn reassign(assignment: Assignment, settings: TopicSettings) -> PartitionChange {
    PartitionChange {
        min_isr: Some(settings.effective_min_isr(assignment.replicas.len())),
        assignment: Some(assignment),
        ..Default::default()
    }
}

/// Checks that new replicas can be created at once. Kafka accepts dead and full brokers. The request then succeeds, but
/// the reassignment never completes.
pub(super) fn check_new_replicas(
    image: &Image,
    state: &PartitionState,
    target: &[BrokerId],
) -> Result<(), CommandError> {
    let new = target.iter().filter(|id| !state.replicas.contains(id));
    for broker in new.filter_map(|id| image.broker(*id)) {
        if let Some(reason) = unavailability(image, broker) {
            return Err(invalid(format!(
                "The manual partition assignment includes broker {}, but {reason}.",
                broker.id
            )));
        }
    }
    Ok(())
}

fn check_replication_factor(state: &PartitionState, wanted: usize) -> Result<(), CommandError> {
    let present = state.target_replicas().count();
    if present == wanted {
        return Ok(());
    }
    Err(refuse(
        ErrorCode::InvalidReplicationFactor,
        format!("The replication factor is changed from {present} to {wanted}"),
    ))
}
