//! Uploads an object with records of several partitions: increments, or the copy of a compacted log.

use std::sync::Arc;

use strom_backup::{Increment, IncrementSection, IncrementsIndex};
use strom_broker_core::partition::Partition;
use strom_log::RecordHold;
use strom_object_store::{ObjectStore, Upload as ObjectUpload};
use strom_remote_log::{SegmentId, SegmentIndexer, Upload};
use strom_tasks::join;
use tokio::task::spawn_blocking;
use uuid::Uuid;

use super::Backup;
use super::error::BackupError;
use super::held_partition::led_high_watermark;

/// An object with records of several partitions, which is being uploaded. It needs 64 MiB of memory.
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
    pub(super) async fn add(
        &mut self,
        increment: Increment,
        partition: &Arc<Partition>,
        held: RecordHold,
    ) -> Result<u64, BackupError> {
        let id = SegmentId {
            base_offset: increment.offsets.start,
            leader_epoch: increment.leader_epoch,
            uuid: Uuid::nil(),
        };
        let (end_offset, held) = (increment.offsets.end, Arc::new(held));
        let mut indexer = SegmentIndexer::new(Upload { id, end_offset });
        while indexer.next_offset() < end_offset {
            let (source, held) = (partition.clone(), held.clone());
            let read = move || source.read_for_upload::<BackupError>(&held, indexer, end_offset);
            let records;
            (indexer, records) = join(spawn_blocking(read)).await?;
            // A follower may truncate its log, and then has other records or none.
            led_high_watermark(partition, increment.leader_epoch)?;
            if records.is_empty() {
                break;
            }
            if let Some(backup) = &self.limit {
                backup.wait_for_rate(records.len() as u64).await;
            }
            self.object.write(records).await?;
        }
        let length = indexer.records_len();
        let bytes = self.position..self.position + length;
        self.position = bytes.end;
        let section = IncrementSection::new(
            increment.partition,
            increment.offsets,
            bytes,
            &increment.leader_epochs,
        );
        self.index.sections.push(section);
        Ok(length)
    }

    pub(super) async fn finish(mut self) -> Result<(), BackupError> {
        self.object.write(self.index.encode()).await?;
        self.object.finish().await?;
        Ok(())
    }
}
