//! Reads from segments in a store in memory, compared with a list of their batches.

use bytes::BytesMut;
use strom_object_store::{CacheConfig, DiskCache, ObjectStore};
use strom_records::{BatchBuilder, NewRecord, patch_in_place};
use strom_remote_log::{SegmentId, SegmentIndexer, SegmentState, Upload};
use strom_types::{LeaderEpoch, ProducerId, TopicId, TopicIdPartition};
use tempfile::TempDir;
use uuid::Uuid;

use super::*;

const FIRST_OFFSET: Offset = 100;
/// The last offsets of the segment have no records, as after compaction.
const GAP: Offset = 5;

/// Two records of `value_bytes` each. The second one was written at `timestamp`.
fn batch(offset: Offset, value_bytes: usize, timestamp: i64) -> Bytes {
    let mut batch = BatchBuilder::new();
    for timestamp in [timestamp - 1, timestamp] {
        let record = NewRecord {
            timestamp,
            value: Some(&vec![7; value_bytes]),
            ..NewRecord::default()
        };
        batch.push(&record).unwrap();
    }
    let own = BytesMut::from(&batch.build().unwrap()[..]);
    patch_in_place(own, offset, LeaderEpoch(1)).unwrap()
}

struct StoredSegment {
    store: ObjectStore,
    cache: DiskCache,
    folder: PartitionFolder,
    segment: RemoteSegment,
    footers: FooterCache,
    _dir: TempDir,
}

impl StoredSegment {
    async fn new(batches: &[Bytes]) -> Self {
        let end = Batch::first_of(batches.last().unwrap()).unwrap().unwrap();
        let upload = Upload {
            id: SegmentId {
                base_offset: FIRST_OFFSET,
                leader_epoch: LeaderEpoch(1),
                uuid: Uuid::from_u128(1),
            },
            end_offset: end.header.next_offset() + GAP,
        };
        let mut indexer = SegmentIndexer::new(upload);
        batches.iter().for_each(|batch| indexer.push(batch).unwrap());
        let aborted = AbortedTransaction {
            producer_id: ProducerId(7),
            first_offset: FIRST_OFFSET - 50,
            last_offset: FIRST_OFFSET + 3,
        };
        let state = SegmentState {
            aborted: vec![aborted],
            producers: None,
        };
        let (footer, uploaded) = indexer.finish(state).unwrap();
        let (store, dir) = (ObjectStore::in_memory(), TempDir::new().unwrap());
        let folder = PartitionFolder::new("cluster", TopicIdPartition::new(TopicId::from_bytes([9; 16]), 0));
        let object = [batches.concat(), footer.to_vec()].concat();
        let name = folder.name(upload.id.into());
        store.put(&name, object.into()).await.unwrap();
        let cache = CacheConfig {
            folder: dir.path().to_owned(),
            bytes_max: 1 << 30,
            disk_free_bytes_min: 0,
            fetches_max: 10,
        };
        StoredSegment {
            cache: DiskCache::open(store.clone(), cache),
            store,
            folder,
            segment: uploaded.segment,
            footers: FooterCache::default(),
            _dir: dir,
        }
    }

    async fn reader<'a>(&self, cache: &'a CacheReader) -> SegmentReader<'a> {
        let opened = SegmentReader::open(cache, &self.footers, &self.folder, self.segment);
        opened.await.unwrap()
    }
}

/// Batches of very different sizes, and some offsets without records.
fn batches() -> Vec<Bytes> {
    let sizes = [
        10,
        100_000,
        10,
        10,
        3_000,
        40_000,
        40_000,
        10,
        2_200_000,
        10,
        64 << 10,
    ];
    let mut offset = FIRST_OFFSET;
    let batches = sizes.iter().enumerate().map(|(index, size)| {
        let batch = batch(offset, *size, 1_000 + i64::try_from(index).unwrap() * 10);
        offset += if index % 3 == 0 { 4 } else { 2 };
        batch
    });
    batches.collect()
}

/// What a read should return: whole batches, and the offset after them.
fn expected(batches: &[Bytes], offset: Offset, bytes_max: usize, min_one: bool) -> Option<(Vec<u8>, Offset)> {
    let header = |batch: &Bytes| BatchHeader::parse(batch).unwrap();
    let first = batches
        .iter()
        .position(|batch| header(batch).last_offset() >= offset)?;
    let (mut records, mut next_offset) = (Vec::new(), offset);
    for batch in &batches[first..] {
        let is_first = records.is_empty() && min_one;
        if records.len() + batch.len() > bytes_max && !is_first {
            break;
        }
        records.extend_from_slice(batch);
        next_offset = header(batch).next_offset();
    }
    Some((records, next_offset))
}

