//! The pieces of a read, and where each record batch is in them. The log may keep the header of a large batch as a
//! separate piece.

use std::ops::Range;

use bytes::Bytes;
use strom_proto::splice::Payload;
use strom_records::{Batch, BatchHeader};
use strom_types::ErrorCode;

use crate::partition::Partition;

/// The limit for a decompressed batch, as for produced ones.
pub(super) fn decompressed_bytes_max(replica: &Partition) -> usize {
    strom_records::decompressed_bytes_max(replica.config().max_message_bytes)
}

/// Whole batches, whose bytes are copied only to decode records.
#[derive(Default)]
pub(super) struct BatchPieces {
    /// Each piece with its position in all of them together.
    pieces: Vec<(usize, Bytes)>,
    len: usize,
    /// The header and the position of each batch.
    pub(super) headers: Vec<(BatchHeader, Range<usize>)>,
}

impl BatchPieces {
    pub(super) fn new(pieces: impl IntoIterator<Item = Bytes>) -> Result<Self, ErrorCode> {
        let mut found = BatchPieces::default();
        found.append(pieces)?;
        Ok(found)
    }

    /// Adds the batches of the next read.
    pub(super) fn append(&mut self, pieces: impl IntoIterator<Item = Bytes>) -> Result<(), ErrorCode> {
        let mut next = self.len;
        for piece in pieces {
            while let Some(rest) = piece.get(next - self.len..).filter(|rest| !rest.is_empty()) {
                let header = BatchHeader::parse(rest).map_err(|_| ErrorCode::CorruptMessage)?;
                let end = next + header.total_len();
                self.headers.push((header, next..end));
                next = end;
            }
            let position = self.len;
            self.len += piece.len();
            self.pieces.push((position, piece));
        }
        match next == self.len {
            true => Ok(()),
            false => Err(ErrorCode::CorruptMessage),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The bytes at this position.
    pub(super) fn slices(&self, range: Range<usize>) -> impl Iterator<Item = Bytes> + '_ {
        let before = |(position, piece): &(usize, Bytes)| position + piece.len() <= range.start;
        let first = self.pieces.partition_point(before);
        let pieces = self.pieces.get(first..).unwrap_or_default().iter();
        pieces
            .take_while(move |(position, _)| *position < range.end)
            .map(move |(position, piece)| {
                let from = range.start.saturating_sub(*position);
                let to = (range.end - position).min(piece.len());
                piece.slice(from..to)
            })
    }

    /// The batch at this position, to decode its records.
    pub(super) fn batch(&self, range: Range<usize>) -> Result<Batch, ErrorCode> {
        let len = range.len();
        let mut slices: Payload = self.slices(range).collect();
        let bytes = slices.take_bytes(len).map_err(|_| ErrorCode::CorruptMessage)?;
        Batch::whole(bytes).map_err(|_| ErrorCode::CorruptMessage)
    }
}
