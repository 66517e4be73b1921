//! Why a backup cannot be read.

use strom_metadata::ImageError;
use strom_object_store::{Error as StoreError, ErrorKind, SettingsError};
use strom_remote_log::FormatError;
use thiserror::Error;

use crate::timeline::NoRestorePoint;

#[derive(Clone, Debug, Error)]
pub enum BackupError {
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("there is no backup in {url}")]
    NoBackup { url: String },
    #[error(
        "{url} has the backups of several clusters ({}). Add the id of one to the address, as in {url}/{}",
        .cluster_ids.join(", "), .cluster_ids.first().map_or("", String::as_str)
    )]
    SeveralClusters { url: String, cluster_ids: Vec<String> },
    #[error(
        "the object store has the backup of another cluster with the id {cluster_id}, which this cluster would overwrite. \
         Change the prefix in strom.object.store.url, or start again with another strom.cluster.id"
    )]
    InUse { cluster_id: String },
    #[error(transparent)]
    NoRestorePoint(#[from] NoRestorePoint),
    #[error("the object {name} cannot be read: {error}")]
    Format { name: String, error: FormatError },
    #[error("the metadata in {name} cannot be read: {error}")]
    Metadata { name: String, error: ImageError },
    #[error("the object {name} is damaged at byte {position}: {cause}")]
    Records {
        name: String,
        position: u64,
        cause: String,
    },
}

impl BackupError {
    /// Whether an object does not exist. The cluster that writes the backup may have replaced it.
    pub fn is_not_found(&self) -> bool {
        matches!(self, BackupError::Store(error) if error.kind() == ErrorKind::NotFound)
    }

    /// Whether an object is intact, but in a storage class that cannot be read.
    pub fn is_archived(&self) -> bool {
        matches!(self, BackupError::Store(error) if error.kind() == ErrorKind::Archived)
    }

    /// Whether a restore must do without an object. It is no reason to delete anything: an archived object can return.
    pub fn is_unreadable(&self) -> bool {
        self.is_damage() || self.is_archived()
    }

    /// Whether an object is missing or damaged. Otherwise, a later attempt may succeed.
    pub fn is_damage(&self) -> bool {
        match self {
            BackupError::Store(error) => matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::Damaged | ErrorKind::TooLarge
            ),
            BackupError::Format { .. } | BackupError::Metadata { .. } | BackupError::Records { .. } => true,
            BackupError::Settings(_)
            | BackupError::NoBackup { .. }
            | BackupError::SeveralClusters { .. }
            | BackupError::InUse { .. }
            | BackupError::NoRestorePoint(_) => false,
        }
    }
}
