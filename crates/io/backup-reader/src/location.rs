//! Finds the backup of another cluster at an address, with or without its id, and pins a restore point there.

use futures::{StreamExt, TryStreamExt, stream};
use strom_object_store::ObjectStore;
use strom_types::MetadataOffset;
use uuid::Uuid;

use crate::backup::Backup;
use crate::error::BackupError;

/// The folder in a cluster's folder that only backups have.
const RESTORE: &str = "restore";
const REQUESTS_MAX: usize = 16;

impl Backup {
    /// Opens the backup at `url`. That is the value of `strom.object.store.url`, and may be followed by the id of a cluster.
    /// Without the id, there must be only one backup, apart from that of the reader's own cluster. `options` are those of
    /// `strom.object.store.options`.
    pub async fn open(url: &str, options: &[String], own_cluster: Option<&str>) -> Result<Self, BackupError> {
        let url = url.trim_end_matches('/');
        let store = ObjectStore::open(url, options)?;
        let folders = store.folders("").await?;
        if folders.iter().any(|name| name == RESTORE)
            && let Some((parent, cluster_id)) = url.rsplit_once('/')
            && let Ok(store) = ObjectStore::open(parent, options)
        {
            return Ok(Backup::new(store, cluster_id));
        }
        let clusters = stream::iter(folders).map(|cluster_id| {
            let store = &store;
            async move {
                let folders = store.folders(&cluster_id).await?;
                let has_backup = folders.iter().any(|name| name == RESTORE);
                Ok::<_, BackupError>(has_backup.then_some(cluster_id))
            }
        });
        let clusters: Vec<Option<String>> = clusters.buffered(REQUESTS_MAX).try_collect().await?;
        let mut cluster_ids: Vec<String> = clusters.into_iter().flatten().collect();
        if cluster_ids.len() > 1 {
            cluster_ids.retain(|id| Some(&**id) != own_cluster);
        }
        cluster_ids.sort_unstable();
        let url = url.to_owned();
        match (cluster_ids.len(), cluster_ids.pop()) {
            (1, Some(cluster_id)) => Ok(Backup::new(store, &cluster_id)),
            (_, None) => Err(BackupError::NoBackup { url }),
            (_, Some(last)) => {
                cluster_ids.push(last);
                Err(BackupError::SeveralClusters { url, cluster_ids })
            }
        }
    }

    /// Keeps a restore point from expiring. Repeat it at [`PIN_INTERVAL`](strom_backup::PIN_INTERVAL), with another
    /// `random`. The object contains the id of the cluster that needs it, for operators.
    pub async fn pin(
        &self,
        index: MetadataOffset,
        random: Uuid,
        cluster_id: &str,
    ) -> Result<(), BackupError> {
        let name = self.folder.pin(index, random);
        self.store.put(&name, cluster_id.to_owned().into()).await?;
        Ok(())
    }
}
