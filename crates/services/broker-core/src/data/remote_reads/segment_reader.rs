//! Reads record batches from one segment in the object store.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use strom_object_store::{CacheReader, CachedObject};
use strom_records::{Batch, BatchHeader, BatchIter, HEADER_LEN, HeaderError, find_timestamp};
use strom_remote_log::{
    AbortedTransaction, FOOTER_BYTES_MAX, FormatError, PartitionFolder, RemoteSegment, SegmentFooter,
};
use strom_types::Offset;
use thiserror::Error;

use super::super::MESSAGE_BYTES_MAX;
use super::footer_cache::FooterCache;

/// Number of bytes read at a time to find a batch. Entries of a footer's index are hardly ever further apart.
const SEEK_BYTES: u64 = 64 << 10;

#[derive(Debug, Error)]
pub(super) enum SegmentError {
    #[error(transparent)]
    Store(#[from] strom_object_store::Error),
    #[error("the footer of {object} is damaged: {source}")]
    Footer { object: Arc<str>, source: FormatError },
    #[error("{object} is damaged at byte {position}: {what}")]
    Damaged {
        object: Arc<str>,
        position: u64,
        what: String,
    },
}

impl SegmentError {
    /// Whether the segment may have left the manifest, and its object was deleted.
    pub(super) fn is_missing(&self) -> bool {
        matches!(
            self,
            SegmentError::Store(strom_object_store::Error::NotFound { .. })
        )
    }
}

/// One segment, with its footer.
pub(super) struct SegmentReader<'a> {
    cache: &'a CacheReader,
    segment: RemoteSegment,
    object: CachedObject,
    footer: Arc<SegmentFooter>,
}

/// Record batches from a segment.
pub(super) struct SegmentRecords {
    pub(super) records: Bytes,
    /// The offset after the last batch.
    pub(super) next_offset: Offset,
    /// Where the last batch ends in the object.
    pub(super) end_position: u64,
}

pub(super) fn object_of(folder: &PartitionFolder, segment: &RemoteSegment) -> CachedObject {
    CachedObject {
        name: folder.name(segment.id.into()).into(),
        bytes: segment.object_len,
    }
}

impl<'a> SegmentReader<'a> {
    /// Fetches the footer, unless `footers` has it.
    pub(super) async fn open(
        cache: &'a CacheReader,
        footers: &FooterCache,
        folder: &PartitionFolder,
        segment: RemoteSegment,
    ) -> Result<Self, SegmentError> {
        let object = object_of(folder, &segment);
        let footer = match footers.get(&object.name) {
            Some(footer) => footer,
            None => footers.insert(&object.name, fetch_footer(cache, &object, &segment).await?),
        };
        Ok(SegmentReader {
            cache,
            segment,
            object,
            footer,
        })
    }

    /// Fetches what a read of `bytes_max` bytes from `offset` on needs, without returning it.
    pub(super) async fn prefetch(&self, offset: Offset, bytes_max: usize) -> Result<(), SegmentError> {
        let from = self.footer.position(offset);
        let to = from.saturating_add(SEEK_BYTES).saturating_add(length(bytes_max));
        let range = from..to.min(self.segment.records_len);
        Ok(self.cache.fetch(&self.object, range).await?)
    }

    /// Whole batches, beginning with the one that contains `offset`, or the first one after it. All together have at
    /// most `bytes_max`, but with `min_one` there is at least one, however large. `None` = there is no batch from
    /// `offset` on.
    pub(super) async fn records(
        &self,
        offset: Offset,
        bytes_max: usize,
        min_one: bool,
    ) -> Result<Option<SegmentRecords>, SegmentError> {
        let from = self.footer.position(offset);
        let contains = |batch: &BatchHeader| batch.last_offset() >= offset;
        let Some((position, first)) = self.seek(from, contains).await? else {
            return Ok(None);
        };
        if first.total_len() > bytes_max && !min_one {
            return Ok(Some(SegmentRecords {
                records: Bytes::new(),
                next_offset: offset,
                end_position: position,
            }));
        }
        let first_end = self.end_of(position, &first)?;
        let end = position.saturating_add(length(bytes_max)).max(first_end);
        let read = self.read(position..end).await?;
        let mut next_offset = offset;
        let mut batches = BatchIter::new(read.clone());
        let mut whole = 0;
        while let Some(batch) = batches.next() {
            let is_after = |batch: &Batch| batch.header.base_offset >= self.segment.end_offset;
            if batch.as_ref().is_ok_and(is_after) {
                break;
            }
            let intact = batch.map_err(|error| error.to_string()).and_then(|batch| {
                batch.verify_crc().map_err(|error| error.to_string())?;
                Ok(batch)
            });
            let batch = match intact {
                Ok(batch) => batch,
                // The intact records come first. The next read begins with the damaged ones.
                Err(_) if whole > 0 => break,
                Err(what) => return Err(self.damaged(position, what)),
            };
            next_offset = batch.header.next_offset();
            whole = batches.position();
        }
        Ok(Some(SegmentRecords {
            records: read.slice(..whole),
            next_offset,
            end_position: position.saturating_add(length(whole)),
        }))
    }

