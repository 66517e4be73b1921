//! Uploads the records that are not in the object store yet: one object for all partitions of this broker.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::partition::Partition;
use strom_object_store::{ObjectStore, Upload as ObjectUpload};
use strom_remote_log::backup::{IncrementSection, IncrementsIndex};
use strom_remote_log::{SegmentId, SegmentIndexer, Upload};
use strom_runtime::join;
use strom_types::{LeaderEpoch, Offset};
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::Backup;
use super::error::BackupError;

/// Records of one partition, which the broker has led in this epoch.
pub(super) struct RecordRange {
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) offsets: Range<Offset>,
    /// Leader epochs of the log.
    pub(super) history: Vec<(LeaderEpoch, Offset)>,
}

/// An object with records of several partitions, which is being uploaded. It uses at most 64 MiB of memory.
pub(super) struct IncrementsObject {
    object: ObjectUpload,
    index: IncrementsIndex,
    position: u64,
    /// Whose rate limit applies, if any.
    limit: Option<Backup>,
}

impl IncrementsObject {
    pub(super) fn begin(store: &ObjectStore, name: &str) -> Self {
        IncrementsObject {
            object: store.upload(name),
            index: IncrementsIndex::default(),
            position: 0,
            limit: None,
        }
    }

    /// Applies `remote.log.manager.copy.max.bytes.per.second`.
    pub(super) fn with_rate_limit(mut self, backup: &Backup) -> Self {
        self.limit = Some(backup.clone());
        self
    }

    /// Returns the size of the records.
    pub(super) async fn add(&mut self, range: RecordRange) -> Result<u64, BackupError> {
        let id = SegmentId {
            base_offset: range.offsets.start,
            leader_epoch: range.leader_epoch,
            uuid: Uuid::nil(),
        };
        let upload = Upload {
            id,
            end_offset: range.offsets.end,
        };
        let mut indexer = SegmentIndexer::new(upload);
        while indexer.next_offset() < upload.end_offset {
            let records;
            (indexer, records) = read_piece(range.partition.clone(), indexer, upload).await?;
            if records.is_empty() {
                break;
            }
            if let Some(backup) = &self.limit {
                backup.wait_for_rate(records.len() as u64).await;
            }
            self.object.write(records).await?;
        }
        let (length, last_epoch) = indexer.finish_increment();
        let known_epoch = range
            .history
            .last()
            .map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
        if last_epoch > known_epoch {
            return Err(BackupError::LeadershipLost {
                topic: range.partition.topic().to_string(),
                partition: range.partition.key().partition,
            });
        }
        let bytes = self.position..self.position + length;
        self.position = bytes.end;
        let section = IncrementSection::new(range.partition.key(), range.offsets, bytes, &range.history);
        self.index.sections.push(section);
        Ok(length)
    }

    pub(super) async fn finish(mut self) -> Result<(), BackupError> {
        self.object.write(self.index.encode()).await?;
        self.object.finish().await?;
        Ok(())
    }
}

async fn read_piece(
    partition: Arc<Partition>,
    indexer: SegmentIndexer,
    upload: Upload,
) -> Result<(SegmentIndexer, Bytes), BackupError> {
    let read = move || partition.read_for_upload(indexer, upload.end_offset);
    join(spawn_blocking(read)).await
}
