//! Deletes restore points that have expired, and the objects that only they needed.

use std::collections::HashSet;
use std::time::Duration;

use strom_object_store::ObjectStore;
use strom_remote_log::PartitionFolder;
use strom_remote_log::backup::{
    BackupFolder, BackupObjectId, FullLogUpload, NeededObjects, RestorePoint, RestorePointId, is_expired,
};
use strom_types::{TopicIdPartition, WallMs};
use tokio::time::Instant;
use tracing::{info, warn};

use super::error::BackupError;
use super::{Backup, BackupStore};

impl Backup {
    /// Cleans up in the background if it is due. Call this after each restore point that this broker has written.
    pub(super) fn clean_up_later(&self) {
        let now = Instant::now();
        let is_due = {
            let mut state = self.inner.state.lock();
            let is_due = state
                .cleaned_at
                .is_none_or(|at| now.duration_since(at) >= self.limits().cleanup_interval);
            if is_due {
                state.cleaned_at = Some(now);
            }
            is_due
        };
        let Some(store) = self.inner.store.as_ref().filter(|_| is_due) else {
            return;
        };
        let this = self.clone();
        store.runtime.spawn(async move {
            let cleaned = match &this.inner.store {
                Some(store) => this.clean_up(store).await,
                None => Ok(0),
            };
            match cleaned {
                Ok(0) => {}
                Ok(objects) => info!(objects, "deleted expired objects of backups"),
                Err(error) => warn!(%error, "cannot delete expired objects of backups"),
            }
        });
    }

    /// Returns the number of deleted objects.
    async fn clean_up(&self, store: &BackupStore) -> Result<usize, BackupError> {
        let Some(newest) = self.inner.state.lock().last.clone() else {
            return Ok(0);
        };
        let (requests, folder) = (store.requests(), store.folder());
        let now = self.inner.broker.context().expiry_clock().now();
        let points = list(&requests, &folder, &folder.points()).await?;
        let (expired, kept) = divide(
            &points,
            newest.id,
            self.retention() + self.limits().expiry_delay,
            now,
        );
        let oldest = match kept.first() {
            Some(id) => read(&requests, &folder, *id).await?,
            None => newest.as_ref().clone(),
        };
        let mut deleted = 0;
        if let Some(first) = expired.first() {
            let first = read(&requests, &folder, *first).await?;
            deleted += delete_old_copies(store, &first, &oldest).await?;
        }
        let needed = NeededObjects::of(&oldest, &newest);
        let mut names: Vec<String> = Vec::new();
        for kind in [
            folder.metadata(),
            folder.increments(false),
            folder.increments(true),
        ] {
            let objects = list(&requests, &folder, &kind).await?;
            let unneeded = objects.iter().filter(|(object, _)| !needed.contain(object));
            names.extend(unneeded.map(|(object, _)| folder.name(*object)));
        }
        deleted += names.len() + expired.len();
        requests.delete(names).await?;
        // The first one goes last. If something fails before, it still shows which copies are old.
        let mut expired = expired.into_iter().map(|id| folder.name(id.into()));
        let first = expired.next();
        requests.delete(expired.collect()).await?;
        requests.delete(first.into_iter().collect()).await?;
        Ok(deleted)
    }
}

/// Divides the restore points before the newest one into expired and kept ones, oldest first. The clock of the object
/// store must agree with `now`, so that one wrong clock cannot delete the whole backup.
fn divide(
    listed: &[(BackupObjectId, WallMs)],
    newest: RestorePointId,
    retention: Duration,
    now: WallMs,
) -> (Vec<RestorePointId>, Vec<RestorePointId>) {
    let store_time = listed.iter().map(|(_, modified)| *modified).max();
    let now = store_time.map_or(now, |time| time.min(now));
    let points = listed.iter().filter_map(|(object, _)| match object {
        BackupObjectId::RestorePoint(id) if id.index < newest.index => Some(*id),
        _ => None,
    });
    let mut points: Vec<RestorePointId> = points.collect();
    points.sort_unstable();
    points
        .into_iter()
        .partition(|id| is_expired(id.time, retention, now))
}

/// The objects, and when the store received them.
async fn list(
    store: &ObjectStore,
    folder: &BackupFolder,
    kind: &str,
) -> Result<Vec<(BackupObjectId, WallMs)>, BackupError> {
    let mut found = Vec::new();
    let mut objects = store.list(kind);
    while let Some(page) = objects.next_page().await? {
        found.extend(
            page.iter()
                .filter_map(|object| Some((folder.parse(&object.name)?, object.modified))),
        );
    }
    Ok(found)
}

async fn read(
    store: &ObjectStore,
    folder: &BackupFolder,
    id: RestorePointId,
) -> Result<RestorePoint, BackupError> {
    let name = folder.name(id.into());
    let content = store.get(&name, RestorePoint::BYTES_MAX).await?;
    RestorePoint::decode(&content).map_err(|error| BackupError::Format { name, error })
}

/// Deletes the copies of compacted logs that are older than those which the restore point `oldest` uses. `expired` is an
/// earlier one.
async fn delete_old_copies(
    store: &BackupStore,
    expired: &RestorePoint,
    oldest: &RestorePoint,
) -> Result<usize, BackupError> {
    let copy_in = |point: &RestorePoint, key| point.partitions.get(key)?.copy;
    let replaced = expired.partitions.keys().filter_map(|key| {
        let (old, current) = (copy_in(expired, key), copy_in(oldest, key)?);
        (old != Some(current)).then_some((*key, current))
    });
    let mut deleted = 0;
    for (key, current) in replaced {
        deleted += delete_copies_before(store, key, &current).await?;
    }
    Ok(deleted)
}

async fn delete_copies_before(
    store: &BackupStore,
    key: TopicIdPartition,
    current: &FullLogUpload,
) -> Result<usize, BackupError> {
    let requests = store.requests();
    let folder = PartitionFolder::new(&store.storage.cluster_id, key);
    let mut objects = requests.list(&folder.copies());
    let mut copies = Vec::new();
    while let Some(page) = objects.next_page().await? {
        copies.extend(
            page.into_iter()
                .filter(|object| folder.parse_copy(&object.name).is_some()),
        );
    }
    let current = folder.copy_name(current.id);
    let Some(current) = copies.iter().find(|object| object.name == current) else {
        return Ok(0);
    };
    let old = copies.iter().filter(|object| object.modified < current.modified);
    let old: HashSet<String> = old.map(|object| object.name.clone()).collect();
    let count = old.len();
    requests.delete(old.into_iter().collect()).await?;
    Ok(count)
}

#[cfg(test)]
mod tests {
    use strom_types::MetadataOffset;

    use super::*;

    #[test]
    fn a_clock_that_jumps_ahead_deletes_no_restore_points() {
        let day = |day: u64| WallMs(i64::try_from(day).unwrap() * 86_400_000);
        let points = [1, 5, 10].map(|number| RestorePointId {
            index: MetadataOffset(number),
            time: day(number),
            previous_until: None,
        });
        let week = Duration::from_secs(7 * 86_400);
        let expected = (vec![points[0]], vec![points[1]]);
        let mut listed = points.map(|id| (id.into(), id.time));
        assert_eq!(divide(&listed, points[2], week, day(10)), expected);
        assert_eq!(
            divide(&listed, points[2], week, day(400)),
            expected,
            "the broker's"
        );
        listed[2].1 = day(400);
        assert_eq!(divide(&listed, points[2], week, day(10)), expected, "the store's");
    }
}
