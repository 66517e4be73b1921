//! Reads backups that the tests write into a store in memory.

mod archives;
mod changes;
mod other_objects;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use strom_backup::{
    BackupObjectId, IncrementSection, IncrementsId, IncrementsIndex, MetadataCopy, PartitionEnd,
    RestorePoint, RestorePointId,
};
use strom_object_store::ObjectStore;
use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;
use strom_records::{BatchBuilder, NewRecord, patch_in_place};
use strom_remote_log::{Manifest, ManifestId, SegmentId, SegmentIndexer, SegmentState, Upload};
use strom_types::{BrokerId, LeaderEpoch, MetadataOffset, Offset, TopicId, TopicIdPartition, WallMs};
use tempfile::TempDir;
use uuid::Uuid;

use crate::{Backup, BackupError, PartitionLogs};

const EPOCH: LeaderEpoch = LeaderEpoch(3);
const POINT: MetadataOffset = MetadataOffset(50);

fn key() -> TopicIdPartition {
    TopicIdPartition::new(TopicId(Uuid::from_u128(7)), 0)
}

/// Batches of two records each. `value_bytes` is the size of a record.
pub(crate) fn batches(offsets: Range<Offset>, value_bytes: usize) -> Bytes {
    let mut all = BytesMut::new();
    for offset in offsets.step_by(2) {
        let mut batch = BatchBuilder::new();
        for _ in 0..2 {
            let value = vec![b'v'; value_bytes];
            let record = NewRecord {
                value: Some(&value),
                ..NewRecord::default()
            };
            batch.push(&record).unwrap();
        }
        let own = BytesMut::from(&batch.build().unwrap()[..]);
        all.extend_from_slice(&patch_in_place(own, offset, EPOCH).unwrap());
    }
    all.freeze()
}

/// Stores the increments of a restore point, with the same offsets for each partition. Returns the object's name.
async fn write_section(
    backup: &Backup,
    index: u64,
    partitions: impl IntoIterator<Item = TopicIdPartition>,
    offsets: Range<Offset>,
) -> String {
    let (records, mut content, mut sections) = (batches(offsets.clone(), 10), Vec::new(), Vec::new());
    for partition in partitions {
        let bytes = content.len() as u64..(content.len() + records.len()) as u64;
        sections.push(IncrementSection::new(
            partition,
            offsets.clone(),
            bytes,
            &[(EPOCH, 0)],
        ));
        content.extend_from_slice(&records);
    }
    content.extend_from_slice(&IncrementsIndex { sections }.encode());
    let id = IncrementsId {
        index: MetadataOffset(index),
        broker: BrokerId(1),
        uuid: Uuid::nil(),
        compacted: false,
    };
    let name = backup.folder.name(id.into());
    backup.store.put(&name, content.into()).await.unwrap();
    name
}

/// A single range of missing offsets.
fn only(offsets: Range<Offset>) -> Vec<Range<Offset>> {
    std::iter::once(offsets).collect()
}

/// A backup with offsets 0 to 20 in two segments, and 20 to 30 in increments. The restore point is at 26.
struct TestBackup {
    backup: Backup,
    manifest: Manifest,
    segments: Vec<String>,
    increments: String,
}

impl TestBackup {
    async fn write(value_bytes: usize) -> Self {
        let backup = Backup::new(ObjectStore::in_memory(), "c");
        let folder = backup.partition_folder(key());
        let mut manifest = Manifest {
            partition: key(),
            id: ManifestId {
                leader_epoch: EPOCH,
                sequence: 1,
            },
            log_start: 0,
            leader_epochs: vec![(EPOCH, 0)],
            segments: Vec::new(),
            retired: Vec::new(),
            is_backup_only: false,
            trash: Box::default(),
            provenance: Default::default(),
        };
        let mut segments = Vec::new();
        for base_offset in [0, 10] {
            let id = SegmentId {
                base_offset,
                leader_epoch: EPOCH,
                uuid: Uuid::from_u128(base_offset.unsigned_abs().into()),
            };
            let end_offset = base_offset + 10;
            let records = batches(base_offset..end_offset, value_bytes);
            let mut indexer = SegmentIndexer::new(Upload { id, end_offset });
            indexer.push(&records).unwrap();
            let (footer, uploaded) = indexer.finish(SegmentState::default()).unwrap();
            manifest.segments.push(uploaded.segment);
            let name = folder.name(id.into());
            let content = [records, footer].concat().into();
            backup.store.put(&name, content).await.unwrap();
            segments.push(name);
        }
        let manifest_name = folder.name(manifest.id.into());
        backup
            .store
            .put(&manifest_name, manifest.encode().into())
            .await
            .unwrap();
        let mut test = TestBackup {
            backup,
            manifest,
            segments,
            increments: String::new(),
        };
        test.write_increments(value_bytes).await;
        test.write_point().await;
        test
    }

