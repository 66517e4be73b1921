//! Reads record batches from the pieces of a log, and requests the next bytes in advance.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use strom_backup::{LogPiece, PieceObject};
use strom_object_store::{Error as StoreError, ObjectStore};
use strom_records::{BatchHeader, BatchIter};
use strom_remote_log::RemoteSegment;
use strom_types::Offset;

use crate::error::BackupError;
use crate::footer::refuse_other_segment;
use crate::partition_log::StoredPiece;

/// Bytes that one request reads. With 2 MiB, SeaweedFS needs nearly twice the CPU time. More than this saves little.
const READ_BYTES: u64 = 4 << 20;
/// Limits of what is requested in advance.
const AHEAD_BYTES_MAX: u64 = 8 << 20;
const AHEAD_REQUESTS_MAX: usize = 16;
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

pub(crate) struct PieceReader {
    store: ObjectStore,
    /// The first one is being read.
    pieces: VecDeque<StoredPiece>,
    /// Bytes of the first piece that have arrived.
    position: u64,
    /// The last ones of these bytes, which are the beginning of a batch.
    incomplete: Bytes,
    /// The offset after the last whole batch among these bytes.
    piece_offset: Offset,
    /// Earlier records are not wanted, or were returned. Two segments have the same batch if one begins inside it.
    next_offset: Offset,
    ahead: ReadAhead,
}

/// Requests for the bytes after those that have arrived. Each piece has at least one.
#[derive(Default)]
struct ReadAhead {
    requests: FuturesOrdered<BoxFuture<'static, Result<Bytes, StoreError>>>,
    bytes: u64,
    /// Where the next request begins: the index of a piece, and a position in it.
    piece: usize,
    position: u64,
}

/// What a part of an object contains.
struct Selection {
    records: Option<StoredRecords>,
    /// The bytes after the last whole batch.
    incomplete: Bytes,
    /// The offset after that batch.
    piece_offset: Offset,
    /// All further batches are beyond the end of the piece.
    is_last: bool,
}

impl PieceReader {
    /// Reads the records from an offset on. The first batch may begin earlier.
    pub(crate) fn new(store: ObjectStore, pieces: impl Iterator<Item = StoredPiece>, from: Offset) -> Self {
        PieceReader {
            store,
            pieces: pieces.filter(|stored| stored.piece.end > from).collect(),
            position: 0,
            incomplete: Bytes::new(),
            piece_offset: 0,
            next_offset: from,
            ahead: ReadAhead::default(),
        }
    }

    /// The piece that is being read, and the later ones.
    pub(crate) fn pieces(&self) -> &VecDeque<StoredPiece> {
        &self.pieces
    }

    /// The first offset that is still to be read.
    pub(crate) fn next_offset(&self) -> Offset {
        let start = self.pieces.front().map_or(0, |stored| stored.piece.start);
        self.next_offset.max(start)
    }

    /// `None` after the last piece. After an error, it can be called again to retry.
    pub(crate) async fn next_records(&mut self) -> Result<Option<StoredRecords>, BackupError> {
        loop {
            self.request_ahead();
            let Some(read) = self.ahead.requests.next().await else {
                return Ok(None);
            };
            match read
                .map_err(BackupError::from)
                .and_then(|bytes| self.receive(bytes))
            {
                Ok(None) => {}
                Ok(records) => return Ok(records),
                Err(error) => {
                    self.cancel_requests();
                    return Err(error);
                }
            }
        }
    }

    /// Drops the rest of the piece that is being read, and returns the offset after it.
    pub(crate) fn skip_piece(&mut self) -> Offset {
        let end = self.end_piece();
        self.cancel_requests();
        end
    }

    fn end_piece(&mut self) -> Offset {
        (self.position, self.incomplete, self.piece_offset) = (0, Bytes::new(), 0);
        self.ahead.piece = self.ahead.piece.saturating_sub(1);
        self.pieces
            .pop_front()
            .map_or(self.next_offset, |stored| stored.piece.end)
    }

    fn cancel_requests(&mut self) {
        self.ahead = ReadAhead {
            position: self.position,
            ..ReadAhead::default()
        };
    }

