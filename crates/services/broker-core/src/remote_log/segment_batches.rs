//! Reads a whole segment from the object store, without the disk cache, and checks all of it.

use std::fmt::Display;

use strom_object_store::{Error, ObjectStore};
use strom_records::{Batch, BatchHeader, BatchIter};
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
        SegmentFooter::decode(&bytes).map_err(|error| self.damaged(&error))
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
            if !batches.is_empty() {
                return Ok(Some(batches));
            }
        }
        Err(self.damaged(&format!("the batch at position {position} is incomplete")))
    }

    /// `local` has some of the segment's batches from a replica's disk. Another log's object can match the manifest, but not these.
    pub async fn verify(mut self, local: &[BatchHeader]) -> Result<(), Error> {
        self.footer().await?;
        while let Some(batches) = self.next_batches().await? {
            let is_foreign = |batch: &Batch| local.iter().any(|local| contradicts(&batch.header, local));
            if batches.iter().any(is_foreign) {
                return Err(self.damaged(&"its records are not those of the local log"));
            }
        }
        match self.checked.matches(&self.segment) {
            true => Ok(()),
            false => Err(self.damaged(&"its records are not those that the manifest describes")),
        }
    }

    fn damaged(&self, cause: &dyn Display) -> Error {
        Error::Damaged {
            name: self.name.clone(),
            cause: cause.to_string(),
        }
    }
}

/// Either replica may have given up damaged records. They leave an empty batch or a transaction marker, which is not compared.
fn contradicts(remote: &BatchHeader, local: &BatchHeader) -> bool {
    let is_whole = |batch: &BatchHeader| batch.record_count > batch.last_offset_delta && !batch.is_control();
    let overlaps = (remote.base_offset..remote.next_offset()).contains(&local.base_offset);
    overlaps && is_whole(remote) && is_whole(local) && remote.crc != local.crc
}