#[tokio::test]
async fn reads_return_whole_batches_from_the_offset_on() {
    let batches = batches();
    let stored = StoredSegment::new(&batches).await;
    let cache = stored.cache.reader();
    let reader = stored.reader(&cache).await;
    for offset in (FIRST_OFFSET..=stored.segment.end_offset).step_by(3) {
        for bytes_max in [0, 500, 100_000, 5 << 20] {
            for min_one in [true, false] {
                let read = reader.records(offset, bytes_max, min_one).await.unwrap();
                let read = read.map(|read| (read.records.to_vec(), read.next_offset));
                assert!(
                    read == expected(&batches, offset, bytes_max, min_one),
                    "offset {offset}, {bytes_max} bytes, {min_one}"
                );
            }
        }
    }
}

#[tokio::test]
async fn timestamps_are_found() {
    let stored = StoredSegment::new(&batches()).await;
    let cache = stored.cache.reader();
    let reader = stored.reader(&cache).await;
    let find = async |timestamp, from| reader.find_timestamp(timestamp, from).await.unwrap();
    assert_eq!(find(0, FIRST_OFFSET).await, Some((999, FIRST_OFFSET)));
    assert_eq!(find(1_000, FIRST_OFFSET).await, Some((1_000, FIRST_OFFSET + 1)));
    assert_eq!(find(1_001, FIRST_OFFSET).await, Some((1_009, FIRST_OFFSET + 4)));
    assert_eq!(find(0, FIRST_OFFSET + 1).await, Some((1_000, FIRST_OFFSET + 1)));
    assert_eq!(
        find(stored.segment.newest_ms, 0).await,
        Some((1_100, FIRST_OFFSET + 29))
    );
    assert_eq!(find(1_101, 0).await, None);
}

/// An unclean leader election has replaced the end of the segment.
#[tokio::test]
async fn records_after_the_segments_end_are_not_read() {
    let mut stored = StoredSegment::new(&[batch(100, 10, 5), batch(102, 10, 7), batch(104, 10, 9)]).await;
    stored.segment.end_offset = 102;
    let cache = stored.cache.reader();
    let reader = stored.reader(&cache).await;
    let read = reader.records(100, 1 << 20, true).await.unwrap().unwrap();
    assert_eq!((read.records, read.next_offset), (batch(100, 10, 5), 102));
    assert!(reader.records(102, 1 << 20, true).await.unwrap().is_none());
    assert_eq!(reader.find_timestamp(6, 0).await.unwrap(), None);
}

#[tokio::test]
async fn only_transactions_that_overlap_are_returned() {
    let stored = StoredSegment::new(&batches()).await;
    let cache = stored.cache.reader();
    let reader = stored.reader(&cache).await;
    assert_eq!(reader.aborted(&(FIRST_OFFSET + 3..FIRST_OFFSET + 9)).len(), 1);
    assert!(reader.aborted(&(FIRST_OFFSET + 4..FIRST_OFFSET + 9)).is_empty());
}

#[tokio::test]
async fn damage_is_an_error_but_earlier_records_can_be_read() {
    let good = [batch(100, 10, 5).to_vec(), batch(102, 10, 7).to_vec()].concat();
    for position in 0..good.len() {
        let stored = StoredSegment::new(&[batch(100, 10, 5), batch(102, 10, 7)]).await;
        let name = stored.folder.name(stored.segment.id.into());
        let mut object = stored.store.get(&name, 1 << 20).await.unwrap().to_vec();
        object[position] ^= 0x10;
        stored.store.put(&name, object.into()).await.unwrap();
        let cache = stored.cache.reader();
        let reader = stored.reader(&cache).await;
        // Offsets and leader epochs are not under a batch's checksum.
        let is_checked = position % (good.len() / 2) >= 16;
        if !is_checked {
            continue;
        }
        let [first, second] = [100, 102].map(|offset| reader.records(offset, 1 << 20, true));
        if position >= good.len() / 2 {
            let first = first.await.unwrap().unwrap();
            assert_eq!((first.records, first.next_offset), (batch(100, 10, 5), 102));
            assert!(second.await.is_err(), "bit flipped in byte {position}");
        } else {
            assert!(first.await.is_err(), "bit flipped in byte {position}");
        }
    }
}

#[tokio::test]
async fn a_copy_with_the_same_id_does_not_get_the_footer_of_its_original() {
    let stored = StoredSegment::new(&[batch(FIRST_OFFSET, 10, 1_000)]).await;
    let cache = stored.cache.reader();
    stored.reader(&cache).await;
    let empty = PartitionFolder::new("cluster", TopicIdPartition::new(TopicId::from_bytes([8; 16]), 0));
    let copy = SegmentReader::open(&cache, &stored.footers, &empty, stored.segment);
    assert!(copy.await.is_err());
}

#[tokio::test]
async fn another_object_of_the_same_size_is_not_read() {
    let own = StoredSegment::new(&[batch(FIRST_OFFSET, 10, 1_000)])
        .await
        .segment;
    let other = StoredSegment::new(&[batch(FIRST_OFFSET, 10, 1_001)]).await;
    assert_eq!(own.object_len, other.segment.object_len);
    let cache = other.cache.reader();
    let opened = SegmentReader::open(&cache, &other.footers, &other.folder, own).await;
    assert!(matches!(opened, Err(SegmentError::Footer { .. })));
}
