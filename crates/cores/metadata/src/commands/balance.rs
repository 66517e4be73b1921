//! Balance: begins the balancer's moves as ordinary reassignments.

use strom_config::{BalancerConfig, BalancerMode};
use strom_proto::v1;

use super::alter_partition_reassignments::{check_new_replicas, reassign};
use super::{CommandError, Context, Reply, broken};
use crate::balancer::{BalancerMove, BalancerRule};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, PartitionState};
use crate::placement::is_draining;
use crate::reassignment::Assignment;

/// Drops outdated moves without an error, because the balancer plans again.
pub(super) fn balance(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    moves: &[BalancerMove],
) -> Result<Reply, CommandError> {
    let configs = context.configs(&builder.image);
    let mode = BalancerConfig::of(configs.layers()).mode;
    for planned in moves {
        let image = &builder.image;
        let state = image.partition(planned.key);
        let Some(state) = state.filter(|state| is_current(image, mode, state, planned)) else {
            continue;
        };
        let assignment = Assignment::towards(state, &planned.to);
        let mut change = reassign(assignment, configs.topic(image, planned.key.topic_id));
        change.prefer_first = planned.elects_first;
        builder
            .change(planned.key, &change)
            .map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// Every change of a partition raises its epoch, so a move cannot overwrite a manual reassignment.
fn is_current(image: &Image, mode: BalancerMode, state: &PartitionState, planned: &BalancerMove) -> bool {
    let mut new = planned.to.iter().filter(|id| !state.replicas.contains(id));
    state.partition_epoch == planned.partition_epoch
        && planned.rule.applies(image, mode, planned.key.topic_id)
        && (planned.rule != BalancerRule::Drain || state.replicas.iter().any(|id| is_draining(image, *id)))
        && new.all(|id| image.broker(*id).is_some())
        && check_new_replicas(image, state, &planned.to).is_ok()
}
