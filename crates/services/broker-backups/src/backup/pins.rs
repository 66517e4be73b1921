//! Keeps the restore point that this cluster is restored from, in case the original cluster still runs and cleans up.

use std::future::pending;
use std::time::Duration;

use strom_backup::PIN_INTERVAL;
use strom_backup_reader::{Backup as BackupReader, BackupError as ReaderError};
use strom_metadata::RestoreOrigin;
use strom_proto::v1::node_problem::Kind;
use strom_tasks::random_id;
use tokio::time::sleep;
use tracing::warn;

use super::Backup;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Doubles after each failure, because a restore may have only the permission to read.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

impl Backup {
    /// Never returns. The original cluster deletes the pins when they have lapsed.
    pub(super) async fn pin_while_restoring(&self) {
        let Some(url) = self.inner.broker.config().settings.text("strom.restore.from") else {
            return pending().await;
        };
        let mut retry_pause = RETRY_PAUSE;
        loop {
            let image = (self.inner.images)();
            let restored = image.restored_cluster().filter(|_| image.is_being_restored());
            let (pause, failure) = match restored {
                None => (POLL_INTERVAL, None),
                Some(restored) => match self.pin(&url, &restored.origin, image.cluster_id()).await {
                    Ok(()) => (PIN_INTERVAL, None),
                    Err(error) => {
                        warn!(%error, "cannot pin the restore point, so the original cluster may let it expire");
                        retry_pause = PIN_INTERVAL.min(retry_pause * 2);
                        (retry_pause, Some(error.to_string()))
                    }
                },
            };
            let risks = self.inner.broker.context().risks();
            risks.set(Kind::UnpinnedRestore, "", failure);
            drop(image);
            sleep(pause).await;
        }
    }

    async fn pin(&self, url: &str, origin: &RestoreOrigin, own_cluster: &str) -> Result<(), ReaderError> {
        let options = self
            .inner
            .broker
            .config()
            .settings
            .list("strom.object.store.options");
        let backup = BackupReader::open(url, &options, Some(own_cluster)).await?;
        if *backup.cluster_id() != *origin.cluster_id {
            let url = format!("{url}/{}", origin.cluster_id);
            return Err(ReaderError::NoBackup { url });
        }
        backup.pin(origin.index, random_id(), own_cluster).await
    }
}
