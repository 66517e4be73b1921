//! The files of the write-ahead log. They have the same size and are filled with zeros when they are created.

use std::sync::Arc;

use super::{SUFFIX, Wal};
use crate::error::LogError;
use crate::storage::{DurableFile, remove_file_if_exists, write_all_at};

/// A file is created if the disk has space for this many, and as many again for each file from the fifth on. For the
/// second file, space for two is enough, because the first one cannot be reused without it.
const SPACE_FILES: u64 = 16;
/// Number of zeros written at a time.
const ZEROS: usize = 1 << 20;

/// The sequence of the first entry in all files, from the name of one of them. In earlier versions the first sequence
/// was 1, and the name did not contain it.
pub(super) fn first_seq_of(name: &str) -> u64 {
    let first = name.split_once('-').map(|(first, _)| first);
    first
        .and_then(|first| u64::from_str_radix(first, 16).ok())
        .unwrap_or(1)
}

impl<L> Wal<L> {
    /// Creates another file if a round found no room, more files are allowed, and the disk has plenty of space
    /// (`available` bytes). The write-ahead log is an optimization and must not fill the disk. This is slow, since
    /// zeros are written and synced.
    pub(crate) fn prepare(&self, available: u64) -> Result<(), LogError> {
        let number = {
            let mut state = self.state.lock();
            let files = state.files.len() + state.free.len();
            let wanted = std::mem::take(&mut state.lacks_room);
            let space_files = match files {
                1 => 2,
                _ => SPACE_FILES * files.saturating_sub(2).max(1) as u64,
            };
            if !wanted || files >= self.files_max || available / space_files < self.file_bytes {
                return Ok(());
            }
            state.files_made += 1;
            state.files_made
        };
        let file = self.make_file(number)?;
        self.state.lock().free.push_back(file);
        Ok(())
    }

    pub(super) fn make_file(&self, number: u64) -> Result<Arc<dyn DurableFile>, LogError> {
        let path = self
            .dir
            .join(format!("{:016x}-{number:08}{SUFFIX}", self.first_seq));
        let make = || {
            self.storage.create_dir(&self.dir)?;
            let file = self.storage.open(&path, true)?;
            let zeros = vec![0; ZEROS.min(usize::try_from(self.file_bytes).unwrap_or(ZEROS))];
            let mut at = 0;
            while at < self.file_bytes {
                write_all_at(&*file, &zeros, at)?;
                at += zeros.len() as u64;
            }
            file.sync_data()?;
            file.drop_from_page_cache(0..self.file_bytes);
            self.storage.sync_dir(&self.dir)?;
            if let Some(root) = self.dir.parent() {
                self.storage.sync_dir(root)?;
            }
            self.storage.open_durable(&path)
        };
        make().map_err(|error| {
            // An incomplete file would only take up space.
            let _ = remove_file_if_exists(&*self.storage, &path);
            LogError::io("write", &self.dir, error)
        })
    }
}
