//! Reads from the disk itself. A scrub has to check the bytes on the disk, not those in the page cache, and should
//! leave no pages there.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::OFlags;

use super::StorageFile;

/// The alignment of direct reads, in the file and in memory. No disk requires more.
const BLOCK_BYTES: usize = 4096;

/// A file that can only be read. If possible, it bypasses the page cache.
pub trait UncachedFile: Send + Sync + fmt::Debug {
    /// Reads up to `len` bytes from `offset`. Returns fewer only at the end of the file.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes>;
}

/// Reads through the page cache, and keeps nothing there.
#[derive(Debug)]
pub(super) struct DropAfterRead(pub(super) Arc<dyn StorageFile>);

impl UncachedFile for DropAfterRead {
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let bytes = self.0.read_at(offset, len)?;
        self.0.drop_from_page_cache(offset..offset + bytes.len() as u64);
        Ok(bytes.into())
    }
}

/// Reads with `O_DIRECT`.
#[derive(Debug)]
pub(super) struct DirectReader(File);

impl DirectReader {
    /// Returns `InvalidInput` if the file system does not support direct reads.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::DIRECT.bits().cast_signed();
        let file = OpenOptions::new().read(true).custom_flags(flags).open(path)?;
        Ok(DirectReader(file))
    }
}

impl UncachedFile for DirectReader {
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        let before = usize::try_from(offset % BLOCK_BYTES as u64).map_err(|_| io::ErrorKind::InvalidInput)?;
        let whole = (before + len).next_multiple_of(BLOCK_BYTES);
        let mut buffer = vec![0; whole + BLOCK_BYTES];
        let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
        let mut read = 0;
        while read < whole {
            let rest = buffer.get_mut(start + read..start + whole).unwrap_or_default();
            let at = offset - before as u64 + read as u64;
            let more = rustix::io::retry_on_intr(|| rustix::io::pread(&self.0, &mut *rest, at))?;
            read += more;
            // Only the end of the file can lie inside a block.
            if more == 0 || !read.is_multiple_of(BLOCK_BYTES) {
                break;
            }
        }
        let found = before.min(read)..(before + len).min(read);
        Ok(Bytes::from(buffer).slice(start + found.start..start + found.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{DiskStorage, Storage};

    #[test]
    fn any_part_of_a_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let content: Vec<u8> = (0..3 * BLOCK_BYTES + 100)
            .map(|n| (n % 251).to_le_bytes()[0])
            .collect();
        std::fs::write(&path, &content).unwrap();
        let storage = DiskStorage::open(dir.path()).unwrap();
        let file = storage.open_uncached(&path).unwrap();
        for (from, len) in [
            (0, 10),
            (1, BLOCK_BYTES),
            (4095, 2),
            (5000, 20_000),
            (0, 20_000),
            (12_388, 1),
            (12_388, 0),
        ] {
            let end = (from + len).min(content.len());
            assert_eq!(
                file.read_at(from as u64, len).unwrap(),
                content[from..end],
                "{len} bytes from {from}"
            );
        }
        assert!(file.read_at(1 << 20, 10).unwrap().is_empty());
    }
}
