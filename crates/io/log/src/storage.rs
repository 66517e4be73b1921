//! The file operations that a log needs, behind a trait, so that tests and the simulator can simulate power losses and
//! full disks.

mod auxiliary;
mod checked_bytes;
mod dirty_files;
mod disk;
mod disk_file;
mod durable;
#[cfg(any(test, feature = "fault-storage"))]
mod fault;
mod socket_sender;
mod stall_detector;
mod sync_outcome;
mod uncached;
mod whole_sync;

use std::any::Any;
use std::fmt;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use auxiliary::{free_preallocation, remove_dir_if_exists, remove_file_if_exists, resize};
pub use disk::DiskStorage;
pub use durable::DurableFile;
use durable::SyncAfterWrite;
#[cfg(any(test, feature = "fault-storage"))]
pub use fault::FaultStorage;
use uncached::DropAfterRead;
pub use uncached::UncachedFile;

const COPY_BYTES: usize = 1 << 20;

/// An open file. Writes reach the page cache. Only [`sync_data`](Self::sync_data) makes them durable.
pub trait StorageFile: Send + Sync + fmt::Debug {
    /// One vectored write at `offset`, which may be short. `chunks` may have more elements than the system accepts at
    /// once.
    fn write_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize>;
    /// Like [`write_at`](Self::write_at), for bytes that nothing depends on before the next
    /// [`sync_data`](Self::sync_data). [`Storage::sync_changes`] may leave them out.
    fn write_lazily_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.write_at(chunks, offset)
    }
    /// Reads up to `len` bytes from `offset`. Returns fewer only at the end of the file.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>>;
    /// Called if these bytes will not be read again soon. Bytes that are on the disk can leave the page cache, and the
    /// others should be written now.
    fn drop_from_page_cache(&self, _bytes: Range<u64>) {}
    /// Starts to write these bytes to the disk, so that a later sync has less to do.
    fn start_write_back(&self, _bytes: Range<u64>) {}
    /// Called if these bytes will be read soon. Does not wait for them.
    fn prefetch(&self, _bytes: Range<u64>) {}
    /// Called if these bytes were read and found intact, and stay in the page cache.
    fn set_checked(&self, _bytes: Range<u64>) {}
    /// Whether these bytes were written or [checked](Self::set_checked) since the file was opened, and not dropped from the
    /// page cache. Always false if the file cannot be [sent](Self::send) without a copy.
    fn is_checked(&self, _bytes: Range<u64>) -> bool {
        false
    }
    /// Sends some of these bytes to a socket, without a copy if the file system supports that. May wait for the disk. The
    /// socket refers to the cached pages until its peer has read them, so they must never change afterwards.
    fn send(&self, _socket: BorrowedFd<'_>, _bytes: Range<u64>) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Allocates disk space for the file's first `bytes` without changing its size.
    fn preallocate(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
    fn size(&self) -> io::Result<u64>;
    /// When the file was last written, in Unix milliseconds. `i64::MAX` if that is unknown.
    fn modified_ms(&self) -> io::Result<i64> {
        Ok(i64::MAX)
    }
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Calls `fdatasync`. After an error the file's contents are unknown, and later calls must not succeed.
    fn sync_data(&self) -> io::Result<()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
}

/// A lock that is released when it is dropped.
pub type StorageLock = Box<dyn Any + Send + Sync>;

/// A file system with one log directory on it.
pub trait Storage: Send + Sync + fmt::Debug {
    /// Opens a file for reading and writing. If `create` is set, a missing file is created.
    fn open(&self, path: &Path, create: bool) -> io::Result<Arc<dyn StorageFile>>;
    /// Creates a file that only its owner can read. It must not exist yet.
    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn StorageFile>> {
        self.open(path, true)
    }
    /// Opens an existing file whose writes are durable when they return.
    fn open_durable(&self, path: &Path) -> io::Result<Arc<dyn DurableFile>> {
        Ok(Arc::new(SyncAfterWrite(self.open(path, false)?)))
    }
    /// Opens an existing file to read it from the disk, without the page cache.
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn UncachedFile>> {
        Ok(Arc::new(DropAfterRead(self.open(path, false)?)))
    }
    /// Lists a directory. Entries with names that are not UTF-8 are left out.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    /// Creates a directory and its missing parents. Does nothing if it exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals inside `path` durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes everything on the file system durable (`syncfs`). If this [hides errors](Self::hides_sync_errors), it does
    /// the same as [`sync_changes`](Self::sync_changes).
    fn sync_all(&self) -> io::Result<()>;
    /// Whether a sync of the whole file system hides write errors or does not reach the disk. Files that were written
    /// lazily must then be synced one by one.
    fn hides_sync_errors(&self) -> bool {
        false
    }
    /// Makes all earlier changes through this storage durable, and waits for as little else as possible.
    fn sync_changes(&self) -> io::Result<()> {
        self.sync_all()
    }
    /// How long a write or sync has been pending while the disk has finished no other one.
    fn stalled_for(&self) -> Duration {
        Duration::ZERO
    }
    /// Called if the previous process has left nothing unsynced.
    fn found_synced(&self) {}
    /// Number of bytes that an unprivileged process may still write.
    fn available_bytes(&self) -> io::Result<u64>;
    /// Size of the file system.
    fn total_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
    /// Used and available bytes together. Unlike the size, it leaves out what is reserved for other users.
    fn capacity_bytes(&self) -> io::Result<u64> {
        self.total_bytes()
    }
    /// The number of available inodes, and of all. Both are 0 if there is no limit.
    fn inodes(&self) -> io::Result<(u64, u64)> {
        Ok((0, 0))
    }
    /// Tries to lock a file. `None` if another process holds the lock.
    fn try_lock(&self, path: &Path) -> io::Result<Option<StorageLock>>;
}

/// Reads a whole file. `None` if it does not exist. If it has more than `max` bytes, the error is of kind
/// `InvalidData`.
pub(crate) fn read_file(storage: &dyn Storage, path: &Path, max: u64) -> io::Result<Option<Vec<u8>>> {
    let file = match storage.open(path, false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let size = file.size()?;
    if size > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{size} bytes, at most {max} expected"),
        ));
    }
    let len = usize::try_from(size).map_err(|_| io::ErrorKind::InvalidData)?;
    file.read_at(0, len).map(Some)
}

