//! Restores deleted records from the object store. A tiered topic gets them there, so they need no space on the disks.
//!
//! Segments are rewritten instead of copied. Their batches and aborted transactions have the ids of the original
//! producers, and a transaction may continue in the local log, which has the ids of a copy.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_backup_reader::{StoredRecords, refuse_other_segment};
use strom_broker_core::remote_log::manifests::{ManifestReader, is_unreadable};
use strom_broker_core::remote_log::{RemoteStorage, SegmentBatches};
use strom_log::snapshot_stable_offset;
use strom_object_store::Error as StoreError;
use strom_proto::v1;
use strom_records::{NO_TIMESTAMP, copied_producer_id, with_copied_producers};
use strom_remote_log::{
    IndexError, Manifest, SegmentId, SegmentIndexer, SegmentSlice, SegmentState, Upload, UploadedSegment,
};
use strom_trash::Reason;
use strom_types::{MetadataOffset, Offset, TopicIdPartition};

use super::Restores;
use super::filling::LogFilling;
use super::first_batch::starting_at;
use super::remote_segments::{manifest_id, newest_manifest};
use super::sources::RestoreError;
use super::trash_space::wait_for_room;

/// Segments that are searched for a producer snapshot.
const FOOTERS_MAX: usize = 50;

/// One attempt for one partition.
struct ObjectRestore<'a> {
    restores: &'a Restores,
    storage: &'a RemoteStorage,
    source: ManifestReader,
    filling: &'a LogFilling,
}

impl Restores {
    /// Brings the log to `from.remote_end_offset`. Continues where an earlier attempt has stopped.
    pub(super) async fn restore_objects(
        &self,
        key: TopicIdPartition,
        source: TopicIdPartition,
        from: &v1::TrashSource,
        filling: &LogFilling,
    ) -> Result<(), RestoreError> {
        let (offsets, log_end) = (
            from.start_offset..from.remote_end_offset,
            filling.log.log_end_offset(),
        );
        if log_end.max(offsets.start) >= offsets.end {
            return Ok(());
        }
        let storage = self.broker.context().remote_storage();
        let storage = storage.ok_or(RestoreError::WithoutStore)?;
        let restore = ObjectRestore {
            restores: self,
            storage,
            source: ManifestReader::new(storage.requests(), &storage.cluster_id, source),
            filling,
        };
        let slices = restore.slices(key, offsets.clone()).await?;
        let config = self
            .broker
            .partitions()
            .topic_config(&self.broker.metadata().image(), key.topic_id);
        if config.remote_log.is_readable() && log_end <= offsets.start {
            Box::pin(restore.copy_stable(key, &slices, config.history.tiering_changed_at)).await?;
        }
        Box::pin(restore.append_rest(&slices, offsets)).await
    }
}

