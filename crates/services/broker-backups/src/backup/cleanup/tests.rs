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

fn point(index: u32) -> RestorePoint {
    RestorePoint {
        position: None,
        id: id(index),
        previous: Some(id(index - 1)),
        metadata: MetadataOffset(1),
        interval: Duration::from_secs(1),
        partitions: BTreeMap::new(),
        kept_increments: Vec::new(),
        incomplete_times: strom_backup::IncompleteTimes::default(),
        earlier_intervals: strom_backup::EarlierIntervals::default(),
    }
}

/// Stores the restore points 2 to `last`, and keeps three. Returns the new oldest one, and those that are left.
async fn clean_up(
    bucket: ObjectStore,
    last: u32,
    unlisted: &[u32],
) -> (Option<RestorePointId>, Vec<RestorePointId>) {
    let store = BackupStore {
        storage: Arc::new(RemoteStorage::new(bucket, "c", RemoteLimits::default())),
        runtime: Handle::current(),
    };
    for point in (2..=last).map(point) {
        let name = store.folder().name(BackupObjectId::RestorePoint(point.id));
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
        now: id(last).time,
        pinned: None,
    };
    let listed = (2..=last).filter(|index| !unlisted.contains(index)).map(id);
    let mut expiry = Expiry::new(listed.map(|id| (id, id.time)).collect(), id(last), terms).unwrap();
    let outcome = delete_expired(&store, &mut expiry, None).await;
    let oldest = outcome.ok().and_then(|(_, oldest)| oldest).map(|point| point.id);
    let left = store.reader().restore_points().await.unwrap();
    (oldest, left.into_iter().map(|(id, _)| id).collect())
}

fn ids_from(first: u32) -> Vec<RestorePointId> {
    (first..=10).map(id).collect()
}

#[tokio::test]
async fn the_oldest_restore_point_advances_as_far_as_the_lock_allows() {
    for (first_locked, oldest) in [(2, 2), (5, 5), (10, 8)] {
        let outcome = clean_up(locked_from(first_locked), 10, &[]).await;
        assert_eq!(outcome, (Some(id(oldest)), ids_from(oldest)));
    }
}

#[tokio::test]
async fn expired_restore_points_are_deleted_even_if_the_listing_lacks_them() {
    for unlisted in [&[2][..], &[7], &[3, 4, 6], &[2, 3, 4, 5, 6, 7]] {
        let outcome = clean_up(ObjectStore::in_memory(), 10, unlisted).await;
        assert_eq!(outcome, (Some(id(8)), ids_from(8)), "{unlisted:?}");
    }
}

#[tokio::test]
async fn a_refused_deletion_leaves_no_hole() {
    let bucket = ObjectStore::in_memory().with_faults(|request| {
        match request.kind == RequestKind::Delete && request.name.ends_with("04") {
            true => Fault::Refused(StoreError::Denied {
                cause: "policy".to_owned(),
            }),
            false => Fault::None,
        }
    });
    assert_eq!(clean_up(bucket, 10, &[3]).await, (None, ids_from(4)));
}

#[tokio::test]
async fn archived_restore_points_do_not_stall_a_backlog() {
    let bucket = ObjectStore::in_memory().with_faults(|request| {
        let is_old = request.name.rsplit('-').next() < Some("00000000000000008900");
        match request.kind == RequestKind::Get && is_old {
            true => Fault::Refused(StoreError::Archived {
                name: request.name.to_owned(),
                cause: "storage class".to_owned(),
            }),
            false => Fault::None,
        }
    });
    let (oldest, left) = clean_up(bucket, 9_000, &[]).await;
    assert_eq!((oldest, left.len()), (Some(id(8_998)), 3));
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
    let objects = backup.store().list_all("i").await.unwrap();
    assert_eq!(delete_replaced(&backup, &point(2), objects).await.unwrap(), 1);
    assert!(backup.store().size("i/needed").await.is_ok());
}
