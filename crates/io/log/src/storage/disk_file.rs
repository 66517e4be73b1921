//! An open file on the real file system.

use std::fs::File;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, FallocateFlags};
use rustix::io::Errno;
use strom_locks::Mutex;

use super::StorageFile;
use super::checked_bytes::CheckedBytes;
use super::dirty_files::{DirtyFiles, TrackedFile};
use super::socket_sender::SocketSender;
use super::stall_detector::StallDetector;

/// Linux's `IOV_MAX`.
const CHUNKS_PER_WRITE_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct DiskFile {
    tracked: Arc<TrackedFile>,
    changes: Arc<DirtyFiles>,
    stalls: Arc<StallDetector>,
    sender: Arc<SocketSender>,
    checked: Mutex<CheckedBytes>,
}

impl DiskFile {
    pub(super) fn new(
        file: File,
        changes: Arc<DirtyFiles>,
        stalls: Arc<StallDetector>,
        sender: Arc<SocketSender>,
    ) -> Self {
        DiskFile {
            tracked: Arc::new(file.into()),
            changes,
            stalls,
            sender,
            checked: Mutex::default(),
        }
    }

    fn file(&self) -> &File {
        &self.tracked.file
    }
}

impl StorageFile for DiskFile {
    fn write_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let written = self.write_lazily_at(chunks, offset)?;
        self.changes.record(&self.tracked);
        Ok(written)
    }

    fn write_lazily_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        let front = chunks.get(..CHUNKS_PER_WRITE_MAX).unwrap_or(chunks);
        let write = || rustix::io::retry_on_intr(|| rustix::io::pwritev(self.file(), front, offset));
        let written = self.stalls.during(write)?;
        self.set_checked(offset..offset + written as u64);
        Ok(written)
    }

    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(len);
        let mut at = offset;
        while bytes.len() < len {
            let read =
                rustix::io::retry_on_intr(|| rustix::io::pread(self.file(), spare_capacity(&mut bytes), at))?;
            if read == 0 {
                break;
            }
            at += read as u64;
        }
        // An allocator may return more room than was requested.
        bytes.truncate(len);
        Ok(bytes)
    }

    fn drop_from_page_cache(&self, bytes: Range<u64>) {
        self.checked.lock().remove(&bytes);
        self.start_write_back(bytes);
    }

    // The kernel drops clean pages, and starts to write dirty ones. If it ignores this advice, only time is lost.
    fn start_write_back(&self, bytes: Range<u64>) {
        // Only whole pages: the rest of the last one will be read next. On arm64, a page can be up to 64 KiB.
        let page = rustix::param::page_size() as u64;
        let (from, end) = (bytes.start & !(page - 1), bytes.end & !(page - 1));
        if let Some(len) = NonZeroU64::new(end.saturating_sub(from)) {
            let _ = rustix::fs::fadvise(self.file(), from, Some(len), Advice::DontNeed);
        }
    }

    fn prefetch(&self, bytes: Range<u64>) {
        if let Some(len) = NonZeroU64::new(bytes.end.saturating_sub(bytes.start))
            && !self.checked.lock().contains(&bytes)
        {
            let _ = rustix::fs::fadvise(self.file(), bytes.start, Some(len), Advice::WillNeed);
        }
    }

    fn set_checked(&self, bytes: Range<u64>) {
        self.checked.lock().insert(bytes);
    }

    fn is_checked(&self, bytes: Range<u64>) -> bool {
        self.sender.is_zero_copy() && self.checked.lock().contains(&bytes)
    }

    fn send(&self, socket: BorrowedFd<'_>, bytes: Range<u64>) -> io::Result<usize> {
        let len = usize::try_from(bytes.end.saturating_sub(bytes.start)).unwrap_or(usize::MAX);
        let send = || self.sender.send(socket, self.file(), bytes.start, len);
        let error = match rustix::io::retry_on_intr(send) {
            Ok(0) if len > 0 => io::ErrorKind::UnexpectedEof.into(),
            Ok(sent) => return Ok(sent),
            Err(error @ (Errno::AGAIN | Errno::PIPE | Errno::CONNRESET)) => return Err(error.into()),
            Err(error) => error.into(),
        };
        // The next read copies the bytes, and reports what is wrong with them.
        *self.checked.lock() = CheckedBytes::default();
        Err(error)
    }

    fn preallocate(&self, bytes: u64) -> io::Result<()> {
        let allocate = || rustix::fs::fallocate(self.file(), FallocateFlags::KEEP_SIZE, 0, bytes);
        Ok(self.stalls.during(|| rustix::io::retry_on_intr(allocate))?)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.file().metadata()?.len())
    }

    fn modified_ms(&self) -> io::Result<i64> {
        let since = self.file().metadata()?.modified()?.duration_since(UNIX_EPOCH);
        Ok(i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX))
    }

    #[expect(clippy::disallowed_methods, reason = "implements the call")]
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.checked.lock().remove(&(len..u64::MAX));
        self.stalls.during(|| self.file().set_len(len))?;
        self.changes.record(&self.tracked);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.tracked.sync_data(&self.stalls)
    }
}