    fn request_ahead(&mut self) {
        let ahead = &mut self.ahead;
        while ahead.bytes < AHEAD_BYTES_MAX
            && ahead.requests.len() < AHEAD_REQUESTS_MAX
            && let Some(StoredPiece {
                name, piece, content, ..
            }) = self.pieces.get(ahead.piece)
        {
            let (request, end) = match content {
                Some(content) => (ready(Ok(content.clone())).boxed(), piece.length),
                None => {
                    let end = ahead.position.saturating_add(READ_BYTES).min(piece.length);
                    let range = (piece.position + ahead.position)..(piece.position + end);
                    let (store, name) = (self.store.clone(), name.clone());
                    let unchecked = unchecked_segment(piece, ahead.position);
                    let request = async move {
                        if let Some(segment) = unchecked {
                            refuse_other_segment(&store, &name, &segment).await?;
                        }
                        store.get_range(&name, range).await
                    };
                    (request.boxed(), end)
                }
            };
            ahead.requests.push_back(request);
            ahead.bytes += end - ahead.position + footer_bytes(piece, ahead.position);
            (ahead.piece, ahead.position) = match end < piece.length {
                true => (ahead.piece, end),
                false => (ahead.piece + 1, 0),
            };
        }
    }

    /// Takes the next bytes of the first piece. Changes nothing if they are damaged.
    fn receive(&mut self, bytes: Bytes) -> Result<Option<StoredRecords>, BackupError> {
        let Some(stored) = self.pieces.front() else {
            return Ok(None);
        };
        let received = bytes.len() as u64;
        let remaining = stored.piece.length.saturating_sub(self.position + received);
        let bytes = match self.incomplete.is_empty() {
            true => bytes,
            false => Bytes::from([self.incomplete.as_ref(), bytes.as_ref()].concat()),
        };
        let selection = self.select(stored, &bytes, remaining)?;
        let requested = received + footer_bytes(&stored.piece, self.position);
        self.ahead.bytes = self.ahead.bytes.saturating_sub(requested);
        if let Some(records) = &selection.records {
            self.next_offset = records.next_offset;
        }
        if remaining == 0 {
            self.end_piece();
        } else if selection.is_last {
            self.skip_piece();
        } else {
            self.position += received;
            (self.incomplete, self.piece_offset) = (selection.incomplete, selection.piece_offset);
        }
        Ok(selection.records)
    }

    /// Selects the batches that belong to the piece. `remaining` bytes of it follow.
    fn select(&self, stored: &StoredPiece, bytes: &Bytes, remaining: u64) -> Result<Selection, BackupError> {
        let start = (stored.piece.position + self.position).saturating_sub(self.incomplete.len() as u64);
        let damaged = |at: usize, cause: String| BackupError::Records {
            name: stored.name.clone(),
            position: start.saturating_add(at as u64),
            cause,
        };
        let mut batches = BatchIter::new(bytes.clone());
        let (mut selected, mut offsets, mut is_last) = (0..0, None, false);
        let mut piece_offset = self.piece_offset;
        loop {
            let begins = batches.position();
            let Some(batch) = batches.next() else { break };
            let batch = batch.map_err(|error| damaged(begins, error.to_string()))?;
            let header = &batch.header;
            // The CRC does not cover the base offset, so only the next batch confirms that a batch is beyond the end.
            if header.base_offset < piece_offset {
                let cause = format!("the offsets fall from {piece_offset} to {}", header.base_offset);
                return Err(damaged(begins, cause));
            }
            is_last = piece_offset >= stored.piece.end;
            if is_last {
                break;
            }
            // No neighbour confirms the first and the last batch of an object.
            if !stored.written.contains(&header.last_offset()) {
                let cause = format!("a batch cannot have the offset {} here", header.base_offset);
                return Err(damaged(begins, cause));
            }
            piece_offset = header.next_offset();
            if header.base_offset >= stored.piece.end || header.next_offset() <= self.next_offset() {
                continue;
            }
            batch
                .verify_crc()
                .map_err(|error| damaged(begins, error.to_string()))?;
            let (base_offset, _) = offsets.unwrap_or((header.base_offset, 0));
            if offsets.replace((base_offset, header.next_offset())).is_none() {
                selected.start = begins;
            }
            selected.end = batches.position();
        }
        let incomplete = batches.tail().clone();
        if !is_last && !can_be_completed(&incomplete, remaining) {
            return Err(damaged(
                batches.position(),
                "the length of a batch is wrong".to_owned(),
            ));
        }
        Ok(Selection {
            records: offsets.map(|(base_offset, next_offset)| StoredRecords {
                records: bytes.slice(selected),
                base_offset,
                next_offset,
            }),
            incomplete,
            piece_offset,
            is_last,
        })
    }
}

