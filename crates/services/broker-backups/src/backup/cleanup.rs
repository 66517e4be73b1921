//! Deletes restore points that have expired, and then the objects that only they needed. The broker that writes the
//! restore points does this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use strom_backup::{
    CopyFolder, ExpiredPoints, Expiry, ExpiryTerms, NeededObjects, RestorePoint, RestorePointId,
};
use strom_broker_core::broker_context::BrokerContext;
use strom_metadata::{Image, TopicImage};
use strom_object_store::{DeletionReason, Error as StoreError, ErrorKind, ObjectInfo, ObjectStore};
use strom_proto::v1::node_problem::Kind;
use strom_remote_log::PartitionFolder;
use strom_tasks::random_id;
use strom_types::{ExpiryHold, MetadataOffset, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::backoff::Backoff;
use super::error::BackupError;
use super::part::is_newer_format;
use super::replaced_increments::found_in_segments;
use super::verification::Verification;
use super::{Backup, BackupStore};

/// Partitions whose copies are listed at the same time.
const LISTINGS_MAX: usize = 8;
/// The second listing follows the first one after this fraction of the cleanup's interval.
const LISTING_PAUSE_FRACTION: u32 = 12;
/// Objects that are deleted before the outcome is looked at.
const DELETIONS_MAX: usize = 100;
/// After this many groups with a locked object, the younger objects count as locked, too.
const LOCKED_GROUPS_MAX: usize = 10;
/// Increments whose segments are looked up together.
const REPLACED_MAX: usize = 4_000;
/// As in the alert StromBackupDamaged. Another broker may make the next check.
const DAMAGE_REPORTED: Duration = Duration::from_secs(150 * 60);

#[derive(Default)]
pub(super) struct CleanupState {
    began_at: Option<Instant>,
    verification: Verification,
    /// Until the known damage is checked again. `None` without damage.
    recheck: Option<Backoff>,
}

impl CleanupState {
    /// Call this after each check. The pause before the next one grows up to `interval`.
    fn report_damage(&mut self, context: &BrokerContext, interval: Duration) {
        let damage = self.verification.describe_damage();
        self.recheck = damage.is_some().then(|| Backoff::after(self.recheck, interval));
        let until = context.clock().mono() + DAMAGE_REPORTED;
        context.risks().set_until(Kind::DamagedBackup, "", damage, until);
    }
}

impl Backup {
    /// Cleans up in the background, and then verifies what is left. `newest` has just been written.
    pub(super) fn clean_up_if_due(&self, store: &BackupStore, newest: Arc<RestorePoint>) {
        let Ok(mut state) = self.inner.cleanup.clone().try_lock_owned() else {
            return;
        };
        let interval = store.storage.limits.cleanup_interval;
        if state.began_at.is_some_and(|at| at.elapsed() < interval) {
            return;
        }
        state.began_at = Some(Instant::now());
        let (this, reader) = (self.clone(), store.reader());
        store.runtime.spawn(async move {
            let oldest = this.clean_up(&newest).await.unwrap_or_else(|error| {
                warn!(%error, "cannot delete expired objects of backups");
                None
            });
            let is_damaged = state.verification.finds_damage(&reader, &newest, oldest).await;
            {
                let image = (this.inner.images)();
                let damaged = &mut this.inner.state.lock().damaged;
                // The checks before deletions add entries, too.
                damaged.retain(|key, _| image.is_deletion_pending(key.topic_id));
                damaged.extend(state.verification.take_damaged());
            }
            if is_damaged {
                this.inner.broker.metrics().backup_damaged();
            }
            state.report_damage(this.inner.broker.context(), interval);
        });
    }

    /// Checks known damage again, also if another broker has become the writer. One wrong listing can look like damage.
    pub(super) fn recheck_damage_if_due(&self, newest: RestorePointId) {
        let (Ok(store), Ok(mut state)) = (self.store(), self.inner.cleanup.clone().try_lock_owned()) else {
            return;
        };
        if !state.recheck.is_some_and(Backoff::has_ended) {
            return;
        }
        let (context, reader) = (self.inner.broker.context().clone(), store.reader());
        let interval = store.storage.limits.cleanup_interval;
        store.runtime.spawn(async move {
            let oldest = context.backup_needs().read().oldest();
            if let Err(error) = state.verification.recheck(&reader, newest, oldest).await {
                debug!(%error, "cannot check the damage of the backup again");
            }
            state.report_damage(&context, interval);
        });
    }

    /// Reads the oldest restore point after another broker's cleanup. It shows which retired segments are still needed.
    pub(super) fn follow_cleanup(&self, oldest: RestorePointId) {
        let context = self.inner.broker.context().clone();
        let is_known = context.backup_needs().read().oldest() >= Some(oldest);
        let (Ok(store), Ok(state), false) = (
            self.store(),
            self.inner.cleanup.clone().try_lock_owned(),
            is_known,
        ) else {
            return;
        };
        let reader = store.reader();
        store.runtime.spawn(async move {
            match reader.restore_point(oldest).await {
                Ok(point) => context.backup_needs().write().advance(&point),
                Err(error) => debug!(%error, "cannot read the oldest restore point"),
            }
            drop(state);
        });
    }

    /// Returns the oldest restore point that is left, if it is known.
    async fn clean_up(&self, newest: &RestorePoint) -> Result<Option<RestorePoint>, BackupError> {
        let (store, context) = (self.store()?, self.inner.broker.context());
        let Some((mut expiry, mut unneeded)) = self.expiry(store, newest.id).await? else {
            return Ok(None);
        };
        // Restore points go first, so that each one that is listed has all of its objects.
        let former = context.backup_needs().read().oldest();
        let (first_expired, oldest) = delete_expired(store, &mut expiry, former).await?;
        if let Some(oldest) = &oldest {
            context.backup_needs().write().advance(oldest);
            if (self.inner.images)().removed_topics().next().is_some() {
                let topics = removed_topics(store, oldest).await?;
                context.backup_needs().write().set_expired_topics(topics);
            }
        }
        let (requests, folder) = (store.storage.requests(), store.folder());
        let needed = expiry.needed(oldest.as_ref(), newest);
        let is_unneeded =
            |object: &ObjectInfo| folder.parse(&object.name).is_some_and(|id| !needed.contain(&id));
        for kind in [
            folder.metadata(),
            folder.increments(false),
            folder.increments(true),
        ] {
            unneeded.extend(requests.list_all(&kind).await?.into_iter().filter(is_unneeded));
        }
        let random = usize::from(random_id().as_fields().1);
        let partitions = needed.with_unneeded_copies(first_expired.as_ref(), random);
        unneeded.extend(unneeded_copies(store, &needed, partitions).await?);
        let (replaced, expired): (Vec<_>, Vec<_>) = unneeded.into_iter().partition(|object| {
            folder
                .parse(&object.name)
                .is_some_and(|id| needed.is_replaced(&id))
        });
        let mut objects = delete_unlocked(&requests, expired).await?;
        objects += delete_replaced(&store.reader(), newest, replaced).await?;
        if objects > 0 {
            info!(objects, "deleted expired objects of backups");
        }
        Ok(oldest)
    }

    /// Also returns the pins that have lapsed. A restore point or a pin counts if one of two listings has it.
    async fn expiry(
        &self,
        store: &BackupStore,
        newest: RestorePointId,
    ) -> Result<Option<(Expiry, Vec<ObjectInfo>)>, BackupError> {
        let (limits, folder) = (store.storage.limits, store.folder());
        let (mut points, mut pins) = (Vec::new(), BTreeMap::new());
        for pause in [Duration::ZERO, limits.cleanup_interval / LISTING_PAUSE_FRACTION] {
            sleep(pause).await;
            points.extend(store.reader().restore_points().await?);
            let listed = store.storage.requests().list_all(&folder.pins()).await?;
            pins.extend(listed.into_iter().map(|pin| (pin.name.clone(), pin)));
        }
        let clock = self.inner.broker.context().expiry_clock();
        let (now, hold) = (clock.now(), clock.hold());
        let retention = self
            .delayed_retention(store, &points, hold.held_time(now))
            .await?;
        let terms = ExpiryTerms {
            retention,
            delay: limits.expiry_delay,
            now: hold.held_time(now),
            pinned: pinned_point(&(self.inner.images)(), &store.storage.cluster_id),
        };
        let Some(mut expiry) = Expiry::new(points, newest, terms).filter(|_| hold != ExpiryHold::All) else {
            return Ok(None);
        };
        let mut lapsed = Vec::new();
        for pin in pins.into_values() {
            if folder
                .parse_pin(&pin.name)
                .is_some_and(|index| !expiry.pin(index, pin.modified))
            {
                lapsed.push(pin);
            }
        }
        Ok(Some((expiry, lapsed)))
    }
}

/// Deletes the expired restore points. Returns the first of them, and the oldest one that is left. That is an expired one
/// if the bucket locks objects for longer than the backup keeps them.
async fn delete_expired(
    store: &BackupStore,
    expiry: &mut Expiry,
    former_oldest: Option<RestorePointId>,
) -> Result<(Option<RestorePoint>, Option<RestorePoint>), BackupError> {
    let Some(oldest) = choose_oldest(store, expiry).await? else {
        return Ok((None, None));
    };
    let (mut expired, mut first_expired) = (ExpiredPoints::new(expiry, former_oldest, &oldest), None);
    while let Some(id) = expired.pop() {
        let point = match store.reader().restore_point(id).await {
            Ok(point) if expired.postpone(&point) => continue,
            Ok(point) => Some(point),
            Err(error) if error.is_not_found() => continue,
            Err(error) if error.is_unreadable() => None,
            Err(error) => return Err(error.into()),
        };
        first_expired = first_expired.or_else(|| point.clone());
        let (requests, name) = (store.storage.requests(), store.folder().name(id.into()));
        match requests.delete(vec![name], DeletionReason::BackupExpired).await {
            Err(error) if error.kind() == ErrorKind::Locked => {
                let is_suitable = expiry.oldest_candidates().any(|candidate| candidate == id);
                return Ok((first_expired, point.filter(|_| is_suitable)));
            }
            deleted => deleted?,
        }
    }
    Ok((first_expired, Some(oldest)))
}

async fn choose_oldest(
    store: &BackupStore,
    expiry: &mut Expiry,
) -> Result<Option<RestorePoint>, BackupError> {
    loop {
        match first_readable(store, expiry.oldest_candidates().collect()).await {
            Err(BackupError::Reader(error)) if error.is_unreadable() && expiry.skip_unreadable() => {}
            found => return found,
        }
    }
}

/// Deletes the increments whose records are found in segments. The others stay until their restore points expire.
async fn delete_replaced(
    backup: &strom_backup_reader::Backup,
    newest: &RestorePoint,
    mut objects: Vec<ObjectInfo>,
) -> Result<usize, BackupError> {
    objects.sort_by_key(|object| object.modified);
    let mut total = 0;
    for group in objects.chunks(REPLACED_MAX) {
        let found = found_in_segments(backup, newest, group).await?;
        let count = found.len();
        if count < group.len() {
            info!(
                objects = group.len() - count,
                "keeping increments whose records were not found in segments"
            );
        }
        let deleted = delete_unlocked(backup.store(), found).await?;
        total += deleted;
        // The younger objects are locked, too.
        if count - deleted >= DELETIONS_MAX * LOCKED_GROUPS_MAX {
            break;
        }
    }
    Ok(total)
}

/// Begins with the oldest objects, whose locks end first. Returns how many are certainly deleted.
async fn delete_unlocked(store: &ObjectStore, mut objects: Vec<ObjectInfo>) -> Result<usize, StoreError> {
    objects.sort_by_key(|object| object.modified);
    let (mut deleted, mut locked_groups) = (0, 0);
    for group in objects.chunks(DELETIONS_MAX) {
        match store
            .delete(
                group.iter().map(|object| object.name.clone()).collect(),
                DeletionReason::BackupExpired,
            )
            .await
        {
            Ok(()) => deleted += group.len(),
            Err(error) if error.kind() == ErrorKind::Locked => locked_groups += 1,
            Err(error) => return Err(error),
        }
        if locked_groups == LOCKED_GROUPS_MAX {
            break;
        }
    }
    Ok(deleted)
}

/// The oldest restore point of this cluster from which a topic is being restored.
fn pinned_point(image: &Image, cluster_id: &str) -> Option<MetadataOffset> {
    let is_restoring = |id| image.topic(id).is_some_and(TopicImage::is_restoring);
    let restores = image
        .topic_restores()
        .filter(|(_, restore)| restore.trash.is_none());
    let running =
        restores.filter(|(id, restore)| *restore.origin.cluster_id == *cluster_id && is_restoring(*id));
    running.map(|(_, restore)| restore.origin.index).min()
}

/// Skips restore points that are damaged. They cannot be restored, so they need nothing.
pub(super) async fn first_readable(
    store: &BackupStore,
    ids: Vec<RestorePointId>,
) -> Result<Option<RestorePoint>, BackupError> {
    for id in ids {
        match store.reader().restore_point(id).await {
            Ok(point) => return Ok(Some(point)),
            Err(error) if error.is_damage() && !is_newer_format(&error) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(None)
}

/// The topics that were deleted before a restore point.
pub(super) async fn removed_topics(
    store: &BackupStore,
    point: &RestorePoint,
) -> Result<BTreeSet<TopicId>, BackupError> {
    let (_, metadata) = store.reader().metadata(point.metadata).await?;
    Ok(metadata.removed_topics().map(|topic| topic.id).collect())
}

async fn unneeded_copies(
    store: &BackupStore,
    needed: &NeededObjects<'_>,
    partitions: Vec<TopicIdPartition>,
) -> Result<Vec<ObjectInfo>, BackupError> {
    let listings = stream::iter(partitions).map(|key| async move {
        let folder = CopyFolder::new(&PartitionFolder::new(&store.storage.cluster_id, key));
        let listed = store.storage.requests().list_all(folder.as_str()).await?;
        let is_unneeded = |object: &ObjectInfo| {
            folder
                .parse(&object.name)
                .is_some_and(|copy| !needed.contain_copy(key, copy))
        };
        Ok::<Vec<ObjectInfo>, BackupError>(listed.into_iter().filter(is_unneeded).collect())
    });
    listings.buffer_unordered(LISTINGS_MAX).try_concat().await
}

#[cfg(test)]
mod tests;
