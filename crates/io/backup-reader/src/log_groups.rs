//! Reads the small sections of many partitions together.
//!
//! An object of increments has the sections of its partitions in the order of their keys. So neighbouring partitions
//! need one range of each object, instead of one request for each section.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::future::join_all;
use strom_backup::PieceObject;
use strom_object_store::ObjectStore;
use strom_types::TopicIdPartition;

use crate::error::BackupError;
use crate::partition_log::{PartitionLog, StoredPiece};
use crate::partition_logs::PartitionLogs;

/// Memory for the sections of a group.
const GROUP_BYTES_MAX: u64 = 64 << 20;
const GROUP_PARTITIONS_MAX: usize = 2_000;
/// Memory for a piece, without its records.
const PIECE_BYTES: u64 = 256;
/// A larger section is worth a request of its own.
const SECTION_BYTES_MAX: u64 = 256 << 10;
/// Records of other partitions are read and dropped if that saves a request, up to this size.
const GAP_BYTES_MAX: u64 = 128 << 10;
/// A request reads the sections that begin in a block of this size.
const BLOCK_BYTES: u64 = 2 << 20;
const LISTINGS_AT_ONCE: usize = 64;
const READS_AT_ONCE: usize = 32;

impl PartitionLogs {
    /// Takes the next partitions from `keys`, which should be in ascending order, and finds their logs. It also reads
    /// their small sections, so drop a group before you take the next one. Empty only if `keys` is.
    pub async fn next_group(
        &self,
        keys: &mut VecDeque<TopicIdPartition>,
    ) -> Vec<(TopicIdPartition, Result<PartitionLog, BackupError>)> {
        let (length, mut group) = (self.group_length(keys), Vec::new());
        while group.len() < length {
            let some: Vec<TopicIdPartition> =
                keys.drain(..LISTINGS_AT_ONCE.min(length - group.len())).collect();
            let logs = join_all(some.iter().map(|key| self.partition(*key))).await;
            let has_failed = logs.iter().any(Result::is_err);
            group.extend(some.into_iter().zip(logs));
            // During an outage, each request takes minutes, and the caller should learn the cause.
            if has_failed {
                break;
            }
        }
        let sections = small_sections(&mut group);
        read_together(self.store(), sections).await;
        group
    }

    /// How many of the first partitions fit into memory. The first one always counts.
    fn group_length(&self, keys: &VecDeque<TopicIdPartition>) -> usize {
        let (mut length, mut bytes) = (0, 0);
        for key in keys.iter().take(GROUP_PARTITIONS_MAX) {
            let sizes = self.sections(*key).iter().map(|stored| stored.section.length);
            let small = sizes.map(|size| if size <= SECTION_BYTES_MAX { size } else { 0 });
            bytes += small.map(|size| size + PIECE_BYTES).sum::<u64>();
            if length > 0 && bytes > GROUP_BYTES_MAX {
                break;
            }
            length += 1;
        }
        length
    }
}

/// The sections to read together, by object and position.
fn small_sections(
    group: &mut [(TopicIdPartition, Result<PartitionLog, BackupError>)],
) -> Vec<&mut StoredPiece> {
    let (mut small, mut bytes) = (Vec::new(), 0);
    for log in group.iter_mut().filter_map(|(_, log)| log.as_mut().ok()) {
        for stored in &mut log.pieces {
            let (object, length) = (stored.piece.object, stored.piece.length);
            let fits = length <= SECTION_BYTES_MAX && bytes + length <= GROUP_BYTES_MAX;
            if fits && matches!(object, PieceObject::Increments(_)) {
                bytes += length;
                small.push(stored);
            }
        }
    }
    small.sort_unstable_by(|a, b| (&a.name, a.piece.position).cmp(&(&b.name, b.piece.position)));
    small
}

/// Errors are not reported here. A section that was not read gets a request of its own, whose error has a partition.
async fn read_together(store: &ObjectStore, mut sections: Vec<&mut StoredPiece>) {
    let mut runs: Vec<&mut [&mut StoredPiece]> = sections.chunk_by_mut(|a, b| are_neighbours(a, b)).collect();
    for some in runs.chunks_mut(READS_AT_ONCE) {
        let mut reads = Vec::new();
        for run in some {
            reads.push(read_run(store, run));
        }
        let mut errors = join_all(reads).await.into_iter().filter_map(Result::err);
        if errors.any(|error| !error.is_damage()) {
            return;
        }
    }
}

fn are_neighbours(first: &StoredPiece, second: &StoredPiece) -> bool {
    first.name == second.name
        && first.piece.position / BLOCK_BYTES == second.piece.position / BLOCK_BYTES
        && second.piece.position.saturating_sub(end_position(first)) <= GAP_BYTES_MAX
}

fn end_position(stored: &StoredPiece) -> u64 {
    stored.piece.position.saturating_add(stored.piece.length)
}

/// Reads sections of one object with one request.
async fn read_run(store: &ObjectStore, run: &mut [&mut StoredPiece]) -> Result<(), BackupError> {
    let Some((name, start)) = run
        .first()
        .map(|first| (first.name.clone(), first.piece.position))
    else {
        return Ok(());
    };
    let end = run
        .iter()
        .map(|stored| end_position(stored))
        .max()
        .unwrap_or(start);
    let bytes = store.get_range(&name, start..end).await?;
    for stored in run {
        let at = |position: u64| usize::try_from(position.saturating_sub(start)).unwrap_or(usize::MAX);
        let content = bytes.get(at(stored.piece.position)..at(end_position(stored)));
        // A slice would keep the gaps in memory.
        stored.content = content.map(Bytes::copy_from_slice);
    }
    Ok(())
}