    /// The aborted transactions with a record or their marker in `range`.
    pub(super) fn aborted(&self, range: &Range<Offset>) -> Vec<AbortedTransaction> {
        let overlaps =
            |txn: &&AbortedTransaction| txn.last_offset >= range.start && txn.first_offset < range.end;
        self.footer.aborted.iter().filter(overlaps).copied().collect()
    }

    /// The timestamp and offset of the first record from `from` on with this timestamp or a later one.
    pub(super) async fn find_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(i64, Offset)>, SegmentError> {
        let mut position = self.footer.position_for_timestamp(timestamp);
        let may_have = |batch: &BatchHeader| batch.max_timestamp >= timestamp && batch.last_offset() >= from;
        while let Some((at, header)) = self.seek(position, may_have).await? {
            let end = self.end_of(at, &header)?;
            let batch = Batch::whole(self.read(at..end).await?);
            let batch = batch.map_err(|error| self.damaged(at, error.to_string()))?;
            let found = find_timestamp(&batch, timestamp, from);
            if let Some((offset, timestamp)) = found.map_err(|error| self.damaged(at, error.to_string()))? {
                return Ok((offset < self.segment.end_offset).then_some((timestamp, offset)));
            }
            position = end;
        }
        Ok(None)
    }

    /// Position and header of the first batch at or after `position` that `is_wanted` accepts.
    async fn seek(
        &self,
        mut position: u64,
        is_wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<(u64, BatchHeader)>, SegmentError> {
        while position < self.segment.records_len {
            let piece = self.read(position..position.saturating_add(SEEK_BYTES)).await?;
            let mut at = 0;
            while let Some(rest) = piece.get(at..).filter(|rest| rest.len() >= HEADER_LEN || at == 0) {
                let header = BatchHeader::parse(rest);
                let begins = position.saturating_add(length(at));
                let header = header.map_err(|error: HeaderError| self.damaged(begins, error.to_string()))?;
                if header.base_offset >= self.segment.end_offset {
                    return Ok(None);
                }
                if is_wanted(&header) {
                    return Ok(Some((begins, header)));
                }
                at = at.saturating_add(header.total_len());
            }
            position = position.saturating_add(length(at));
        }
        Ok(None)
    }

    /// Where a batch ends that begins at `position`.
    fn end_of(&self, position: u64, batch: &BatchHeader) -> Result<u64, SegmentError> {
        let end = position.saturating_add(length(batch.total_len()));
        match end <= self.segment.records_len && batch.total_len() <= MESSAGE_BYTES_MAX {
            true => Ok(end),
            false => Err(self.damaged(position, format!("a batch of {} bytes", batch.total_len()))),
        }
    }

    /// Reads records up to the end of the range or of all records.
    async fn read(&self, range: Range<u64>) -> Result<Bytes, SegmentError> {
        let range = range.start..range.end.min(self.segment.records_len);
        Ok(self.cache.read(&self.object, range).await?)
    }

    fn damaged(&self, position: u64, what: String) -> SegmentError {
        SegmentError::Damaged {
            object: self.object.name.clone(),
            position,
            what,
        }
    }
}

async fn fetch_footer(
    cache: &CacheReader,
    object: &CachedObject,
    segment: &RemoteSegment,
) -> Result<SegmentFooter, SegmentError> {
    let range = segment.records_len..segment.object_len;
    if range.end - range.start > FOOTER_BYTES_MAX {
        return Err(SegmentError::Damaged {
            object: object.name.clone(),
            position: range.start,
            what: format!("a footer of {} bytes", range.end - range.start),
        });
    }
    let bytes = cache.read(object, range).await?;
    segment
        .decode_footer(&bytes)
        .map_err(|source| SegmentError::Footer {
            object: object.name.clone(),
            source,
        })
}

fn length(bytes: usize) -> u64 {
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
