//! Helpers for tests of hosted partitions.

use std::sync::Arc;

use strom_grpc_client::MetadataChange;
use strom_log::{LeaderAppend, Log};
use strom_metadata::{Delta, Image};
use strom_records::{BatchBuilder, NewRecord};
use strom_types::{LeaderEpoch, TopicIdPartition, WallMs};

use super::Partitions;

/// Applies the change from `current` to `image`.
pub(super) fn apply_image(partitions: &Partitions, current: &mut Image, image: Image) {
    let delta = Arc::new(Delta::between(current, &image));
    *current = image.clone();
    partitions.apply(&MetadataChange {
        is_snapshot: false,
        batch: None,
        image: Arc::new(image),
        delta,
    });
}

/// Appends one record without waiting for the disk.
pub(super) fn append(partitions: &Partitions, key: TopicIdPartition) {
    append_in(&partitions.get(key).unwrap().log(), LeaderEpoch(1));
}

pub(super) fn append_in(log: &Log, leader_epoch: LeaderEpoch) {
    let mut batch = BatchBuilder::new();
    let record = NewRecord {
        timestamp: 1,
        key: None,
        value: Some(b"v"),
        headers: &[],
    };
    batch.push(&record).unwrap();
    let by = LeaderAppend {
        leader_epoch,
        now: WallMs(1),
        log_append_time: false,
    };
    log.append_as_leader(batch.build().unwrap(), by).unwrap();
}
