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

/// Why [`may_be_torn`] matters, as text for operators.
pub const TORN_TRANSACTIONS: &str =
    "a mirror was copying it, so its last transactions may be restored in some partitions only";

/// Whether a mirror was copying transactions into the topic. It copies each partition on its own, and only the source knows
/// the partitions of a transaction. So one that has ended in this topic may be open or absent in another partition.
///
/// `None` for a mirrored topic in a restore point of a release before 0.5. That is reported, but needs no permission, as in
/// that release.
pub fn may_be_torn(point: &RestorePoint, metadata: &Image, topic: &TopicImage) -> Option<bool> {
    let numbers = || topic.partitions.keys().copied();
    let mirrored = metadata.mirrors().topic(topic.id);
    if !mirrored.is_some_and(|mirrored| numbers().any(|n| mirrored.partition(n).promoted_offset().is_none()))
    {
        return Some(false);
    }
    let ends = numbers().filter_map(|n| point.partitions.get(&TopicIdPartition::new(topic.id, n)));
    let known = Vec::from_iter(
        ends.filter(|end| end.log_start < end.end)
            .map(|end| end.has_copied_transactions),
    );
    match known.contains(&Some(true)) {
        true => Some(true),
        false => (!known.contains(&None)).then_some(false),
    }
}

/// The topics that [`may_be_torn`]. The restore of a cluster needs the same permission for them as for outdated partitions.
pub fn torn_topics<'a>(point: &'a RestorePoint, metadata: &'a Image) -> impl Iterator<Item = &'a TopicImage> {
    metadata
        .topics()
        .filter(move |topic| may_be_torn(point, metadata, topic) == Some(true))
}

/// What the restore of a cluster lacks in whole topics, as text for operators.
pub fn topic_losses<'a>(
    point: &'a RestorePoint,
    metadata: &'a Image,
) -> impl Iterator<Item = (&'a TopicImage, &'static str)> {
    let left_out = "a restored cluster does not get it, because it was still being restored";
    let torn = metadata
        .topics()
        .filter(move |topic| may_be_torn(point, metadata, topic) != Some(false))
        .map(|topic| (topic, TORN_TRANSACTIONS));
    unfinished_copies(metadata)
        .map(move |topic| (topic, left_out))
        .chain(torn)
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
