//! Tests of the deletions in a bucket that locks young objects, or has lost segments.

use strom_backup::{BackupObjectId, IncrementSection, IncrementsIndex};
use strom_broker_core::remote_log::RemoteStorage;
use strom_config::RemoteLimits;
use strom_object_store::{Fault, RequestKind};
use strom_types::WallMs;
use tokio::runtime::Handle;

use super::*;

fn id(index: u32) -> RestorePointId {
    RestorePointId {
        index: MetadataOffset(index.into()),
        time: WallMs(i64::from(index) * 1_000),
        previous_until: Some(WallMs(i64::from(index) * 1_000 - 1_000)),
    }
}

/// Objects whose names end in this number or a higher one cannot be deleted.
fn locked_from(first: u32) -> ObjectStore {
    ObjectStore::in_memory().with_faults(move |request| {
        let number = request
            .name
            .rsplit('-')
            .next()
            .and_then(|end| end.parse::<u32>().ok());
        match request.kind == RequestKind::Delete && number >= Some(first) {
            true => Fault::Refused(StoreError::Locked {
                name: request.name.to_owned(),
                cause: "retention policy".to_owned(),
            }),
            false => Fault::None,
        }
    })
}

#[tokio::test]
async fn the_oldest_restore_point_advances_as_far_as_the_lock_allows() {
    for (first_locked, expected) in [(2, 2), (5, 5), (10, 8)] {
        let store = BackupStore {
            storage: Arc::new(RemoteStorage::new(
                locked_from(first_locked),
                "c",
                RemoteLimits::default(),
            )),
            runtime: Handle::current(),
        };
        for id in (2..=10).map(id) {
            let point = RestorePoint {
                position: None,
                id,
                metadata: MetadataOffset(1),
                interval: Duration::from_secs(1),
                partitions: BTreeMap::new(),
                kept_increments: Vec::new(),
                incomplete_times: strom_backup::IncompleteTimes::default(),
                earlier_intervals: strom_backup::EarlierIntervals::default(),
                previous: None,
            };
            let name = store.folder().name(BackupObjectId::RestorePoint(id));
            store
                .storage
                .store
                .put(&name, point.encode().into())
                .await
                .unwrap();
        }
        let terms = ExpiryTerms {
            retention: Duration::from_secs(2),
            delay: Duration::ZERO,
            now: id(10).time,
            pinned: None,
        };
        let listed = (2..=10).map(id).map(|id| (id, id.time)).collect();
        let expiry = Expiry::new(listed, id(10), terms).unwrap();
        let (_, oldest) = delete_expired(&store, &expiry).await.unwrap();
        assert_eq!(oldest.map(|point| point.id), Some(id(expected)));
        assert_eq!(store.reader().restore_points().await.unwrap()[0].0, id(expected));
    }
}

#[tokio::test]
async fn old_objects_are_deleted_and_most_locked_ones_are_not_tried() {
    let store = locked_from(300);
    let object = |number: i64| ObjectInfo {
        name: format!("object-{number}"),
        bytes: 0,
        modified: WallMs(number),
    };
    let deleted = delete_unlocked(&store, (0..5_000).rev().map(object).collect()).await;
    assert_eq!(deleted, Ok(300));
    assert_eq!(store.metrics().requests(RequestKind::Delete), 1_300);
}

#[tokio::test]
async fn increments_stay_if_no_segment_has_their_records() {
    let backup = strom_backup_reader::Backup::new(ObjectStore::in_memory(), "c");
    let key = TopicIdPartition::new(TopicId::from_bytes([7; 16]), 0);
    let section = IncrementSection::new(key, 0..5, 0..0, &[(strom_types::LeaderEpoch(1), 0)]);
    for (name, sections) in [("i/needed", vec![section]), ("i/empty", Vec::new())] {
        let index = IncrementsIndex { sections };
        backup.store().put(name, index.encode()).await.unwrap();
    }
    let newest = RestorePoint {
        position: None,
        id: id(2),
        previous: None,
        metadata: MetadataOffset(1),
        interval: Duration::from_secs(1),
        partitions: BTreeMap::new(),
        kept_increments: Vec::new(),
        incomplete_times: strom_backup::IncompleteTimes::default(),
        earlier_intervals: strom_backup::EarlierIntervals::default(),
    };
    let objects = backup.store().list_all("i").await.unwrap();
    assert_eq!(delete_replaced(&backup, &newest, objects).await.unwrap(), 1);
    assert!(backup.store().size("i/needed").await.is_ok());
}
