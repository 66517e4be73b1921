//! Storage for a directory that can run out of file handles or space. It closes idle segment files, or evicts from the trash,
//! and tries again.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::open_files::OpenFiles;
use super::reclaiming_file::ReclaimingFile;
use crate::error::is_out_of_handles;
use crate::storage::{
    DirEntry, DurableFile, Storage, StorageFile, StorageLock, UncachedFile, remove_file_if_exists,
};
use crate::trash::Trash;

#[derive(Debug)]
pub(crate) struct RetryingStorage {
    storage: Arc<dyn Storage>,
    files: Arc<OpenFiles>,
    /// `None` in the trash's own storage.
    trash: Option<Arc<Trash>>,
}

impl RetryingStorage {
    pub(crate) fn new(storage: Arc<dyn Storage>, files: Arc<OpenFiles>, trash: Option<Arc<Trash>>) -> Self {
        RetryingStorage {
            storage,
            files,
            trash,
        }
    }

    fn with_space<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        match &self.trash {
            Some(trash) => trash.with_space(act),
            None => act(),
        }
    }

    fn open_with(
        &self,
        open: impl Fn(&dyn Storage) -> io::Result<Arc<dyn StorageFile>>,
    ) -> io::Result<Arc<dyn StorageFile>> {
        let file = self.with_space(|| self.with_handle(&open))?;
        match self.trash.clone() {
            Some(trash) => Ok(Arc::new(ReclaimingFile { file, trash })),
            None => Ok(file),
        }
    }

    fn with_handle<T>(&self, act: impl Fn(&dyn Storage) -> io::Result<T>) -> io::Result<T> {
        match act(&*self.storage) {
            Err(error) if is_out_of_handles(&error) && self.files.close_idle() > 0 => act(&*self.storage),
            done => done,
        }
    }
}

impl Storage for RetryingStorage {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn StorageFile>> {
        self.open_with(|storage| storage.open(path, create))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn StorageFile>> {
        self.open_with(|storage| {
            // The first attempt may have created it.
            remove_file_if_exists(storage, path)?;
            storage.create_private(path)
        })
    }

    fn open_durable(&self, path: &Path) -> io::Result<Arc<dyn DurableFile>> {
        self.with_handle(|storage| storage.open_durable(path))
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn UncachedFile>> {
        self.with_handle(|storage| storage.open_uncached(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.with_handle(|storage| storage.list(dir))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.with_space(|| self.storage.create_dir(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.with_space(|| self.storage.rename(from, to))
    }

    #[expect(clippy::disallowed_methods, reason = "forwards the call")]
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.storage.remove_file(path)
    }

    #[expect(clippy::disallowed_methods, reason = "forwards the call")]
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.with_handle(|storage| storage.remove_dir_all(path))
    }

    /// If the directory cannot be opened to sync it, the whole file system is synced instead.
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        match self.with_handle(|storage| storage.sync_dir(path)) {
            Err(error) if is_out_of_handles(&error) => self.storage.sync_all(),
            synced => synced,
        }
    }

    fn sync_all(&self) -> io::Result<()> {
        self.with_handle(|storage| storage.sync_all())
    }

    fn hides_sync_errors(&self) -> bool {
        self.storage.hides_sync_errors()
    }

    fn sync_changes(&self) -> io::Result<()> {
        self.with_handle(|storage| storage.sync_changes())
    }

    fn stalled_for(&self) -> Duration {
        self.storage.stalled_for()
    }

    fn found_synced(&self) {
        self.storage.found_synced();
    }

    /// The trash counts as free, because every write can take its space.
    fn available_bytes(&self) -> io::Result<u64> {
        let trash = self.trash.as_ref().map_or(0, |trash| trash.bytes());
        Ok(self.storage.available_bytes()?.saturating_add(trash))
    }

    fn inodes(&self) -> io::Result<(u64, u64)> {
        self.storage.inodes()
    }

    fn capacity_bytes(&self) -> io::Result<u64> {
        self.storage.capacity_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.storage.total_bytes()
    }

    fn try_lock(&self, path: &Path) -> io::Result<Option<StorageLock>> {
        self.storage.try_lock(path)
    }
}
