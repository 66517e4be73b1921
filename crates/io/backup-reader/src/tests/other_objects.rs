//! Reads backups in which an object was replaced by another one of the same size.

use strom_backup::{CopyFolder, FullLogUpload, FullLogUploadId};

use super::*;

#[tokio::test]
async fn another_segments_object_is_damage_but_a_damaged_footer_is_not() {
    let test = TestBackup::write(10).await;
    let (store, name) = (&test.backup.store, &test.segments[1]);
    let id = SegmentId {
        uuid: Uuid::from_u128(99),
        ..test.manifest.segments[1].id
    };
    let mut own = store.get(name, u64::MAX).await.unwrap().to_vec();
    let records = batches(10..20, 10);
    let mut indexer = SegmentIndexer::new(Upload { id, end_offset: 20 });
    indexer.push(&records).unwrap();
    let (footer, _) = indexer.finish(SegmentState::default()).unwrap();
    store.put(name, [records, footer].concat().into()).await.unwrap();
    let error = test.read().await.unwrap_err();
    assert!(
        error.is_damage() && error.to_string().contains("another segment"),
        "{error}"
    );

    *own.last_mut().unwrap() ^= 1;
    store.put(name, own.into()).await.unwrap();
    assert_eq!(test.read().await.unwrap().0, [(2, 10), (10, 20), (20, 26)]);
}

#[tokio::test]
async fn the_copy_of_another_compacted_log_counts_as_missing() {
    let TestBackup { backup, .. } = TestBackup::write(10).await;
    let copy = FullLogUpload {
        id: FullLogUploadId::new(10, MetadataOffset(41), Uuid::nil()),
        bytes: batches(0..10, 10).len() as u64,
        made_at: WallMs(1),
    };
    let end = PartitionEnd {
        end: 10,
        last_epoch: EPOCH,
        is_compacted: true,
        copy: Some(copy),
        ..PartitionEnd::empty(0)
    };
    let mut point = backup.last_until(None).await.unwrap();
    point.partitions.insert(key(), end);
    let logs = PartitionLogs::open(backup.clone(), point, BTreeSet::from([key()]))
        .await
        .unwrap();
    let name = CopyFolder::new(&backup.partition_folder(key())).name(copy.id);
    let other = TopicIdPartition::new(TopicId(Uuid::from_u128(8)), 0);
    for (partition, missing) in [(key(), vec![]), (other, only(0..10))] {
        let written = write_section(&backup, 41, [partition], 0..10).await;
        let content = backup.store.get(&written, u64::MAX).await.unwrap();
        backup.store.put(&name, content).await.unwrap();
        assert_eq!(logs.partition(key()).await.unwrap().missing, missing);
    }
}
