//! The part of a segment that a truncation keeps, in a new file. It replaces a file whose end may have been lent.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::LogFiles;
use crate::error::LogError;
use crate::segment::{LogPosition, SegmentFile};
use crate::storage::{Storage, StorageFile, copy_range, remove_file_if_exists, resize};

const EXTENSION: &str = "truncated";

pub(super) fn is_segment_copy(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| extension == EXTENSION)
}

/// A truncation is tried again and again, and its copies must not fill the disk each time.
pub(super) fn check_room(files: &LogFiles, bytes: u64) -> io::Result<()> {
    let available = files.dir.storage.available_bytes()?;
    if available.saturating_sub(files.dir.disk_reserve()) < bytes {
        return Err(rustix::io::Errno::NOSPC.into());
    }
    Ok(())
}

/// Dropping it removes the file, unless that has replaced the segment's.
pub(super) struct SegmentCopy {
    pub(super) file: Arc<dyn StorageFile>,
    pub(super) end: LogPosition,
    path: PathBuf,
    storage: Arc<dyn Storage>,
}

impl SegmentCopy {
    /// Copies `segment` up to `end`. This takes long, so the caller holds none of the log's locks.
    pub(super) fn write(
        files: &LogFiles,
        segment: &dyn StorageFile,
        end: LogPosition,
    ) -> Result<Self, LogError> {
        let path = SegmentFile::Log
            .path(&files.path, end.segment_base)
            .with_extension(EXTENSION);
        let storage = &files.dir.storage;
        let write = || {
            check_room(files, end.position)?;
            let copy = SegmentCopy {
                file: storage.open(&path, true)?,
                end,
                path: path.clone(),
                storage: storage.clone(),
            };
            copy.fill_from(segment).map(|()| copy)
        };
        write().map_err(|error| LogError::io("write", &path, error))
    }

    fn fill_from(&self, segment: &dyn StorageFile) -> io::Result<()> {
        resize(&*self.file, &self.path, 0)?;
        copy_range(segment, 0..self.end.position, &*self.file)?;
        // Nothing has checked the copied batches.
        self.file.drop_from_page_cache(0..self.end.position);
        Ok(())
    }

    /// The copy must be synced before.
    pub(super) fn replace_segment(&self, files: &LogFiles) -> io::Result<()> {
        let segment = SegmentFile::Log.path(&files.path, self.end.segment_base);
        self.storage.rename(&self.path, &segment)
    }
}

impl Drop for SegmentCopy {
    fn drop(&mut self) {
        // If this fails, the next start removes it.
        let _ = remove_file_if_exists(&*self.storage, &self.path);
    }
}
