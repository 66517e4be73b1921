//! A file whose writes take space from the trash if the disk is full.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use crate::storage::StorageFile;
use crate::trash::Trash;

#[derive(Debug)]
pub(super) struct ReclaimingFile {
    pub(super) file: Arc<dyn StorageFile>,
    pub(super) trash: Arc<Trash>,
}

impl StorageFile for ReclaimingFile {
    fn write_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.trash.with_space(|| self.file.write_at(chunks, offset))
    }

    fn write_lazily_at(&self, chunks: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.trash
            .with_space(|| self.file.write_lazily_at(chunks, offset))
    }

    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.file.read_at(offset, len)
    }

    fn drop_from_page_cache(&self, bytes: Range<u64>) {
        self.file.drop_from_page_cache(bytes);
    }

    fn start_write_back(&self, bytes: Range<u64>) {
        self.file.start_write_back(bytes);
    }

    fn prefetch(&self, bytes: Range<u64>) {
        self.file.prefetch(bytes);
    }

    fn set_checked(&self, bytes: Range<u64>) {
        self.file.set_checked(bytes);
    }

    fn is_checked(&self, bytes: Range<u64>) -> bool {
        self.file.is_checked(bytes)
    }

    fn send(&self, socket: BorrowedFd<'_>, bytes: Range<u64>) -> io::Result<usize> {
        self.file.send(socket, bytes)
    }

    fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.file.preallocate(bytes)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn modified_ms(&self) -> io::Result<i64> {
        self.file.modified_ms()
    }

    #[expect(clippy::disallowed_methods, reason = "forwards the call")]
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.trash.with_space(|| self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