    async fn write_increments(&mut self, value_bytes: usize) {
        let records = batches(20..30, value_bytes);
        let section = IncrementSection {
            partition: key(),
            base_offset: 20,
            end_offset: 30,
            position: 0,
            length: records.len() as u64,
            leader_epochs: vec![(EPOCH, 0)],
        };
        let index = IncrementsIndex {
            sections: vec![section],
        };
        let id = IncrementsId {
            index: MetadataOffset(40),
            broker: BrokerId(1),
            uuid: Uuid::from_u128(1),
            compacted: false,
        };
        self.increments = self.backup.folder.name(id.into());
        let content = [records, index.encode()].concat().into();
        self.backup.store.put(&self.increments, content).await.unwrap();
    }

    async fn write_point(&self) {
        let end = PartitionEnd {
            log_start: 3,
            end: 26,
            last_epoch: EPOCH,
            first_increment: Some(MetadataOffset(40)),
            ..PartitionEnd::empty(0)
        };
        let point = RestorePoint {
            position: None,
            id: RestorePointId {
                index: POINT,
                time: WallMs(1_000),
                previous_until: None,
            },
            metadata: MetadataOffset(45),
            interval: Duration::from_secs(10),
            partitions: BTreeMap::from([(key(), end)]),
            kept_increments: Vec::new(),
            incomplete_times: strom_backup::IncompleteTimes::default(),
            earlier_intervals: strom_backup::EarlierIntervals::default(),
            previous: None,
        };
        let folder = &self.backup.folder;
        let store = &self.backup.store;
        let name = folder.name(point.id.into());
        store.put(&name, point.encode().into()).await.unwrap();
        let topic = v1::TopicRecord {
            topic_id: Bytes::copy_from_slice(key().topic_id.as_bytes()),
            name: "orders".into(),
            ..Default::default()
        };
        let metadata = MetadataCopy {
            recovery_records: Vec::new(),
            index: point.metadata,
            records: vec![v1::MetadataRecord {
                record: Some(Record::Topic(topic)),
            }],
        };
        let name = folder.name(BackupObjectId::Metadata(point.metadata));
        store.put(&name, metadata.encode().into()).await.unwrap();
    }

    async fn logs(&self) -> PartitionLogs {
        let point = self.backup.last_until(None).await.unwrap();
        PartitionLogs::open(self.backup.clone(), point, BTreeSet::from([key()]))
            .await
            .unwrap()
    }

    /// The offsets that were read, and those that are missing.
    async fn read(&self) -> Result<(Vec<(Offset, Offset)>, Vec<Range<Offset>>), BackupError> {
        let logs = self.logs().await;
        let log = logs.partition(key()).await?;
        let mut reader = log.records(&logs, 0);
        let mut read = Vec::new();
        while let Some(found) = reader.next_records().await? {
            read.push((found.base_offset, found.next_offset));
        }
        Ok((read, log.missing))
    }
}