impl ObjectRestore<'_> {
    async fn slices(
        &self,
        key: TopicIdPartition,
        offsets: Range<Offset>,
    ) -> Result<Vec<SegmentSlice>, RestoreError> {
        let manifest = newest_manifest(&self.restores.broker, &self.source).await?;
        let image = self.restores.broker.metadata().image();
        let trash = image
            .topic_restore(key.topic_id)
            .and_then(|restore| restore.trash.as_ref());
        Ok(
            match trash.is_some_and(|trash| trash.reason() == Reason::Truncated) {
                true => manifest.diverged_slices(offsets),
                false => manifest.slices(offsets),
            },
        )
    }

    /// Gives the new log a remote part, and lets its local log begin after that.
    async fn copy_stable(
        &self,
        key: TopicIdPartition,
        slices: &[SegmentSlice],
        tiered_since: MetadataOffset,
    ) -> Result<(), RestoreError> {
        let (storage, stable_end) = (self.storage, stable_end(&self.source, slices).await?);
        let target = ManifestReader::new(storage.uploads(), &storage.cluster_id, key);
        let listed = target.store.list_all(target.folder.as_str()).await?;
        let existing: BTreeMap<_, _> = listed.into_iter().map(|one| (one.name.clone(), one)).collect();
        let count = slices.partition_point(|slice| slice.offsets.end <= stable_end);
        let mut manifest = Manifest::empty(key, manifest_id(self.filling.epoch, count));
        (manifest.log_start, manifest.provenance.tiered_since) = (self.filling.log_start, tiered_since);
        for slice in slices.iter().take(count) {
            self.accept_loss(manifest.end()..slice.offsets.start).await?;
            // Clients do not read across a gap between segments, so it becomes a part of the next one.
            let id = SegmentId {
                base_offset: manifest.end(),
                ..slice.segment.id
            };
            let earlier = match existing.get(&target.folder.name(id.into())) {
                Some(object) => target.segment(id, object).await?,
                None => None,
            };
            let _permit = storage.segment_reads.acquire().await;
            let copied = match earlier {
                Some(copied) => Ok(copied),
                None => rewrite(&self.source, slice, &target, id, self.filling.log_start).await,
            };
            match copied {
                Ok(mut copied) => {
                    copied.segment.newest_ms =
                        copy_newest_ms(copied.segment.newest_ms, slice.segment.newest_ms);
                    self.restores.progress().add_bytes(copied.segment.records_len);
                    manifest.append(&copied);
                }
                Err(RestoreError::Store(error)) if self.may_skip(&error, slice) => {}
                Err(error) => return Err(error),
            }
        }
        if manifest.segments.is_empty() {
            return Ok(());
        }
        let mut object = target.store.upload(&target.folder.name(manifest.id.into()));
        object.write(manifest.encode().into()).await?;
        object.finish().await?;
        self.restores.record_manifest(&manifest).await?;
        Ok(self.filling.begin_after(manifest.end()).await?)
    }

    /// Appends the records that the log lacks to its local part.
    async fn append_rest(&self, slices: &[SegmentSlice], offsets: Range<Offset>) -> Result<(), RestoreError> {
        let filling = self.filling;
        let mut next = filling.log.log_end_offset().max(offsets.start);
        for slice in slices {
            if slice.offsets.end <= next {
                continue;
            }
            self.skip(next..slice.offsets.start).await?;
            next = match self.append_slice(slice).await {
                Ok(()) => slice.offsets.end,
                Err(RestoreError::Store(error)) if self.may_skip(&error, slice) => {
                    filling.log.log_end_offset().max(slice.offsets.start)
                }
                Err(error) => return Err(error),
            };
        }
        self.skip(next..offsets.end).await?;
        filling.extend_to(offsets.end).await
    }

    async fn append_slice(&self, slice: &SegmentSlice) -> Result<(), RestoreError> {
        let name = self.source.folder.name(slice.segment.id.into());
        refuse_other_segment(&self.source.store, &name, &slice.segment).await?;
        let mut reader = batches_of(&self.source, slice);
        while let Some(batches) = reader.next_batches().await? {
            let (from, mut parts) = (
                self.filling.log.log_end_offset().max(slice.offsets.start),
                Vec::new(),
            );
            for batch in batches {
                let (base_offset, next_offset) = (batch.header.base_offset, batch.header.next_offset());
                if from < next_offset && base_offset < slice.offsets.end {
                    self.restores.progress().add_bytes(batch.bytes.len() as u64);
                    parts.push(StoredRecords {
                        records: batch.bytes,
                        base_offset,
                        next_offset,
                    });
                }
            }
            let bytes: usize = parts.iter().map(|part| part.records.len()).sum();
            wait_for_room(self.restores, &self.filling.log, bytes as u64, || ()).await?;
            self.filling.append_parts(&mut parts).await?;
        }
        Ok(())
    }

    /// Only an error that names the source proves that its records are lost.
    fn may_skip(&self, error: &StoreError, slice: &SegmentSlice) -> bool {
        let (StoreError::NotFound { name } | StoreError::Damaged { name, .. }) = error else {
            return false;
        };
        self.filling.skips_damage && *name == self.source.folder.name(slice.segment.id.into())
    }

    /// The missing records may include the markers of open transactions.
    async fn skip(&self, missing: Range<Offset>) -> Result<(), RestoreError> {
        if missing.is_empty() {
            return Ok(());
        }
        self.accept_loss(missing.clone()).await?;
        self.filling
            .abort_transactions_before(missing.start, missing.end)
            .await
    }

    async fn accept_loss(&self, missing: Range<Offset>) -> Result<(), RestoreError> {
        if missing.is_empty() {
            return Ok(());
        }
        let (first, last) = (missing.start, missing.end - 1);
        let detail = format!("the offsets {first} to {last} are missing or damaged in the object store");
        match self.filling.skips_damage {
            true => self.filling.losses.report(detail).await,
            false => Err(RestoreError::Waiting(format!(
                "{detail}. To restore the others, restore the topic again with --allow-missing"
            ))),
        }
    }
}

/// A slice may lack the newest record of its segment, and [`SegmentIndexer::matches`] compares the timestamps.
fn copy_newest_ms(own_ms: i64, source_ms: i64) -> i64 {
    if own_ms == NO_TIMESTAMP { source_ms } else { own_ms }
}

fn batches_of(source: &ManifestReader, slice: &SegmentSlice) -> SegmentBatches {
    SegmentBatches::new(source.store.clone(), &source.folder, slice.segment)
}

/// The transactions with records below this offset end within the slices. So the restore aborts none of them, and their
/// outcomes in the footers stay right. Without a snapshot, no transaction is expected to span all searched segments.
async fn stable_end(source: &ManifestReader, slices: &[SegmentSlice]) -> Result<Offset, StoreError> {
    for slice in slices.iter().rev().take(FOOTERS_MAX) {
        let snapshot = match batches_of(source, slice).footer().await {
            Ok(footer) => footer.producers_at(slice.offsets.end),
            Err(error) if is_unreadable(&error) => None,
            Err(error) => return Err(error),
        };
        if let Some(end) = snapshot.and_then(|snapshot| snapshot_stable_offset(&snapshot, slice.offsets.end))
        {
            return Ok(end);
        }
    }
    Ok(slices
        .iter()
        .rev()
        .nth(FOOTERS_MAX)
        .map_or(0, |slice| slice.offsets.end))
}

