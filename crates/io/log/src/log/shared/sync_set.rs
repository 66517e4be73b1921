//! What a round of mutations has to sync before it continues. A few files are synced one by one, many together.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::DirShared;
use crate::error::LogError;
use crate::storage::StorageFile;

/// Up to this many are synced one by one. A sync of all changes also waits for what other threads have written.
const SEPARATE_SYNCS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct SyncSet {
    files: Vec<Arc<dyn StorageFile>>,
    dirs: BTreeSet<PathBuf>,
    everything: bool,
}

impl SyncSet {
    pub(crate) fn file(&mut self, file: Arc<dyn StorageFile>) {
        self.files.push(file);
    }

    pub(crate) fn dir(&mut self, path: &Path) {
        if !self.dirs.contains(path) {
            self.dirs.insert(path.to_owned());
        }
    }

    /// Adds everything that was changed in the directory so far.
    pub(crate) fn everything(&mut self) {
        self.everything = true;
    }

    /// Syncs the set. The caller must not hold any log's lock. An error fails the directory.
    pub(crate) fn sync(self, dir: &DirShared) -> Result<(), LogError> {
        if self.everything || self.files.len() + self.dirs.len() > SEPARATE_SYNCS_MAX {
            return dir.sync_all();
        }
        let synced = self.files.iter().try_for_each(|file| file.sync_data());
        let synced = synced.and_then(|()| self.dirs.iter().try_for_each(|path| sync_dir(dir, path)));
        synced.map_err(|error| dir.fail_with(LogError::io("sync", &dir.path, error)))
    }
}

fn sync_dir(dir: &DirShared, path: &Path) -> io::Result<()> {
    match dir.storage.sync_dir(path) {
        // The directory was deleted meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        synced => synced,
    }
}
