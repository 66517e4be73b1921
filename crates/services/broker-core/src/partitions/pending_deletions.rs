//! Applies pending deletions of topics to the hosted partitions.

use std::collections::BTreeSet;

use strom_metadata::Image;
use strom_types::{TopicId, TopicIdPartition};

use super::Partitions;

impl Partitions {
    /// A restore point waits until this broker has applied the metadata, so it finds these partitions closed. A topic
    /// opens again only if the controllers have lost the deletion in a recovery.
    pub(super) fn apply_pending_deletions(&self, image: &Image) {
        let pending: BTreeSet<TopicId> = image.pending_deletions().map(|topic| topic.id).collect();
        let before = std::mem::replace(&mut *self.pending_deletions.lock(), pending.clone());
        for topic in pending
            .symmetric_difference(&before)
            .filter_map(|id| image.topic(*id))
        {
            let keys = topic
                .partitions
                .keys()
                .map(|number| TopicIdPartition::new(topic.id, *number));
            for partition in keys.filter_map(|key| self.get(key)) {
                partition.set_deletion_pending(pending.contains(&topic.id));
            }
        }
    }
}
