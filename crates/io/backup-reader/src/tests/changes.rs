//! Reads backups whose objects are replaced meanwhile, and chooses among their restore points.

use strom_object_store::{Error as StoreError, Fault};

use super::*;
use crate::PartitionLog;

impl TestBackup {
    /// Stores another manifest with this number of segments. Returns its name.
    async fn write_manifest(&self, sequence: u32, segments: usize) -> String {
        let mut manifest = self.manifest.clone();
        manifest.id.sequence = sequence;
        manifest.segments.truncate(segments);
        let name = self.backup.partition_folder(key()).name(manifest.id.into());
        self.backup
            .store
            .put(&name, manifest.encode().into())
            .await
            .unwrap();
        name
    }
}

/// The offsets that can be read, and the ends of the pieces that cannot.
async fn read_skipping(log: &PartitionLog, logs: &PartitionLogs) -> (Vec<(Offset, Offset)>, Vec<Offset>) {
    let (mut reader, mut read, mut skipped) = (log.records(logs, 0), Vec::new(), Vec::new());
    loop {
        match reader.next_records().await {
            Ok(Some(found)) => read.push((found.base_offset, found.next_offset)),
            Ok(None) => return (read, skipped),
            Err(_) => skipped.push(reader.skip_piece()),
        }
    }
}

#[tokio::test]
async fn a_segment_replaces_a_deleted_increment() {
    for is_tail_lost in [false, true] {
        let test = TestBackup::write(10).await;
        let older = write_section(&test.backup, 41, [key()], 10..20).await;
        test.write_manifest(2, 1).await;
        let logs = test.logs().await;
        let log = logs.partition(key()).await.unwrap();
        assert_eq!((log.segments().count(), log.missing.len()), (1, 0));

        test.write_manifest(3, 2).await;
        test.backup
            .store
            .delete(vec![older], strom_object_store::DeletionReason::Requested)
            .await
            .unwrap();
        let mut expected = (vec![(2, 10), (10, 20), (20, 26)], vec![]);
        if is_tail_lost {
            test.backup
                .store
                .delete(
                    vec![test.increments.clone()],
                    strom_object_store::DeletionReason::Requested,
                )
                .await
                .unwrap();
            expected = (vec![(2, 10), (10, 20)], vec![26]);
        }
        assert_eq!(read_skipping(&log, &logs).await, expected);
    }
}

#[tokio::test]
async fn a_replaced_manifest_does_not_make_records_missing() {
    let mut test = TestBackup::write(10).await;
    let (manifest, mut refusals) = (
        test.backup.partition_folder(key()).name(test.manifest.id.into()),
        2,
    );
    test.backup.store = test.backup.store.with_faults(move |request| {
        if request.name != manifest || refusals == 0 {
            return Fault::None;
        }
        refusals -= 1;
        Fault::Refused(StoreError::NotFound {
            name: manifest.clone(),
        })
    });
    assert!(test.read().await.unwrap().1.is_empty());
}

#[tokio::test]
async fn records_that_only_a_damaged_manifest_lists_are_missing() {
    let test = TestBackup::write(10).await;
    test.write_manifest(2, 1).await;
    let newest = test.write_manifest(3, 2).await;
    test.backup
        .store
        .put(&newest, Bytes::from_static(b"x"))
        .await
        .unwrap();
    let log = test.logs().await.partition(key()).await.unwrap();
    assert_eq!(log.missing, only(10..20));
    assert!(log.damaged[0].to_string().contains(&newest));
}

#[tokio::test]
async fn a_recent_restore_point_with_all_leaders_is_preferred() {
    let TestBackup { backup, .. } = TestBackup::write(10).await;
    let complete = backup.last_until(None).await.unwrap();
    let mut outdated = complete.clone();
    outdated.partitions.get_mut(&key()).unwrap().is_outdated = true;
    for minutes in 1..=6 {
        outdated.id.index = MetadataOffset(outdated.id.index.get() + 1);
        outdated.id.time = WallMs(outdated.id.time.0 + 60_000);
        let name = backup.folder.name(outdated.id.into());
        backup.store.put(&name, outdated.encode().into()).await.unwrap();
        let expected = if minutes <= 5 { &complete } else { &outdated };
        let preferred = backup.prefer_complete(outdated.clone(), None).await;
        assert_eq!(&preferred.unwrap(), expected, "{minutes}");
        assert_eq!(backup.last_until(None).await.unwrap(), outdated);
        let other_topic = Some(TopicId(Uuid::from_u128(8)));
        assert_eq!(
            backup
                .prefer_complete(outdated.clone(), other_topic)
                .await
                .unwrap(),
            outdated
        );
    }
    let RestorePointId { index, time, .. } = complete.id;
    assert_eq!(backup.known_point(index, time).await.unwrap(), Some(complete));
    assert_eq!(backup.known_point(MetadataOffset(7), time).await.unwrap(), None);
}