/// Replaces the file's contents. If `durable` is not set, the caller syncs the file, or checks a CRC when reading it.
pub(crate) fn replace_file(
    storage: &dyn Storage,
    path: &Path,
    bytes: &[u8],
    durable: bool,
) -> io::Result<()> {
    let tmp = path.with_extension("tmp");
    let file = storage.open(&tmp, true)?;
    resize(&*file, &tmp, 0)?;
    write_all_at(&*file, bytes, 0)?;
    if durable {
        file.sync_data()?;
    }
    storage.rename(&tmp, path)?;
    if durable && let Some(dir) = path.parent() {
        storage.sync_dir(dir)?;
    }
    Ok(())
}

pub(crate) fn write_all_at(file: &dyn StorageFile, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut rest = bytes;
    let mut at = offset;
    while !rest.is_empty() {
        let written = file.write_at(&[IoSlice::new(rest)], at)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        rest = rest.get(written..).unwrap_or_default();
        at += written as u64;
    }
    Ok(())
}

/// Writes all chunks one after the other from `offset`, in as few calls of `write` as the kernel allows.
pub(crate) fn write_chunks_at(
    write: impl Fn(&[IoSlice<'_>], u64) -> io::Result<usize>,
    chunks: &[bytes::Bytes],
    offset: u64,
) -> io::Result<u64> {
    let mut slices: Vec<IoSlice<'_>> = chunks
        .iter()
        .filter(|chunk| !chunk.is_empty())
        .map(|chunk| IoSlice::new(chunk))
        .collect();
    let mut rest = slices.as_mut_slice();
    let mut at = offset;
    while !rest.is_empty() {
        let written = write(rest, at)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        at += written as u64;
        IoSlice::advance_slices(&mut rest, written);
    }
    Ok(at - offset)
}

/// Copies a range of `from` to the start of `to`.
pub(crate) fn copy_range(from: &dyn StorageFile, range: Range<u64>, to: &dyn StorageFile) -> io::Result<()> {
    for position in (range.start..range.end).step_by(COPY_BYTES) {
        let left = usize::try_from(range.end - position).unwrap_or(usize::MAX);
        let bytes = from.read_at(position, left.min(COPY_BYTES))?;
        if bytes.len() < left.min(COPY_BYTES) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        write_all_at(to, &bytes, position - range.start)?;
    }
    Ok(())
}

pub(crate) fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