/// Writes the slice as the segment `id` of another partition. It gets no producer snapshot, because no producer has
/// written to that partition.
async fn rewrite(
    source: &ManifestReader,
    slice: &SegmentSlice,
    target: &ManifestReader,
    id: SegmentId,
    log_start: Offset,
) -> Result<UploadedSegment, RestoreError> {
    let invalid = |error: IndexError| RestoreError::Waiting(format!("cannot copy a segment: {error}"));
    let (mut reader, end_offset) = (batches_of(source, slice), slice.offsets.end);
    let mut aborted = reader.footer().await?.aborted;
    for transaction in &mut aborted {
        transaction.producer_id = copied_producer_id(transaction.producer_id);
    }
    let mut object = target.store.upload(&target.folder.name(id.into()));
    let mut indexer = SegmentIndexer::new(Upload { id, end_offset });
    while let Some(batches) = reader.next_batches().await? {
        let mut records = Vec::new();
        for batch in batches {
            if slice.offsets.contains(&batch.header.last_offset()) {
                let read = StoredRecords {
                    base_offset: batch.header.base_offset,
                    next_offset: batch.header.next_offset(),
                    records: batch.bytes,
                };
                records.extend_from_slice(&starting_at(read, log_start).records);
            }
        }
        if !records.is_empty() {
            let records = with_copied_producers(&records.into());
            indexer.push(&records).map_err(invalid)?;
            object.write(records).await?;
        }
    }
    let state = SegmentState {
        aborted,
        producers: None,
    };
    let (footer, uploaded) = indexer.finish(state).map_err(invalid)?;
    object.write(footer).await?;
    object.finish().await?;
    Ok(uploaded)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use strom_object_store::ObjectStore;
    use strom_records::{BatchBuilder, NewRecord, patch_in_place};
    use strom_remote_log::AbortedTransaction;
    use strom_types::{LeaderEpoch, ProducerEpoch, ProducerId, TopicId};

    use super::*;

    #[test]
    fn only_a_copy_without_a_timestamp_inherits_one() {
        assert_eq!(copy_newest_ms(5, 9), 5);
        assert_eq!(copy_newest_ms(NO_TIMESTAMP, 9), 9);
    }

    #[tokio::test]
    async fn a_rewritten_segment_keeps_its_aborted_transactions_without_the_original_producers() {
        let store = ObjectStore::in_memory();
        let [source, target] = [1, 2].map(|topic| {
            let key = TopicIdPartition::new(TopicId::from_bytes([topic; 16]), 0);
            ManifestReader::new(store.clone(), "c", key)
        });
        let (producer_id, leader_epoch) = (ProducerId(7), LeaderEpoch(1));
        let id = SegmentId {
            base_offset: 0,
            leader_epoch,
            uuid: uuid::Uuid::nil(),
        };
        let (mut indexer, mut object) = (SegmentIndexer::new(Upload { id, end_offset: 6 }), Vec::new());
        for offset in [0, 2, 4] {
            let mut builder = BatchBuilder::new().producer(producer_id, ProducerEpoch(0), 0);
            builder.push(&NewRecord::default()).unwrap();
            builder.push(&NewRecord::default()).unwrap();
            let batch = BytesMut::from(&builder.build().unwrap()[..]);
            let batch = patch_in_place(batch, offset, leader_epoch).unwrap();
            indexer.push(&batch).unwrap();
            object.extend_from_slice(&batch);
        }
        let state = SegmentState {
            aborted: vec![AbortedTransaction {
                producer_id,
                first_offset: 0,
                last_offset: 9,
            }],
            producers: Some("snapshot".into()),
        };
        let (footer, uploaded) = indexer.finish(state).unwrap();
        object.extend_from_slice(&footer);
        store
            .put(&source.folder.name(id.into()), object.into())
            .await
            .unwrap();

        let slice = SegmentSlice {
            segment: uploaded.segment,
            // It begins inside the second batch.
            offsets: 3..4,
        };
        let id = SegmentId { base_offset: 3, ..id };
        let copied = rewrite(&source, &slice, &target, id, 3).await.unwrap();
        let mut reader = SegmentBatches::new(store, &target.folder, copied.segment);
        let footer = reader.footer().await.unwrap();
        let batches = reader.next_batches().await.unwrap().unwrap();
        assert_eq!((batches.len(), batches[0].header.base_offset), (1, 3));
        assert_eq!(batches[0].header.record_count, 1);
        assert_ne!(batches[0].header.producer_id, producer_id);
        assert_eq!(batches[0].header.producer_id, footer.aborted[0].producer_id);
        assert_eq!(footer.producers, None);
    }
}
