//! Adds and removes the state of mirrors that only feature level 10 has.

use strom_config::FORMER_TOPIC_IDS;

use super::{store, store_topic};
use crate::batch_builder::MetadataBatchBuilder;
use crate::commands::{CommandError, broken};
use crate::features::MIRROR_CHECKS_LEVEL;
use crate::image::{ConfigResource, Image, MirrorPartitionState, MirrorTopicImage, config_record};

/// Call this before the feature level changes to `level`.
pub(in crate::commands) fn change_level(
    builder: &mut MetadataBatchBuilder,
    level: i32,
) -> Result<(), CommandError> {
    let image = builder.image.clone();
    match [image.feature_level(), level].map(|level| level >= MIRROR_CHECKS_LEVEL) {
        [false, true] => upgrade(builder, &image),
        [true, false] => downgrade(builder, &image),
        _ => Ok(()),
    }
}

/// Brokers set the former ids only of topics that still follow the source.
fn upgrade(builder: &mut MetadataBatchBuilder, image: &Image) -> Result<(), CommandError> {
    for topic in image.topics() {
        if let Some(id) = image.mirrors().topic(topic.id).and_then(|copy| copy.source_id) {
            let resource = ConfigResource::Topic(topic.id);
            let record = config_record(&resource, FORMER_TOPIC_IDS, Some(id.to_string()));
            builder.push(record).map_err(|error| broken(&error))?;
        }
    }
    Ok(())
}

fn downgrade(builder: &mut MetadataBatchBuilder, image: &Image) -> Result<(), CommandError> {
    // Older controllers would refuse every later change of these topics' configs.
    for resource in image.topics().map(|topic| ConfigResource::Topic(topic.id)) {
        if image
            .config(&resource)
            .is_some_and(|own| own.contains_key(FORMER_TOPIC_IDS))
        {
            let record = config_record(&resource, FORMER_TOPIC_IDS, None);
            builder.push(record).map_err(|error| broken(&error))?;
        }
    }
    for mirror in image.mirrors().iter() {
        let mut record = mirror.to_record();
        record.copies_validation = false;
        record.name_checks.clear();
        store(builder, record)?;
        for topic in image.mirrors().topics_of(&mirror.name) {
            store_topic(builder, &downgraded(image, topic))?;
        }
    }
    Ok(())
}

/// A promotion that waits for a quiet source is cancelled, because leaders would otherwise complete it at once.
fn downgraded(image: &Image, topic: &MirrorTopicImage) -> MirrorTopicImage {
    let mut changed = topic.clone();
    changed.forget_complete_times();
    if std::mem::take(&mut changed.awaits_quiet_source) {
        changed.epoch = changed.epoch.wrapping_add(1);
        let existing = image.topic(topic.id).into_iter();
        for &partition in existing.flat_map(|existing| existing.partitions.keys()) {
            if *topic.partition(partition) == MirrorPartitionState::Promoting {
                changed.set_partition(partition, MirrorPartitionState::Copying);
            }
        }
    }
    changed
}