#[tokio::test]
async fn a_log_ends_at_the_restore_point() {
    let test = TestBackup::write(10).await;
    // The batch with the log start has an earlier record.
    let expected = vec![(2, 10), (10, 20), (20, 26)];
    assert_eq!(test.read().await.unwrap(), (expected, vec![]));
    let point = test.backup.last_until(None).await.unwrap();
    let (copy, image) = test.backup.metadata(point.metadata).await.unwrap();
    assert_eq!(copy.records.len(), 1);
    assert_eq!(&*image.topic(key().topic_id).unwrap().name, "orders");
    let logs = test.logs().await;
    let mut rest = logs.partition(key()).await.unwrap().records(&logs, 14);
    let first = rest.next_records().await.unwrap().unwrap();
    assert_eq!((first.base_offset, first.next_offset), (14, 20));
    let unknown = TopicIdPartition::new(key().topic_id, 9);
    assert_eq!(logs.partition(unknown).await.unwrap().bytes(), 0);
}

#[tokio::test]
async fn batches_larger_than_a_read_are_read_whole() {
    let test = TestBackup::write(5 << 20).await;
    let (read, missing) = test.read().await.unwrap();
    assert_eq!((read.first(), read.last()), (Some(&(2, 4)), Some(&(24, 26))));
    assert!(read.is_sorted_by(|a, b| a.1 == b.0), "{read:?}");
    assert!(missing.is_empty());
}

#[tokio::test]
async fn missing_objects_leave_gaps() {
    let test = TestBackup::write(10).await;
    let store = &test.backup.store;
    store
        .delete(
            vec![test.segments[1].clone()],
            strom_object_store::DeletionReason::Requested,
        )
        .await
        .unwrap();
    let expected = vec![(2, 10), (20, 26)];
    assert_eq!(test.read().await.unwrap(), (expected, only(10..20)));
    store
        .delete(
            vec![test.increments.clone()],
            strom_object_store::DeletionReason::Requested,
        )
        .await
        .unwrap();
    assert_eq!(test.read().await.unwrap(), (vec![(2, 10)], only(10..26)));
    // Cut off, as by a copy that was interrupted.
    store
        .put(&test.segments[0], Bytes::from_static(b"x"))
        .await
        .unwrap();
    assert_eq!(test.read().await.unwrap(), (vec![], only(3..26)));
}

#[tokio::test]
async fn damaged_records_are_reported_with_their_position() {
    let test = TestBackup::write(10).await;
    let store = &test.backup.store;
    let mut content = store.get(&test.segments[1], u64::MAX).await.unwrap().to_vec();
    content[70] ^= 1;
    store.put(&test.segments[1], content.into()).await.unwrap();
    let error = test.read().await.unwrap_err();
    assert!(error.is_damage());
    assert!(error.to_string().contains("is damaged at byte 0"), "{error}");

    store
        .put(&test.increments, Bytes::from_static(b"no index"))
        .await
        .unwrap();
    let logs = test.logs().await;
    assert_eq!(logs.damaged().len(), 1);
    assert_eq!(logs.partition(key()).await.unwrap().missing, only(20..26));
}

#[tokio::test]
async fn a_wrong_base_offset_in_the_first_or_last_batch_is_damage() {
    let batch_bytes = batches(0..2, 10).len();
    for (is_segment, batch, wrong) in [
        (true, 0, 2_i64),
        (false, 0, 4),
        (false, 4, 29),
        (false, 4, 1 << 40),
    ] {
        let test = TestBackup::write(10).await;
        let name = if is_segment {
            &test.segments[1]
        } else {
            &test.increments
        };
        let store = &test.backup.store;
        let mut content = store.get(name, u64::MAX).await.unwrap().to_vec();
        content[batch * batch_bytes..][..8].copy_from_slice(&wrong.to_be_bytes());
        store.put(name, content.into()).await.unwrap();
        let mut point = test.backup.last_until(None).await.unwrap();
        point.partitions.get_mut(&key()).unwrap().end = 30;
        let name = test.backup.folder.name(point.id.into());
        store.put(&name, point.encode().into()).await.unwrap();
        let error = test.read().await.unwrap_err();
        assert!(
            error.to_string().contains("cannot have the offset"),
            "{wrong}: {error}"
        );
    }
}

