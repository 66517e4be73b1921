//! Finds the restore points that would show that the cluster has returned to old disks.

use std::collections::BTreeSet;

use strom_backup::{BackupFolder, BackupObjectId, RestorePointId};
use strom_backup_reader::{Backup, BackupError};
use strom_object_store::{Error as StoreError, ObjectStore};
use strom_proto::v1;
use strom_types::MetadataOffset;

/// The last restore point by index and the last one by time. `recorded` is the last one that the metadata knows to be
/// stored. Fails if the listing is evidently incomplete.
pub async fn newest_points(
    store: &ObjectStore,
    cluster_id: &str,
    recorded: Option<RestorePointId>,
) -> Result<Vec<v1::FoundRestorePoint>, BackupError> {
    let (backup, folder) = (
        Backup::new(store.clone(), cluster_id),
        BackupFolder::new(cluster_id),
    );
    let listed = match recorded {
        Some(recorded) if exists(store, &folder.name(recorded.into())).await? => {
            list_from(store, &folder, recorded).await?
        }
        _ => Vec::from_iter(backup.restore_points().await?.into_iter().map(|(id, _)| id)),
    };
    let newest = [listed.iter().max(), listed.iter().max_by_key(|id| id.time)];
    let mut found = Vec::new();
    for id in BTreeSet::from_iter(newest.into_iter().flatten().copied()) {
        let position = match backup.restore_point(id).await {
            Ok(point) => point.position,
            Err(error) if error.is_unreadable() => None,
            Err(error) => return Err(error),
        };
        found.push(v1::FoundRestorePoint {
            id: Some(id.into()),
            position: position.map(Into::into),
        });
    }
    Ok(found)
}

async fn exists(store: &ObjectStore, name: &str) -> Result<bool, StoreError> {
    match store.size(name).await {
        Err(StoreError::NotFound { .. }) => Ok(false),
        size => size.map(|_| true),
    }
}

/// A restore point that exists, and those with later times.
async fn list_from(
    store: &ObjectStore,
    folder: &BackupFolder,
    first: RestorePointId,
) -> Result<Vec<RestorePointId>, StoreError> {
    let before = RestorePointId {
        index: MetadataOffset(0),
        previous_until: None,
        ..first
    };
    let mut listing = store.list_after(&folder.points(), &folder.name(before.into()));
    let mut ids = Vec::new();
    while let Some(page) = listing.next_page().await? {
        ids.extend(page.iter().filter_map(|object| match folder.parse(&object.name) {
            Some(BackupObjectId::RestorePoint(id)) => Some(id),
            _ => None,
        }));
    }
    match ids.contains(&first) {
        true => Ok(ids),
        false => Err(StoreError::Unexpected {
            name: folder.name(first.into()),
            cause: "the object exists, but the listing lacks it".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use strom_types::WallMs;

    use super::*;

    fn id(index: u64, time: i64) -> RestorePointId {
        RestorePointId {
            index: MetadataOffset(index),
            time: WallMs(time),
            previous_until: None,
        }
    }

    #[tokio::test]
    async fn the_newest_ones_are_found_even_if_they_are_damaged_or_the_recorded_one_has_expired() {
        let (store, folder) = (ObjectStore::in_memory(), BackupFolder::new("c"));
        for id in [id(5, 50), id(9, 60), id(7, 70)] {
            store
                .put(&folder.name(id.into()), "damaged".into())
                .await
                .unwrap();
        }
        for recorded in [None, Some(id(5, 50)), Some(id(2, 90))] {
            let found = newest_points(&store, "c", recorded).await.unwrap();
            let ids = Vec::from_iter(found.iter().map(|point| point.id.unwrap().index));
            assert_eq!(ids, [7, 9], "{recorded:?}");
        }
        let incomplete = list_from(&store, &folder, id(4, 40)).await;
        assert!(matches!(incomplete, Err(StoreError::Unexpected { .. })));
    }
}
