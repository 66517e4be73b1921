//! Looks for the segments that replace increments, right before the cleanup deletes these increments.

use std::collections::BTreeMap;

use futures::future::join_all;
use strom_backup::{IncrementSection, PartitionEnd, RestorePoint};
use strom_backup_reader::{Backup, BackupError, PartitionLogs, read_index};
use strom_object_store::ObjectInfo;

/// Indexes that are read at the same time.
const READS_MAX: usize = 16;

/// The objects whose records are all found in segments. That costs a read for each object, and a listing and a manifest
/// for each of their partitions.
pub(super) async fn found_in_segments(
    backup: &Backup,
    newest: &RestorePoint,
    objects: &[ObjectInfo],
) -> Result<Vec<ObjectInfo>, BackupError> {
    // This restore point has the records of the objects, and names no increments.
    let mut point = newest.clone();
    point.partitions.clear();
    let readable = filter_by_sections(backup, objects, |section| {
        let empty = PartitionEnd::empty(section.base_offset);
        let log = point.partitions.entry(section.partition).or_insert(empty);
        log.log_start = log.log_start.min(section.base_offset);
        log.end = log.end.max(section.end_offset);
        true
    })
    .await;
    let (keys, mut gaps) = (point.partitions.keys().copied().collect(), BTreeMap::new());
    PartitionLogs::find_each(backup, &point, keys, |log| {
        if let Ok(log) = log {
            gaps.insert(log.partition, log.missing);
        }
    })
    .await?;
    if gaps.len() == point.partitions.len() && gaps.values().all(Vec::is_empty) {
        return Ok(readable);
    }
    // The indexes are read again, because they may not fit into memory together.
    let found = filter_by_sections(backup, &readable, |section| {
        gaps.get(&section.partition)
            .is_some_and(|gaps| section.is_outside(gaps))
    });
    Ok(found.await)
}

/// The objects whose sections are all accepted. Leaves out objects that cannot be read now.
async fn filter_by_sections(
    backup: &Backup,
    objects: &[ObjectInfo],
    mut accepts: impl FnMut(&IncrementSection) -> bool,
) -> Vec<ObjectInfo> {
    let mut accepted = Vec::new();
    for group in objects.chunks(READS_MAX) {
        let reads: Vec<_> = group.iter().map(|object| read_index(backup, object)).collect();
        for (index, object) in join_all(reads).await.into_iter().zip(group) {
            let is_accepted = match index {
                Ok(index) => index.sections.iter().all(&mut accepts),
                // No restore can use an object without its index.
                Err(error) => error.is_damage(),
            };
            accepted.extend(is_accepted.then(|| object.clone()));
        }
    }
    accepted
}
