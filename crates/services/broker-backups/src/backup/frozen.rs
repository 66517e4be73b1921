//! Finds out what a backup still needs after backups were disabled, so that newer objects can be deleted.

use std::collections::BTreeSet;
use std::future::pending;

use strom_backup::{FrozenBackup, RestorePointId};
use strom_types::MetadataOffset;
use tokio::time::sleep;
use tracing::warn;

use super::Backup;
use super::cleanup::{first_readable, removed_topics};
use super::error::BackupError;

impl Backup {
    /// Never returns. It looks again at each interval, because an operator may delete the backup.
    pub(super) async fn follow_frozen_backup(&self) {
        let Ok(store) = self.store() else {
            return pending().await;
        };
        loop {
            let earlier = self.usage();
            sleep(store.storage.limits.cleanup_interval).await;
            if let Some(last_attempt) = self.usage().frozen_attempt(earlier) {
                let this = self.clone();
                let listing = store.runtime.spawn(async move {
                    if let Err(error) = this.freeze(last_attempt).await {
                        warn!(%error, "cannot read which objects the disabled backup needs");
                    }
                });
                // The next listing begins a whole interval after this one has ended.
                let _ = listing.await;
            }
        }
    }

    async fn freeze(&self, last_attempt: MetadataOffset) -> Result<(), BackupError> {
        let store = self.store()?;
        let listed = store.reader().restore_points().await?;
        // This one is found even if the listing lacks it.
        let recorded = (self.inner.images)().restore_point().and_then(|last| last.stored);
        let listed = listed.into_iter().map(|(id, _)| id);
        let ids: BTreeSet<RestorePointId> = listed.chain(recorded.map(Into::into)).collect();
        let newest = first_readable(store, ids.into_iter().rev().collect()).await?;
        let removed = match &newest {
            Some(newest) => removed_topics(store, newest).await?,
            None => BTreeSet::new(),
        };
        let frozen = FrozenBackup::new(last_attempt, newest.as_ref(), removed);
        self.inner.broker.context().backup_needs().write().freeze(frozen);
        Ok(())
    }
}
