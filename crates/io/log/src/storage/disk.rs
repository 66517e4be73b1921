//! Storage on the real file system.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::FlockOperation;

use super::dirty_files::DirtyFiles;
use super::disk_file::DiskFile;
use super::durable::{DirectFile, DurableFile, SyncAfterWrite};
use super::socket_sender::SocketSender;
use super::stall_detector::StallDetector;
use super::uncached::{DirectReader, DropAfterRead, UncachedFile};
use super::whole_sync::{SyncHandles, WholeSync, for_each_file};
use super::{DirEntry, Storage, StorageFile, StorageLock};

/// A directory tree on a local file system.
#[derive(Debug)]
pub struct DiskStorage {
    root: File,
    sync_handles: SyncHandles,
    path: PathBuf,
    whole_sync: WholeSync,
    changes: Arc<DirtyFiles>,
    stalls: Arc<StallDetector>,
    sender: Arc<SocketSender>,
}

impl DiskStorage {
    /// Opens the directory, or creates it.
    pub fn open(root: &Path) -> io::Result<Self> {
        std::fs::create_dir_all(root)?;
        Self::open_with(root, WholeSync::on(&File::open(root)?)?)
    }

    fn open_with(path: &Path, whole_sync: WholeSync) -> io::Result<Self> {
        let stalls = Arc::<StallDetector>::default();
        let changes = DirtyFiles::new(whole_sync != WholeSync::Reliable, stalls.clone());
        if std::fs::read_dir(path)?.next().is_none() {
            changes.begin_synced();
            // Any of the parent directories may be new.
            for dir in path.canonicalize()?.ancestors() {
                changes.record_dir(dir);
            }
        }
        if whole_sync == WholeSync::Unreliable {
            tracing::info!(dir = %path.display(), "this file system has no reliable syncfs: files are synced one by one");
        }
        Ok(DiskStorage {
            root: File::open(path)?,
            sync_handles: SyncHandles::open(path)?,
            path: path.to_owned(),
            whole_sync,
            changes: Arc::new(changes),
            stalls,
            sender: Arc::new(SocketSender::new(path)),
        })
    }

    /// Fails if the path no longer leads to the directory that was opened. New logs would be on another disk.
    fn check_root(&self) -> io::Result<()> {
        let (opened, now) = (self.root.metadata()?, std::fs::metadata(&self.path)?);
        match (opened.dev(), opened.ino()) == (now.dev(), now.ino()) {
            true => Ok(()),
            false => Err(io::Error::other("the log directory was unmounted or replaced")),
        }
    }

    /// Also syncs what an earlier process has left unsynced.
    fn sync_everything(&self) -> io::Result<()> {
        if self.whole_sync == WholeSync::Unreliable {
            return for_each_file(&self.path, &mut |file| {
                match self.stalls.during_sync(|| file.sync_all()) {
                    // Some file systems cannot sync a directory.
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
                    synced => synced,
                }
            });
        }
        let sync = |root: &File| self.stalls.during_sync(|| Ok(rustix::fs::syncfs(root)?));
        self.sync_handles.with_one(sync)
    }

    fn record_name(&self, path: &Path) {
        if let Some(dir) = path.parent() {
            self.changes.record_dir(dir);
        }
    }
}

