//! Deletes restore points that have expired, and then the objects that only they needed. The broker that writes the
//! restore points does this.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use strom_backup::{CopyFolder, Expiry, ExpiryTerms, NeededObjects, RestorePoint, RestorePointId};
use strom_metadata::{Image, TopicImage};
use strom_remote_log::PartitionFolder;
use strom_tasks::random_id;
use strom_types::{ExpiryHold, MetadataOffset, TopicId, TopicIdPartition};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::error::BackupError;
use super::part::is_newer_format;
use super::verification::Verification;
use super::{Backup, BackupStore};

/// Partitions whose copies are listed at the same time.
const LISTINGS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct CleanupState {
    began_at: Option<Instant>,
    verification: Verification,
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
            if is_damaged {
                this.inner.broker.metrics().backup_damaged();
            }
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
        let (now, hold) = (context.expiry_clock().now(), context.expiry_clock().hold());
        if hold == ExpiryHold::All {
            return Ok(None);
        }
        let (requests, folder) = (store.storage.requests(), store.folder());
        let listed = store.reader().restore_points().await?;
        let terms = ExpiryTerms {
            retention: self.retention(),
            delay: store.storage.limits.expiry_delay,
            now: hold.held_time(now),
            pinned: pinned_point(&(self.inner.images)(), &store.storage.cluster_id),
        };
        let Some(expiry) = Expiry::new(listed, newest.id, terms) else {
            return Ok(None);
        };
        let oldest = first_readable(store, expiry.oldest_candidates().collect()).await?;
        let expired: Vec<RestorePointId> = oldest
            .iter()
            .flat_map(|oldest| expiry.before(oldest.id))
            .collect();
        let first_expired = first_readable(store, expired.clone()).await?;
        // Restore points go first, so that each one that is listed has all of its objects.
        requests
            .delete(expired.iter().map(|id| folder.name((*id).into())).collect())
            .await?;
        let needed = expiry.needed(oldest.as_ref(), newest);
        let mut names = Vec::new();
        for kind in [
            folder.metadata(),
            folder.increments(false),
            folder.increments(true),
        ] {
            let listed = requests
                .list_all(&kind)
                .await?
                .into_iter()
                .map(|object| object.name);
            names.extend(
                listed.filter(|name| folder.parse(name).is_some_and(|object| !needed.contain(&object))),
            );
        }
        let random = usize::from(random_id().as_fields().1);
        let partitions = needed.with_unneeded_copies(first_expired.as_ref(), random);
        names.extend(unneeded_copies(store, &needed, partitions).await?);
        let objects = expired.len() + names.len();
        requests.delete(names).await?;
        if objects > 0 {
            info!(objects, "deleted expired objects of backups");
        }
        if let Some(oldest) = &oldest {
            context.backup_needs().write().advance(oldest);
            if (self.inner.images)().removed_topics().next().is_some() {
                let topics = removed_topics(store, oldest).await?;
                context.backup_needs().write().set_expired_topics(topics);
            }
        }
        Ok(oldest)
    }
}

/// The oldest restore point of this cluster from which a topic is being restored.
fn pinned_point(image: &Image, cluster_id: &str) -> Option<MetadataOffset> {
    let is_restoring = |id| image.topic(id).is_some_and(TopicImage::is_restoring);
    let restores = image.topic_restores();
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
) -> Result<Vec<String>, BackupError> {
    let listings = stream::iter(partitions).map(|key| async move {
        let folder = CopyFolder::new(&PartitionFolder::new(&store.storage.cluster_id, key));
        let listed = store.storage.requests().list_all(folder.as_str()).await?;
        let is_unneeded = |name: &String| {
            folder
                .parse(name)
                .is_some_and(|copy| !needed.contain_copy(key, copy))
        };
        let names = listed.into_iter().map(|object| object.name);
        Ok::<Vec<String>, BackupError>(names.filter(is_unneeded).collect())
    });
    listings.buffer_unordered(LISTINGS_MAX).try_concat().await
}
