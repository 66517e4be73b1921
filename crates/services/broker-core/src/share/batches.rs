//! Record batches that were read for a share group: which of their offsets may be delivered, and which bytes a consumer
//! needs.

use std::collections::{BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use strom_proto::splice::Payload;
use strom_records::{Batch, BatchHeader, ControlMarker, MarkerKind};
use strom_share_partitions::{AcquiredRecords, BatchContent, FetchedBatch, RecordKey};
use strom_types::{ErrorCode, Offset};

use super::batch_pieces::BatchPieces;

/// The batches of one read, in the order of offsets.
#[derive(Default)]
pub(super) struct ReadBatches {
    pub(super) pieces: BatchPieces,
    pub(super) fetched: Vec<FetchedBatch>,
}

/// The aborted transactions of a read, as fetch responses list them: producer id and first offset.
struct AbortedTransactions {
    /// In the order of their first offsets.
    coming: VecDeque<(Offset, i64)>,
    /// Producers with an aborted transaction at the current offset.
    open: BTreeSet<i64>,
}

impl ReadBatches {
    /// Batches of the `aborted` transactions are hidden. Batches that reach `keys_from` are decoded for their keys.
    pub(super) fn new(
        pieces: BatchPieces,
        aborted: &[(i64, Offset)],
        keys_from: Option<Offset>,
        decompressed_max: usize,
    ) -> Result<Self, ErrorCode> {
        let mut aborted = AbortedTransactions::new(aborted);
        let mut fetched = Vec::with_capacity(pieces.headers.len());
        for (header, range) in &pieces.headers {
            let is_abort = || {
                pieces
                    .batch(range.clone())
                    .is_ok_and(|batch| is_abort_marker(&batch))
            };
            let with_keys = keys_from.is_some_and(|from| header.last_offset() >= from);
            let content = match header.record_count == 0 || aborted.hides(header, is_abort) {
                true => BatchContent::Hidden,
                false if with_keys => keys(&pieces.batch(range.clone())?, decompressed_max)
                    .map_or(BatchContent::Unreadable, BatchContent::Keys),
                false => BatchContent::Records,
            };
            fetched.push(FetchedBatch {
                base_offset: header.base_offset,
                last_offset: header.last_offset(),
                content,
            });
        }
        Ok(ReadBatches { pieces, fetched })
    }

    pub(super) fn len(&self) -> usize {
        self.pieces.len()
    }

    /// The bytes of the batches with acquired records.
    pub(super) fn payload(&self, acquired: &[AcquiredRecords]) -> Payload {
        let mut wanted: Vec<Range<usize>> = Vec::new();
        let mut acquired = acquired.iter().peekable();
        for (header, range) in &self.pieces.headers {
            while acquired
                .next_if(|records| records.last_offset < header.base_offset)
                .is_some()
            {}
            if acquired
                .peek()
                .is_none_or(|records| records.first_offset > header.last_offset())
            {
                continue;
            }
            match wanted.last_mut() {
                // Neighbouring batches stay in one slice.
                Some(last) if last.end == range.start => last.end = range.end,
                _ => wanted.push(range.clone()),
            }
        }
        wanted
            .into_iter()
            .flat_map(|range| self.pieces.slices(range))
            .collect()
    }
}

impl AbortedTransactions {
    fn new(aborted: &[(i64, Offset)]) -> Self {
        let mut coming: Vec<(Offset, i64)> = aborted
            .iter()
            .map(|(producer, first)| (*first, *producer))
            .collect();
        coming.sort_unstable();
        AbortedTransactions {
            coming: coming.into(),
            open: BTreeSet::new(),
        }
    }

    /// Whether consumers never see the batch's records: it is a marker, or belongs to an aborted transaction. Pass the
    /// batches in order. `is_abort` returns whether a control batch aborts a transaction.
    fn hides(&mut self, header: &BatchHeader, is_abort: impl FnOnce() -> bool) -> bool {
        while let Some((_, producer)) = self
            .coming
            .pop_front_if(|(first, _)| *first <= header.last_offset())
        {
            self.open.insert(producer);
        }
        let producer = header.producer_id.get();
        if header.is_control() {
            if self.open.contains(&producer) && is_abort() {
                self.open.remove(&producer);
            }
            return true;
        }
        header.is_transactional() && self.open.contains(&producer)
    }
}

fn is_abort_marker(batch: &Batch) -> bool {
    ControlMarker::of(batch).is_ok_and(|marker| marker.kind == MarkerKind::Abort)
}

/// Decompresses the batch. `None` = it cannot be decoded.
fn keys(batch: &Batch, decompressed_max: usize) -> Option<Vec<RecordKey>> {
    let records = batch.records(decompressed_max).ok()?;
    let key = |record: Result<strom_records::Record, _>| {
        let record = record.ok()?;
        Some(RecordKey {
            offset: record.offset,
            key_hash: record.key.as_ref().map(|key| {
                let mut hasher = DefaultHasher::new();
                key.hash(&mut hasher);
                hasher.finish()
            }),
        })
    };
    records.map(key).collect()
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use strom_records::{
        BatchBuilder, Codec, Compression, HEADER_LEN, NO_SEQUENCE, NewRecord, patch_in_place,
    };
    use strom_types::{LeaderEpoch, ProducerEpoch, ProducerId};

    use super::*;

    fn batches_in(pieces: &[Bytes], aborted: &[(i64, Offset)], keys_from: Option<Offset>) -> ReadBatches {
        ReadBatches::new(
            BatchPieces::new(pieces.to_vec()).unwrap(),
            aborted,
            keys_from,
            1 << 20,
        )
        .unwrap()
    }

    fn at(offset: Offset, batch: &[u8]) -> Bytes {
        patch_in_place(BytesMut::from(batch), offset, LeaderEpoch(1)).unwrap()
    }

    /// Two records of a producer's transaction.
    fn transactional(offset: Offset, producer: i64) -> Bytes {
        let mut batch = BatchBuilder::new()
            .producer(ProducerId(producer), ProducerEpoch(0), NO_SEQUENCE)
            .transactional(true);
        for key in [&b"a"[..], b"b"] {
            let record = NewRecord {
                key: Some(key),
                ..NewRecord::default()
            };
            batch.push(&record).unwrap();
        }
        at(offset, &batch.build().unwrap())
    }

    fn marker(offset: Offset, producer: i64, kind: MarkerKind) -> Bytes {
        let marker = ControlMarker {
            kind,
            coordinator_epoch: 0,
        };
        let batch = marker.build(ProducerId(producer), ProducerEpoch(0), 0).unwrap();
        at(offset, &batch)
    }

    #[test]
    fn markers_and_aborted_transactions_are_hidden() {
        let log = [
            transactional(0, 7),
            transactional(2, 8),
            marker(4, 7, MarkerKind::Abort),
            transactional(5, 7),
            marker(7, 7, MarkerKind::Commit),
            marker(8, 8, MarkerKind::Abort),
        ];
        let hidden = |aborted: &[(i64, Offset)]| -> Vec<Offset> {
            let read = batches_in(&[log.concat().into()], aborted, None);
            let hidden = read
                .fetched
                .iter()
                .filter(|batch| batch.content == BatchContent::Hidden);
            hidden.map(|batch| batch.base_offset).collect()
        };
        assert_eq!(hidden(&[(7, 0), (8, 2)]), [0, 2, 4, 7, 8]);
        assert_eq!(hidden(&[]), [4, 7, 8], "read_uncommitted");
    }

    #[test]
    fn headers_may_be_separate_pieces() {
        let batches = [transactional(0, 7), transactional(2, 7), transactional(4, 7)];
        let pieces = [
            batches[0].clone(),
            batches[1].slice(..HEADER_LEN),
            batches[1].slice(HEADER_LEN..),
            batches[2].clone(),
        ];
        let read = batches_in(&pieces, &[], Some(0));
        let offsets: Vec<Offset> = read.fetched.iter().map(|batch| batch.base_offset).collect();
        assert_eq!(offsets, [0, 2, 4]);
        let second = AcquiredRecords {
            first_offset: 2,
            last_offset: 3,
            delivery_count: 1,
        };
        let payload: Vec<Bytes> = read.payload(&[second]).collect();
        assert_eq!(payload, pieces[1..3]);
        assert_eq!(
            payload[1].as_ptr(),
            pieces[2].as_ptr(),
            "the records are not copied"
        );
        assert!(BatchPieces::new(pieces[..2].to_vec()).is_err(), "incomplete");
    }

    #[test]
    fn keys_are_read_on_request() {
        let read = batches_in(&[transactional(1, 7), transactional(3, 7)], &[], Some(4));
        assert_eq!(read.fetched[0].content, BatchContent::Records);
        let BatchContent::Keys(keys) = &read.fetched[1].content else {
            panic!("no keys");
        };
        assert_eq!([keys[0].offset, keys[1].offset], [3, 4]);
        assert_ne!(keys[0].key_hash, keys[1].key_hash);
    }

    #[test]
    fn consumers_get_the_batches_with_their_records() {
        let batches = [
            transactional(0, 7),
            transactional(2, 7),
            transactional(4, 7),
            transactional(9, 7),
        ];
        let pieces = [batches[..3].concat().into(), batches[3].clone()];
        let read = batches_in(&pieces, &[], None);
        let payload = |ranges: &[(Offset, Offset)]| {
            let acquired: Vec<_> = ranges
                .iter()
                .map(|(first, last)| AcquiredRecords {
                    first_offset: *first,
                    last_offset: *last,
                    delivery_count: 1,
                })
                .collect();
            read.payload(&acquired).collect::<Vec<Bytes>>()
        };
        assert_eq!(
            payload(&[(1, 1), (2, 3)]),
            [Bytes::from(batches[..2].concat())],
            "one slice"
        );
        assert_eq!(
            payload(&[(0, 0), (5, 10)]),
            [batches[0].clone(), batches[2].clone(), batches[3].clone()]
        );
        assert_eq!(payload(&[(6, 8)]), [] as [Bytes; 0]);
        assert!(BatchPieces::new([Bytes::from_static(&[9; 61])]).is_err());
    }

    #[test]
    fn a_batch_beyond_the_limit_has_no_keys() {
        let mut batch = BatchBuilder::new().compression(Compression::of(Codec::Gzip));
        let record = NewRecord {
            value: Some(&[7; 2_000]),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
        let batch = batch.build().unwrap();
        let content = |decompressed_max: usize| {
            let pieces = BatchPieces::new([batch.clone()]).unwrap();
            let read = ReadBatches::new(pieces, &[], Some(0), decompressed_max).unwrap();
            read.fetched[0].content.clone()
        };
        assert_eq!(content(1_000), BatchContent::Unreadable);
        assert!(matches!(content(1 << 20), BatchContent::Keys(_)));
    }
}