#[tokio::test]
async fn a_segment_may_have_batches_beyond_its_end() {
    let mut test = TestBackup::write(10).await;
    test.manifest.segments[1].end_offset = 15;
    let name = test.backup.partition_folder(key()).name(test.manifest.id.into());
    test.backup
        .store
        .put(&name, test.manifest.encode().into())
        .await
        .unwrap();
    let (read, _) = test.read().await.unwrap();
    assert_eq!(read, [(2, 10), (10, 16), (20, 26)]);
}

#[tokio::test]
async fn partitions_that_do_not_fit_into_memory_are_left_out() {
    let test = TestBackup::write(10).await;
    let point = test.backup.last_until(None).await.unwrap();
    let later = TopicIdPartition::new(key().topic_id, 1);
    let wanted = BTreeSet::from([key(), later]);
    let mut logs = PartitionLogs::open(test.backup.clone(), point, wanted)
        .await
        .unwrap();
    assert!(logs.covers(key()) && logs.covers(later));
    logs.limit(0);
    assert!(logs.covers(key()) && !logs.covers(later), "one is always left");
    assert!(logs.partition(key()).await.unwrap().missing.is_empty());
}

#[tokio::test]
async fn a_backup_is_found_with_and_without_the_id_of_its_cluster() {
    let root = TempDir::new().unwrap();
    let put = |name: &str| {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "x").unwrap();
    };
    put("one/restore/points/x");
    put("tiered/topics/x");
    let url = format!("file://{}", root.path().display());
    for address in [url.clone(), format!("{url}/"), format!("{url}/one")] {
        let backup = Backup::open(&address, &[], None).await.unwrap();
        assert_eq!(backup.cluster_id(), "one", "{address}");
    }
    put("two/restore/points/x");
    let error = Backup::open(&url, &[], None).await.unwrap_err();
    assert!(error.to_string().contains("(one, two)"), "{error}");
    let backup = Backup::open(&url, &[], Some("one")).await.unwrap();
    assert_eq!(backup.cluster_id(), "two", "the reader's own one is not meant");
    let backup = Backup::open(&format!("{url}/two"), &[], None).await.unwrap();
    assert_eq!(backup.cluster_id(), "two");
    let error = Backup::open(&format!("{url}/tiered"), &[], None)
        .await
        .unwrap_err();
    assert!(matches!(error, BackupError::NoBackup { .. }), "{error}");
}

#[tokio::test]
async fn a_damaged_restore_point_does_not_hide_the_others() {
    let TestBackup { backup, .. } = TestBackup::write(10).await;
    let intact = backup.last_until(None).await.unwrap();
    let damaged = RestorePointId {
        index: MetadataOffset(POINT.get() + 1),
        time: WallMs(intact.id.time.0 + 1_000),
        previous_until: None,
    };
    let name = backup.folder.name(damaged.into());
    backup.store.put(&name, Bytes::from_static(b"x")).await.unwrap();
    assert_eq!(backup.last_until(Some(intact.id.time)).await.unwrap(), intact);
    let error = backup.last_until(None).await.unwrap_err();
    assert!(error.to_string().contains(&name), "{error}");
}

#[tokio::test]
async fn a_time_is_refused_if_the_listing_lacks_its_restore_point() {
    for (previous, is_found) in [
        (None, true),
        (Some(49), true),
        (Some(50), true),
        (Some(51), false),
    ] {
        let TestBackup { backup, .. } = TestBackup::write(10).await;
        let mut next = backup.last_until(None).await.unwrap();
        next.id = RestorePointId {
            index: MetadataOffset(52),
            time: WallMs(9_000),
            previous_until: Some(WallMs(8_000)),
        };
        next.previous = previous.map(|index| RestorePointId {
            index: MetadataOffset(index),
            ..next.id
        });
        let name = backup.folder.name(next.id.into());
        backup.store.put(&name, next.encode().into()).await.unwrap();
        let found = backup.choose_point(Some(WallMs(5_000)), false).await;
        assert_eq!(found.is_ok(), is_found, "{previous:?}");
        assert!(backup.last_until(Some(WallMs(1_000))).await.is_ok());
    }
}
