//! Decides which partitions and topics of a restore point lack records.

use std::collections::BTreeSet;

use strom_backup::RestorePoint;
use strom_metadata::{Image, TopicImage};
use strom_types::{TopicId, TopicIdPartition};

/// The copies of single topics that were still being restored. A restored cluster does not get them, because they would
/// look complete there. The topics of an unfinished restore of a whole cluster are not among them.
pub fn unfinished_copies(metadata: &Image) -> impl Iterator<Item = &TopicImage> {
    let copies = metadata
        .topic_restores()
        .filter(|(id, restore)| restore.topic != *id);
    let copies = copies.filter_map(move |(id, _)| metadata.topic(id));
    copies.filter(|topic| topic.is_restoring())
}

/// What a restore lacks in whole topics, as text for operators. No permission is needed for that.
pub fn topic_losses(metadata: &Image) -> impl Iterator<Item = (&TopicImage, &'static str)> {
    let left_out = "a restored cluster does not get it, because it was still being restored";
    let torn = "a mirror was copying it, so its last transactions may be restored in some partitions only";
    let is_copied = move |topic: &&TopicImage| {
        let mirrored = metadata.mirrors().topic(topic.id);
        let mut partitions = topic.partitions.keys();
        mirrored
            .is_some_and(|mirrored| partitions.any(|n| mirrored.partition(*n).promoted_offset().is_none()))
    };
    let mirrored = metadata
        .topics()
        .filter(is_copied)
        .map(move |topic| (topic, torn));
    unfinished_copies(metadata)
        .map(move |topic| (topic, left_out))
        .chain(mirrored)
}

/// The first partition of a topic that was outdated at a restore point.
pub fn outdated_in_topic(point: &RestorePoint, topic: TopicId) -> Option<TopicIdPartition> {
    point.outdated().find(|key| key.topic_id == topic)
}

/// The partitions that were outdated at a restore point, except those whose records a restored cluster does not get.
pub fn outdated_in_cluster(point: &RestorePoint, metadata: &Image) -> BTreeSet<TopicIdPartition> {
    let unfinished: BTreeSet<TopicId> = unfinished_copies(metadata).map(|topic| topic.id).collect();
    let has_records = |topic: TopicId| !unfinished.contains(&topic) && !metadata.is_backup_disabled(topic);
    point.outdated().filter(|key| has_records(key.topic_id)).collect()
}