impl Storage for DiskStorage {
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn StorageFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true);
        let file = match options.open(path) {
            Err(error) if create && error.kind() == io::ErrorKind::NotFound => {
                let file = options.create(true).truncate(false).open(path)?;
                self.record_name(path);
                file
            }
            opened => opened?,
        };
        Ok(Arc::new(DiskFile::new(
            file,
            self.changes.clone(),
            self.stalls.clone(),
            self.sender.clone(),
        )))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn StorageFile>> {
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        self.record_name(path);
        Storage::open(self, path, false)
    }

    fn open_durable(&self, path: &Path) -> io::Result<Arc<dyn DurableFile>> {
        // On FUSE it depends on the server whether a direct write is durable.
        if self.whole_sync == WholeSync::Unreliable {
            return Ok(Arc::new(SyncAfterWrite(self.open(path, false)?)));
        }
        match DirectFile::open(path, self.stalls.clone()) {
            Ok(file) => Ok(Arc::new(file)),
            // The file system does not support direct writes.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Ok(Arc::new(SyncAfterWrite(self.open(path, false)?)))
            }
            Err(error) => Err(error),
        }
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn UncachedFile>> {
        match DirectReader::open(path) {
            Ok(file) => Ok(Arc::new(file)),
            // The file system does not support direct reads.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Ok(Arc::new(DropAfterRead(self.open(path, false)?)))
            }
            Err(error) => Err(error),
        }
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                // An operator may have moved a log to another disk, and left a link.
                let is_dir = kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
                entries.push(DirEntry { name, is_dir });
            }
        }
        Ok(entries)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.check_root()?;
        match std::fs::create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                path.parent()
                    .map_or(Err(error), |parent| self.create_dir(parent))?;
                std::fs::create_dir(path)?;
            }
            made => made?,
        }
        self.record_name(path);
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)?;
        self.record_name(from);
        self.record_name(to);
        self.changes.forget_removed();
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "implements the call")]
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)?;
        self.changes.forget_removed();
        self.record_name(path);
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "implements the call")]
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.changes.forget_dir(path);
        std::fs::remove_dir_all(path)?;
        self.changes.forget_removed();
        self.record_name(path);
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.stalls.during_sync(|| File::open(path)?.sync_all())
    }

    fn sync_all(&self) -> io::Result<()> {
        if self.changes.must_sync_each() {
            return self.sync_changes();
        }
        self.sync_everything()
    }

    fn hides_sync_errors(&self) -> bool {
        self.changes.must_sync_each()
    }

    fn sync_changes(&self) -> io::Result<()> {
        self.changes.sync(|| self.sync_everything())
    }

    fn stalled_for(&self) -> Duration {
        self.stalls.stalled_for()
    }

    fn found_synced(&self) {
        self.changes.begin_synced();
    }

    fn available_bytes(&self) -> io::Result<u64> {
        let stat = rustix::fs::fstatvfs(&self.root)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self) -> io::Result<u64> {
        let stat = rustix::fs::fstatvfs(&self.root)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn inodes(&self) -> io::Result<(u64, u64)> {
        let stat = rustix::fs::fstatvfs(&self.root)?;
        Ok((stat.f_favail, stat.f_files))
    }

    fn capacity_bytes(&self) -> io::Result<u64> {
        let stat = rustix::fs::fstatvfs(&self.root)?;
        let used = stat.f_blocks.saturating_sub(stat.f_bfree);
        Ok(used.saturating_add(stat.f_bavail).saturating_mul(stat.f_frsize))
    }

    fn try_lock(&self, path: &Path) -> io::Result<Option<StorageLock>> {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        match rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Box::new(file))),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;

    #[test]
    fn nothing_is_created_after_the_root_has_vanished() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("volume/logs");
        let storage = DiskStorage::open(&root).unwrap();
        storage.create_dir(&root.join("a/b")).unwrap();
        std::fs::rename(dir.path().join("volume"), dir.path().join("away")).unwrap();
        storage.create_dir(&root.join("c/d")).unwrap_err();
        assert!(!dir.path().join("volume").exists());
        std::fs::create_dir_all(&root).unwrap();
        storage.create_dir(&root.join("c")).unwrap_err();
    }

    #[test]
    fn files_are_synced_one_by_one_if_syncfs_is_unreliable() {
        for whole_sync in [WholeSync::HidesErrors, WholeSync::Unreliable] {
            let dir = tempfile::tempdir().unwrap();
            let storage = DiskStorage::open_with(dir.path(), whole_sync).unwrap();
            for n in 0..100 {
                let file = storage.open(&dir.path().join(n.to_string()), true).unwrap();
                file.write_at(&[IoSlice::new(b"records")], 0).unwrap();
            }
            assert!(storage.hides_sync_errors());
            assert_eq!(storage.changes.files(), 100);
            storage.sync_all().unwrap();
            assert_eq!(storage.changes.files(), 0);
        }
    }

    #[test]
    fn sync_changes_leaves_out_lazy_writes() {
        let dir = tempfile::tempdir().unwrap();
        let storage = DiskStorage::open(dir.path()).unwrap();
        let file = storage.open(&dir.path().join("segment"), true).unwrap();
        storage.sync_changes().unwrap();
        let bytes = [IoSlice::new(b"records")];
        file.write_lazily_at(&bytes, 0).unwrap();
        assert_eq!(storage.changes.files(), 0);
        file.write_at(&bytes, 7).unwrap();
        assert_eq!(storage.changes.files(), 1);
        assert_eq!(file.read_at(0, 20).unwrap(), b"recordsrecords");
    }
}
