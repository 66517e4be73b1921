//! Reads a whole segment from the object store, without the disk cache, and checks all of it.

use std::fmt::Display;

use strom_object_store::{Error, ObjectStore};
use strom_records::{Batch, BatchIter};
use strom_remote_log::{PartitionFolder, RemoteSegment, SegmentFooter, SegmentIndexer, Upload};
use strom_types::Offset;

/// The later sizes are for batches that do not fit into the earlier ones.
const READ_BYTES: [u64; 3] = [4 << 20, 32 << 20, 256 << 20];

/// All methods return [`Error::Damaged`] for a wrong checksum, length or order.
pub struct SegmentBatches {
    store: ObjectStore,
    name: String,
    segment: RemoteSegment,
    checked: SegmentIndexer,
}

impl SegmentBatches {
    pub fn new(store: ObjectStore, folder: &PartitionFolder, segment: RemoteSegment) -> Self {
        SegmentBatches {
            store,
            name: folder.name(segment.id.into()),
            segment,
            checked: SegmentIndexer::new(Upload {
                id: segment.id,
                end_offset: Offset::MAX,
            }),
        }
    }

    pub async fn footer(&self) -> Result<SegmentFooter, Error> {
        let range = self
            .segment
            .footer_range()
            .map_err(|error| self.damaged(&error))?;
        let bytes = self.store.get_range(&self.name, range).await?;
        self.segment
            .decode_footer(&bytes)
            .map_err(|error| self.damaged(&error))
    }

    /// `None` at the end of the object, which may be after the segment's end offset.
    pub async fn next_batches(&mut self) -> Result<Option<Vec<Batch>>, Error> {
        let (position, end) = (self.checked.records_len(), self.segment.records_len);
        if position >= end {
            return Ok(None);
        }
        for bytes in READ_BYTES {
            let range = position..end.min(position.saturating_add(bytes));
            let read = self.store.get_range(&self.name, range).await?;
            let batches: Result<Vec<Batch>, _> = BatchIter::new(read).collect();
            let batches = batches.map_err(|error| self.damaged(&error))?;
            for batch in &batches {
                // The CRC does not cover the base offset.
                let expected = self.checked.next_offset();
                if !self.segment.has_gaps
                    && batch.header.base_offset >= self.segment.end_offset.max(expected + 1)
                {
                    return Err(self.damaged(&format!("the batch with offset {expected} is missing")));
                }
                self.checked
                    .push(&batch.bytes)
                    .map_err(|error| self.damaged(&error))?;
            }
            if self.checked.records_len() >= end && self.segment.batches_crc.is_some() {
                self.check_all_records()?;
            }
            if !batches.is_empty() {
                return Ok(Some(batches));
            }
        }
        Err(self.damaged(&format!("the batch at position {position} is incomplete")))
    }

    /// Fails unless the object is the one that was uploaded. If the store itself notices damage, the footer proves that.
    pub async fn verify(mut self) -> Result<(), Error> {
        // The footer still has the checksum if an older release has dropped it from the manifest.
        self.segment.batches_crc = self.footer().await?.batches_crc;
        if self.store.has_checksums() {
            return Ok(());
        }
        while self.next_batches().await?.is_some() {}
        self.check_all_records()
    }

    fn check_all_records(&self) -> Result<(), Error> {
        match self.checked.matches(&self.segment) {
            true => Ok(()),
            false => Err(self.damaged(&"its records are not those that were uploaded")),
        }
    }

    fn damaged(&self, cause: &dyn Display) -> Error {
        Error::Damaged {
            name: self.name.clone(),
            cause: cause.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use strom_records::{BatchBuilder, NewRecord};
    use strom_remote_log::{SegmentId, SegmentState};
    use strom_types::{LeaderEpoch, TopicId, TopicIdPartition};
    use uuid::Uuid;

    use super::*;

    /// The records and the footer of a segment with one value.
    fn upload(value: u8) -> (Bytes, Bytes, RemoteSegment) {
        let id = SegmentId {
            base_offset: 0,
            leader_epoch: LeaderEpoch(1),
            uuid: Uuid::from_u128(value.into()),
        };
        let (mut batch, value) = (BatchBuilder::new().leader_epoch(id.leader_epoch), [value]);
        let record = NewRecord {
            value: Some(&value),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
        let records = batch.build().unwrap();
        let mut indexer = SegmentIndexer::new(Upload { id, end_offset: 1 });
        indexer.push(&records).unwrap();
        let (footer, uploaded) = indexer.finish(SegmentState::default()).unwrap();
        (records, footer, uploaded.segment)
    }

    #[tokio::test]
    async fn only_the_uploaded_object_is_verified_even_if_the_manifest_lacks_its_checksum() {
        let ((records, footer, segment), (other_records, other_footer, _)) = (upload(1), upload(2));
        let folder = PartitionFolder::new("c", TopicIdPartition::new(TopicId::from_bytes([9; 16]), 0));
        for (parts, is_intact) in [
            ([records, footer.clone()], true),
            ([other_records.clone(), footer], false),
            ([other_records, other_footer], false),
        ] {
            let (store, name) = (ObjectStore::in_memory(), folder.name(segment.id.into()));
            store.put(&name, parts.concat().into()).await.unwrap();
            for batches_crc in [segment.batches_crc, None] {
                let segment = RemoteSegment {
                    batches_crc,
                    ..segment
                };
                let verified = SegmentBatches::new(store.clone(), &folder, segment)
                    .verify()
                    .await;
                assert_eq!(verified.is_ok(), is_intact, "{verified:?}");
            }
            let read = SegmentBatches::new(store, &folder, segment).next_batches().await;
            assert_eq!(read.is_ok(), is_intact);
        }
    }
}
