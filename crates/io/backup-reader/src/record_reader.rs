//! Reads record batches from the pieces of a log.

use std::vec;

use bytes::Bytes;
use strom_object_store::ObjectStore;
use strom_records::{BatchHeader, BatchIter};
use strom_remote_log::backup::LogPiece;
use strom_types::Offset;

use crate::error::BackupError;

/// Bytes to read at a time. A larger batch is still read whole.
const READ_BYTES: u64 = 4 << 20;
/// No valid batch is larger.
const BATCH_BYTES_MAX: usize = 128 << 20;

/// Whole batches with intact CRCs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredRecords {
    pub records: Bytes,
    /// Offset of the first record. It may be below the log start.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
}

/// Created by [`PartitionLog::records`](crate::PartitionLog::records).
pub struct RecordReader {
    store: ObjectStore,
    pieces: vec::IntoIter<(String, LogPiece)>,
    current: Option<PieceReader>,
    /// The offset after the last record that was returned.
    end: Offset,
}

struct PieceReader {
    name: String,
    piece: LogPiece,
    /// Bytes of the piece that were read.
    position: u64,
    /// Bytes to read next.
    wanted: u64,
}

impl RecordReader {
    pub(crate) fn new(store: ObjectStore, pieces: Vec<(String, LogPiece)>) -> Self {
        RecordReader {
            store,
            pieces: pieces.into_iter(),
            current: None,
            end: 0,
        }
    }

    /// The next batches, about 4 MiB. `None` at the end of the log. After an error, it can be called again to retry.
    pub async fn next_records(&mut self) -> Result<Option<StoredRecords>, BackupError> {
        loop {
            let Some(reader) = &mut self.current else {
                let Some((name, mut piece)) = self.pieces.next() else {
                    return Ok(None);
                };
                // Two segments have the same batch if one begins inside it.
                piece.start = piece.start.max(self.end);
                self.current = Some(PieceReader {
                    name,
                    piece,
                    position: 0,
                    wanted: READ_BYTES,
                });
                continue;
            };
            match reader.next_records(&self.store).await? {
                Some(records) => {
                    self.end = records.next_offset;
                    return Ok(Some(records));
                }
                None => self.current = None,
            }
        }
    }

    /// Skips the rest of an object that is damaged.
    pub fn skip_piece(&mut self) {
        self.current = None;
    }
}

/// What a part of an object contains.
struct Selection {
    records: Option<StoredRecords>,
    /// Bytes of whole batches. 0 = the first batch is not complete.
    bytes: u64,
    /// All further batches are beyond the end of the piece.
    is_last: bool,
}

impl PieceReader {
    async fn next_records(&mut self, store: &ObjectStore) -> Result<Option<StoredRecords>, BackupError> {
        while self.position < self.piece.length {
            let end = self.position.saturating_add(self.wanted).min(self.piece.length);
            let range = (self.piece.position + self.position)..(self.piece.position + end);
            let bytes = store.get_range(&self.name, range).await?;
            let selection = self.select(&bytes)?;
            if selection.is_last {
                self.position = self.piece.length;
            } else if selection.bytes == 0 {
                self.wanted = self.size_of_first(&bytes)?;
            } else {
                self.position = self.position.saturating_add(selection.bytes);
                self.wanted = READ_BYTES;
            }
            if selection.records.is_some() {
                return Ok(selection.records);
            }
        }
        Ok(None)
    }

    /// Selects the batches that belong to the piece.
    fn select(&self, bytes: &Bytes) -> Result<Selection, BackupError> {
        let mut batches = BatchIter::new(bytes.clone());
        let mut selected = 0..0;
        let mut offsets = None;
        let mut is_last = false;
        loop {
            let begins = batches.position();
            let Some(batch) = batches.next() else { break };
            let damaged = |cause: String| self.damaged(begins, cause);
            let batch = batch.map_err(|error| damaged(error.to_string()))?;
            let header = &batch.header;
            is_last = header.base_offset >= self.piece.end;
            if is_last {
                break;
            }
            if header.next_offset() <= self.piece.start {
                continue;
            }
            batch.verify_crc().map_err(|error| damaged(error.to_string()))?;
            let (base_offset, _) = offsets.unwrap_or((header.base_offset, 0));
            if offsets.replace((base_offset, header.next_offset())).is_none() {
                selected.start = begins;
            }
            selected.end = batches.position();
        }
        Ok(Selection {
            records: offsets.map(|(base_offset, next_offset)| StoredRecords {
                records: bytes.slice(selected),
                base_offset,
                next_offset,
            }),
            bytes: batches.position() as u64,
            is_last,
        })
    }

    /// The size of a batch that was not read whole.
    fn size_of_first(&self, bytes: &Bytes) -> Result<u64, BackupError> {
        let header = BatchHeader::parse(bytes).map_err(|error| self.damaged(0, error.to_string()))?;
        let size = header.total_len() as u64;
        if header.total_len() > BATCH_BYTES_MAX || size > self.piece.length - self.position {
            return Err(self.damaged(0, format!("a batch of {size} bytes")));
        }
        Ok(size)
    }

    fn damaged(&self, at: usize, cause: String) -> BackupError {
        BackupError::Records {
            name: self.name.clone(),
            position: (self.piece.position + self.position).saturating_add(at as u64),
            cause,
        }
    }
}

#[cfg(test)]
mod tests {
    use strom_remote_log::backup::{IncrementsId, PieceObject};
    use strom_types::{BrokerId, MetadataOffset};
    use uuid::Uuid;

    use super::*;
    use crate::tests::batches;

    #[tokio::test]
    async fn a_batch_of_two_pieces_is_returned_once() {
        let store = ObjectStore::in_memory();
        let object = PieceObject::Increments(IncrementsId {
            index: MetadataOffset(1),
            broker: BrokerId(1),
            uuid: Uuid::nil(),
            compacted: false,
        });
        let mut pieces = Vec::new();
        // Batches have two records. The second piece begins at the last record of the first one's last batch.
        for (name, offsets, start, end) in [("one", 0..4, 0, 3), ("two", 2..8, 3, 8)] {
            let records = batches(offsets, 10);
            let piece = LogPiece {
                object,
                position: 0,
                length: records.len() as u64,
                start,
                end,
            };
            store.put(name, records).await.unwrap();
            pieces.push((name.to_owned(), piece));
        }
        let mut reader = RecordReader::new(store, pieces);
        let mut read = Vec::new();
        while let Some(found) = reader.next_records().await.unwrap() {
            read.push((found.base_offset, found.next_offset));
        }
        assert_eq!(read, [(0, 4), (4, 8)]);
    }
}