/// The first request for a segment also checks its footer.
fn unchecked_segment(piece: &LogPiece, position: u64) -> Option<RemoteSegment> {
    match piece.object {
        PieceObject::Segment(segment) if position == 0 => Some(segment),
        _ => None,
    }
}

/// What the request at this position reads besides records.
fn footer_bytes(piece: &LogPiece, position: u64) -> u64 {
    let range = unchecked_segment(piece, position).and_then(|segment| segment.footer_range().ok());
    range.map_or(0, |range| range.end.saturating_sub(range.start))
}

/// Whether the rest of a batch can be among the `remaining` bytes.
fn can_be_completed(beginning: &Bytes, remaining: u64) -> bool {
    match BatchHeader::parse(beginning).map(|header| header.total_len()) {
        Ok(size) => size <= BATCH_BYTES_MAX && size.saturating_sub(beginning.len()) as u64 <= remaining,
        Err(_) => beginning.is_empty() || remaining > 0,
    }
}

#[cfg(test)]
mod tests {
    use strom_backup::IncrementsId;
    use strom_types::{BrokerId, MetadataOffset};
    use uuid::Uuid;

    use super::*;
    use crate::tests::batches;

    async fn put(store: &ObjectStore, name: &str, records: Bytes, start: Offset, end: Offset) -> StoredPiece {
        let piece = LogPiece {
            object: PieceObject::Increments(IncrementsId {
                index: MetadataOffset(1),
                broker: BrokerId(1),
                uuid: Uuid::nil(),
                compacted: false,
            }),
            position: 0,
            length: records.len() as u64,
            start,
            end,
        };
        store.put(name, records).await.unwrap();
        StoredPiece {
            name: name.to_owned(),
            piece,
            written: 0..Offset::MAX,
            content: None,
        }
    }

    async fn read_all(
        store: ObjectStore,
        pieces: Vec<StoredPiece>,
    ) -> Result<Vec<StoredRecords>, BackupError> {
        let (mut reader, mut read) = (PieceReader::new(store, pieces.into_iter(), 0), Vec::new());
        while let Some(found) = reader.next_records().await? {
            read.push(found);
        }
        Ok(read)
    }

    #[tokio::test]
    async fn a_batch_of_two_pieces_is_returned_once() {
        let store = ObjectStore::in_memory();
        // Batches have two records. The second piece begins at the last record of the first one's last batch.
        let pieces = vec![
            put(&store, "one", batches(0..4, 10), 0, 3).await,
            put(&store, "two", batches(2..8, 10), 3, 8).await,
        ];
        let read = read_all(store, pieces).await.unwrap();
        let offsets: Vec<_> = read
            .iter()
            .map(|found| (found.base_offset, found.next_offset))
            .collect();
        assert_eq!(offsets, [(0, 4), (4, 8)]);
    }

    #[tokio::test]
    async fn requests_beyond_the_end_of_a_piece_are_dropped() {
        let store = ObjectStore::in_memory();
        let pieces = vec![
            put(&store, "one", batches(0..100, 100_000), 0, 30).await,
            put(&store, "two", batches(30..60, 100_000), 30, 60).await,
        ];
        let read = read_all(store, pieces).await.unwrap();
        let records: Vec<Bytes> = read.into_iter().map(|found| found.records).collect();
        assert!(records.concat() == batches(0..60, 100_000));
    }

    #[tokio::test]
    async fn a_batch_with_a_wrong_base_offset_is_damage() {
        let second = batches(0..2, 10).len();
        for wrong in [0_i64, 3, 1 << 40] {
            let mut records = batches(0..6, 10).to_vec();
            records[second..second + 8].copy_from_slice(&wrong.to_be_bytes());
            let store = ObjectStore::in_memory();
            let pieces = vec![put(&store, "changed", records.into(), 0, 6).await];
            assert!(read_all(store, pieces).await.unwrap_err().is_damage(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_cut_batch_is_damage() {
        let whole = batches(0..4, 10);
        for length in [5, whole.len() - 1] {
            let store = ObjectStore::in_memory();
            let pieces = vec![put(&store, "cut", whole.slice(..length), 0, 4).await];
            assert!(read_all(store, pieces).await.unwrap_err().is_damage());
        }
    }
}
