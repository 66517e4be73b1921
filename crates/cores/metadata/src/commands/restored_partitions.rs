//! CompleteRestore: a broker has filled the logs of partitions from a backup, and becomes their leader.

use std::sync::Arc;

use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{ErrorCode, TopicId};

use super::{CommandError, Context, Reply, broken, check_broker_epoch, refuse};
use crate::batch_builder::MetadataBatchBuilder;
use crate::features::SAFE_MODE_LEVEL;
use crate::image::{TopicImage, topic_restore_record};
use crate::liveness::can_restore;
use crate::partition_change::PartitionChange;

/// Keeps what a restore has left out in the metadata.
pub(super) fn record_losses(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    losses: &[v1::RestoreLoss],
) -> Result<(), CommandError> {
    for loss in losses {
        if let Some(loss) = builder.image.new_restore_loss(loss) {
            let reported_ms = context.wall.0;
            let record = Record::RestoreLoss(v1::RestoreLoss { reported_ms, ..loss });
            builder.push(record).map_err(|error| broken(&error))?;
        }
    }
    Ok(())
}

/// Ignores partitions that were deleted or that another broker has filled. The sender learns of this from the metadata.
pub(super) fn complete_restore(
    builder: &mut MetadataBatchBuilder,
    context: &Context<'_>,
    request: &v1::CompleteRestoreRequest,
) -> Result<Reply, CommandError> {
    let broker = check_broker_epoch(&builder.image, request.broker_id, request.broker_epoch)?;
    record_losses(builder, context, &request.losses)?;
    for named in &request.partitions {
        let key = topic_id_partition(&named.topic_id, named.partition)
            .map_err(|error| refuse(ErrorCode::InvalidRequest, error.to_string()))?;
        let Some(state) = builder.image.partition(key).map(Arc::clone) else {
            continue;
        };
        let may_lead = state.replicas.contains(&broker) && can_restore(&builder.image, key, &state, broker);
        if !state.restoring || !may_lead {
            continue;
        }
        let others = state.replicas.iter().copied().filter(|id| *id != broker);
        let change = PartitionChange {
            isr: Some(vec![broker]),
            // They may have a part of the records, if they have tried before.
            started_empty: others.collect(),
            restored: true,
            awaits_replicas: builder.image.feature_level() >= SAFE_MODE_LEVEL,
            ..Default::default()
        };
        builder.change(key, &change).map_err(|error| broken(&error))?;
    }
    Ok(Reply::Change(v1::ChangeReply::default()))
}

/// Forgets where the topics of a restored cluster come from, once they have their records on enough replicas. Call this
/// after each command, because many of them change an ISR or its minimum.
pub(super) fn end_finished_restores(builder: &mut MetadataBatchBuilder) -> Result<(), CommandError> {
    let image = &builder.image;
    if !builder.has_changes()
        || image
            .restored_cluster()
            .is_some_and(|restored| !restored.is_complete)
    {
        return Ok(());
    }
    // Older brokers fill a copy without ending its open transactions. Its leaders need the origin to end them.
    let originals = image
        .topic_restores()
        .filter(|(id, restore)| restore.topic == *id);
    let finished = originals.filter(|(id, _)| !image.topic(*id).is_some_and(TopicImage::is_restoring));
    let finished: Vec<TopicId> = finished.map(|(id, _)| id).collect();
    for id in finished {
        builder
            .push(topic_restore_record(id, None))
            .map_err(|error| broken(&error))?;
    }
    Ok(())
}
