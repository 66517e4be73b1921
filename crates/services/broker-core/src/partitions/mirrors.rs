//! Applies the states of mirrors to the hosted partitions.

use std::sync::Arc;

use strom_metadata::{Image, MirrorPartitionState, Mirrors};
use strom_mirror::MirrorRole;
use strom_types::TopicIdPartition;

use super::Partitions;
use crate::partition::{Partition, ReverseHold};

pub(super) fn apply_mirror(mirrors: &Mirrors, partition: &Partition) {
    let key = partition.key();
    let has_way_back = mirrors.topic(key.topic_id).is_some_and(|topic| {
        !topic.is_failed_over && !matches!(topic.partition(key.partition), MirrorPartitionState::Diverged(..))
    });
    ReverseHold(partition).set_copies_back(has_way_back && mirrors.forwards_writes(key.topic_id));
    partition.set_mirror_role(mirror_role(mirrors, key));
}

fn mirror_role(mirrors: &Mirrors, key: TopicIdPartition) -> MirrorRole {
    match mirrors.partition(key).map(MirrorPartitionState::promoted_offset) {
        None => MirrorRole::None,
        Some(Some(offset)) => MirrorRole::Promoted(offset),
        Some(None) if mirrors.forwards_writes(key.topic_id) => MirrorRole::Forwarding,
        Some(None) => MirrorRole::Copy,
    }
}

impl Partitions {
    /// Call this before a change can make a replica the leader, so that clients never write to a copy.
    pub(super) fn apply_mirrors(&self, image: &Image) {
        let mirrors = image.mirrors();
        let before = std::mem::replace(&mut *self.mirrors.lock(), Arc::clone(mirrors));
        if Arc::ptr_eq(&before, mirrors) {
            return;
        }
        for id in mirrors.changed_topics(&before) {
            let partitions = image
                .topic(id)
                .into_iter()
                .flat_map(|topic| topic.partitions.keys());
            for &partition in partitions {
                let key = TopicIdPartition::new(id, partition);
                if let Some(partition) = self.get(key) {
                    apply_mirror(mirrors, &partition);
                }
            }
        }
    }
}
