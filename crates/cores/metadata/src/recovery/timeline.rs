//! Continues metadata in a new timeline, with a new quorum. Numbers that lost entries may have assigned are not used again.

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_types::{LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch};

use super::{FirstSnapshot, Survey};
use crate::batch_builder::MetadataBatchBuilder;
use crate::image::{Image, ImageError, PartitionState};

/// Upper bounds of what the lost entries of one timeline may have assigned.
pub(super) const LOST_EPOCHS_MAX: i32 = 1_000_000;
const LOST_PRODUCER_IDS_MAX: i64 = 1_000_000_000_000;
const LOST_GENERATIONS_MAX: u32 = 1_000;

/// The recovery below feature level 10, which has only the disk of one controller. Its log ends at `last`.
pub fn continue_alone(image: &Image, last: MetadataOffset, own: NodeId) -> Result<FirstSnapshot, ImageError> {
    let mut builder = begin(image, last.in_next_timeline())?;
    let generation = image.last_controller_generation().saturating_add(1);
    if let Some(known) = image.controllers().filter(|known| known.id.node == own).last() {
        builder.push(Record::Controller(v1::ControllerRecord {
            generation,
            voter: true,
            ..known.to_record()
        }))?;
    }
    let image = builder.image;
    Ok(FirstSnapshot { image, generation })
}

/// Interrupted recoveries may have left timelines that no survivor has seen.
fn skipped_timelines(old: &Image, index: MetadataOffset) -> u16 {
    let skipped = index.timeline().saturating_sub(old.index.timeline());
    skipped.try_into().unwrap_or(u16::MAX)
}

/// The image at `index`, without controllers.
pub(super) fn begin(old: &Image, index: MetadataOffset) -> Result<MetadataBatchBuilder, ImageError> {
    let skipped = skipped_timelines(old, index);
    if skipped == 0 {
        return Err(ImageError::Index {
            at: old.index,
            got: index,
        });
    }
    let mut builder = MetadataBatchBuilder::on(old);
    builder.image.index = index;
    builder.push(Record::Cluster(v1::ClusterRecord {
        cluster_id: old.cluster_id().to_owned(),
        recovered_after: old.index.get(),
    }))?;
    let producer_ids = LOST_PRODUCER_IDS_MAX * i64::from(skipped);
    builder.push(Record::ProducerIds(v1::ProducerIdsRecord {
        next_producer_id: old.next_producer_id().saturating_add(producer_ids),
        broker_id: -1,
    }))?;
    let epochs = LOST_EPOCHS_MAX.saturating_mul(skipped.into());
    for (key, state) in old.partitions() {
        let raised = PartitionState {
            leader_epoch: LeaderEpoch(state.leader_epoch.get().saturating_add(epochs)),
            partition_epoch: PartitionEpoch(state.partition_epoch.get().saturating_add(epochs)),
            ..PartitionState::clone(state)
        };
        builder.put_partition(key, raised)?;
    }
    for known in old.controllers() {
        builder.push(Record::RemoveController(v1::RemoveControllerRecord {
            node_id: known.id.node.get(),
            generation: known.id.generation,
        }))?;
    }
    Ok(builder)
}

/// Returns the generation of the coordinator. The other controllers find in their records that they may vote, so they need
/// no further command. A controller without an address for other processes has no record.
pub(super) fn replace_controllers(
    builder: &mut MetadataBatchBuilder,
    old: &Image,
    survey: &Survey,
    coordinator: NodeId,
) -> Result<u32, ImageError> {
    let skipped = u32::from(skipped_timelines(old, builder.image.index)) * LOST_GENERATIONS_MAX;
    let first = old.last_controller_generation().saturating_add(skipped);
    let mut controllers = Vec::from_iter(survey.controllers.values());
    controllers.retain(|controller| !controller.endpoint.starts_with("local:"));
    controllers.sort_by_key(|controller| controller.node_id != coordinator.get());
    for (controller, generation) in controllers.into_iter().zip(first..=u32::MAX) {
        builder.push(Record::Controller(v1::ControllerRecord {
            node_id: controller.node_id,
            generation,
            storage_id: controller.storage_id.clone(),
            endpoint: controller.endpoint.clone(),
            voter: true,
            last_generation: 0,
        }))?;
    }
    Ok(first)
}
