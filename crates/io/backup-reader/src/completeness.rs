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

/// The partitions that had no leader at a restore point, so that their last records may be missing.
pub(crate) fn outdated(point: &RestorePoint) -> impl Iterator<Item = TopicIdPartition> {
    let outdated = point.partitions.iter().filter(|(_, end)| end.is_outdated);
    outdated.map(|(key, _)| *key)
}

/// The first partition of a topic that had no leader at a restore point.
pub fn outdated_in_topic(point: &RestorePoint, topic: TopicId) -> Option<TopicIdPartition> {
    outdated(point).find(|key| key.topic_id == topic)
}

/// The partitions that had no leader at a restore point, except those whose records a restored cluster does not get.
pub fn outdated_in_cluster(point: &RestorePoint, metadata: &Image) -> BTreeSet<TopicIdPartition> {
    let unfinished: BTreeSet<TopicId> = unfinished_copies(metadata).map(|topic| topic.id).collect();
    let has_records = |topic: TopicId| !unfinished.contains(&topic) && !metadata.is_backup_disabled(topic);
    outdated(point).filter(|key| has_records(key.topic_id)).collect()
}
