//! What must hold before the first restore point of a cluster. A new cluster with the id of a lost one would otherwise
//! overwrite and delete the backup of that one.

use super::error::BackupError;
use super::{Backup, BackupStore};

/// The search for restore points in this cluster's folder. It is repeated as long as the controllers ask for one.
#[derive(Default)]
pub(super) struct FolderCheck {
    is_running: bool,
    /// `None` until the first search has ended.
    outcome: Option<Result<(), String>>,
}

impl Backup {
    /// Restore points are written only after their record is committed, which this prevents. So any restore point in the
    /// folder is another cluster's. Returns at once, because metadata changes wait meanwhile.
    pub(super) fn check_first_point(&self, store: &BackupStore) -> Result<(), BackupError> {
        let image = (self.inner.images)();
        if image.restore_point().is_some() {
            return Ok(());
        }
        let refuse = |reason: &str| Err(BackupError::FirstPoint(reason.to_owned()));
        let settings = &self.inner.broker.config().settings;
        let is_empty = image.restored_cluster().is_none() && image.topic_count() == 0;
        if is_empty && settings.text("strom.restore.from").is_some() {
            return refuse("it is waiting for the topics of a backup");
        }
        let check = &mut self.inner.state.lock().folder;
        if check.outcome == Some(Ok(())) {
            return Ok(());
        }
        if !std::mem::replace(&mut check.is_running, true) {
            self.search_folder(store);
        }
        match &check.outcome {
            Some(Err(reason)) => refuse(reason),
            _ => refuse("it is waiting for the first answer of the object store"),
        }
    }

    fn search_folder(&self, store: &BackupStore) {
        let (this, backup) = (self.clone(), store.reader());
        store.runtime.spawn(async move {
            let outcome = backup.check_unused().await.map_err(|error| error.to_string());
            this.inner.state.lock().folder = FolderCheck {
                is_running: false,
                outcome: Some(outcome),
            };
        });
    }
}
