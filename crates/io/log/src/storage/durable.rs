//! Files whose writes are durable when they return. If possible, they bypass the page cache and need only one system
//! call.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::OFlags;
use strom_locks::Mutex;

use super::stall_detector::StallDetector;
use super::{StorageFile, write_chunks_at};

/// The alignment of direct writes, in the file and in memory. No disk requires more.
const BLOCK_BYTES: usize = 4096;

/// A file of whole blocks of 4,096 bytes that can only be written.
pub trait DurableFile: Send + Sync + fmt::Debug {
    /// Writes all chunks one after the other from `offset`, which must be the start of a block. The rest of the last
    /// block is filled with zeros. After an error the contents of these blocks are unknown.
    fn write_durably(&self, chunks: &[Bytes], offset: u64) -> io::Result<()>;
}

/// Writes through the page cache, then syncs.
#[derive(Debug)]
pub(super) struct SyncAfterWrite(pub(super) Arc<dyn StorageFile>);

impl DurableFile for SyncAfterWrite {
    fn write_durably(&self, chunks: &[Bytes], offset: u64) -> io::Result<()> {
        let len: usize = chunks.iter().map(Bytes::len).sum();
        let mut padded = chunks.to_vec();
        padded.push(Bytes::from(vec![0; len.next_multiple_of(BLOCK_BYTES) - len]));
        write_chunks_at(|chunks, at| self.0.write_at(chunks, at), &padded, offset)?;
        self.0.sync_data()
    }
}

/// Writes with `O_DIRECT | O_DSYNC`. This takes half the processor time of a write and an `fdatasync`, and does not
/// wait for other files.
#[derive(Debug)]
pub(super) struct DirectFile {
    file: File,
    /// Buffers in which chunks are joined, one for each concurrent write. Blocks begin at the first aligned byte.
    buffers: Mutex<Vec<Vec<u8>>>,
    stalls: Arc<StallDetector>,
}

impl DirectFile {
    /// Returns `InvalidInput` if the file system does not support direct writes.
    pub(super) fn open(path: &Path, stalls: Arc<StallDetector>) -> io::Result<Self> {
        let flags = (OFlags::DIRECT | OFlags::DSYNC).bits();
        let file = OpenOptions::new()
            .write(true)
            .custom_flags(flags.cast_signed())
            .open(path)?;
        Ok(DirectFile {
            file,
            buffers: Mutex::default(),
            stalls,
        })
    }
}

impl DurableFile for DirectFile {
    fn write_durably(&self, chunks: &[Bytes], offset: u64) -> io::Result<()> {
        let len: usize = chunks.iter().map(Bytes::len).sum();
        let mut buffer = self.buffers.lock().pop().unwrap_or_default();
        buffer.clear();
        buffer.reserve(len.next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES);
        let start = buffer.as_ptr().align_offset(BLOCK_BYTES);
        buffer.resize(start, 0);
        for chunk in chunks {
            buffer.extend_from_slice(chunk);
        }
        buffer.resize(start + len.next_multiple_of(BLOCK_BYTES), 0);
        let bytes = buffer.get(start..).unwrap_or_default();
        let written = self.stalls.during_sync(|| self.file.write_all_at(bytes, offset));
        self.buffers.lock().push(buffer);
        written
    }
}
