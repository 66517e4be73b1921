//! The files of the disk cache. Each contains one piece.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::index::FileNumber;

/// Operations on the disk at the same time. Those that hang keep their place.
const OPERATIONS_MAX: usize = 32;
/// A disk that takes longer is slower than the object store.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(5);
const FILE_PREFIX: &str = "piece-";

#[derive(Clone, Debug)]
pub(super) struct CacheFolder {
    pub(super) path: PathBuf,
    free_bytes_min: u64,
    operations: Arc<Semaphore>,
}

impl CacheFolder {
    pub(super) fn new(path: PathBuf, free_bytes_min: u64) -> Self {
        CacheFolder {
            path,
            free_bytes_min,
            operations: Arc::new(Semaphore::new(OPERATIONS_MAX)),
        }
    }

    fn file(&self, number: FileNumber) -> PathBuf {
        self.path.join(format!("{FILE_PREFIX}{number}"))
    }

    /// Creates the folder, or deletes all pieces in it. They are not synced, so after a crash they may be damaged.
    #[expect(clippy::disallowed_methods, reason = "removes cached copies")]
    pub(super) fn empty(&self) -> io::Result<()> {
        // A missing parent is a disk that has vanished. Creating it would fill the disk below.
        if !self.path.is_dir() {
            fs::create_dir(&self.path)?;
        }
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(FILE_PREFIX) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Deletes files and writes a new one.
    pub(super) async fn replace(
        &self,
        deleted: Vec<FileNumber>,
        number: FileNumber,
        content: Bytes,
    ) -> io::Result<()> {
        let folder = self.clone();
        self.run(move || {
            folder.delete(&deleted)?;
            let disk = rustix::fs::statvfs(&folder.path)?;
            if disk.f_bavail.saturating_mul(disk.f_frsize) < folder.free_bytes_min {
                return Err(io::ErrorKind::StorageFull.into());
            }
            fs::write(folder.file(number), content)
        })
        .await
    }

    pub(super) async fn remove(&self, number: FileNumber) -> io::Result<()> {
        let folder = self.clone();
        self.run(move || folder.delete(&[number])).await
    }

    pub(super) async fn remove_all(&self) -> io::Result<()> {
        let folder = self.clone();
        self.run(move || folder.empty()).await
    }

    #[expect(clippy::disallowed_methods, reason = "removes cached copies")]
    fn delete(&self, numbers: &[FileNumber]) -> io::Result<()> {
        for number in numbers {
            match fs::remove_file(self.file(*number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads a range of a piece. `NotFound` if the piece has been deleted.
    pub(super) async fn read(&self, number: FileNumber, range: Range<u64>) -> io::Result<Bytes> {
        let file = self.file(number);
        let length = usize::try_from(range.end - range.start).map_err(|_| io::ErrorKind::InvalidInput)?;
        self.run(move || {
            let mut content = vec![0; length];
            File::open(file)?.read_exact_at(&mut content, range.start)?;
            Ok(content.into())
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let operations = Arc::clone(&self.operations);
        let run = async {
            let place = operations.acquire_owned().await.map_err(io::Error::other)?;
            let operation = move || {
                let _place = place;
                operation()
            };
            tokio::task::spawn_blocking(operation).await?
        };
        timeout(OPERATION_TIMEOUT, run).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_directory_that_has_vanished_is_not_created_again() {
        let disk = tempfile::tempdir().unwrap();
        let log_dir = disk.path().join("logs");
        let folder = CacheFolder::new(log_dir.join("cache"), 0);
        assert!(folder.empty().is_err() && !log_dir.exists());
        fs::create_dir(&log_dir).unwrap();
        folder.empty().unwrap();
    }
}
