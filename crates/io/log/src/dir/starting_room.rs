//! Takes space from the trash of a closed directory. A controller on the same disk, and the replay of the write-ahead log,
//! write before the trash is open.

use std::io;
use std::path::Path;
use std::sync::Arc;

use strom_types::DirectoryIndex;

use super::opening::LOCK_FILE;
use crate::config::{DISK_RESERVE_DEFAULT, disk_reserve};
use crate::partition_dirs::TRASH_FOLDER;
use crate::storage::{DiskStorage, Storage};
use crate::trash::Trash;

/// Evicts until half of the last reserve is free, or half of the default one if that is less.
/// Leaves a directory alone that another process uses.
pub fn make_starting_room(path: &Path) {
    if path.join(TRASH_FOLDER).is_dir()
        && let Err(error) =
            DiskStorage::open(path).and_then(|disk| make_starting_room_on(Arc::new(disk), path))
    {
        tracing::warn!(dir = %path.display(), %error, "cannot take space from the trash");
    }
}

/// Like [`make_starting_room`], on any storage.
pub fn make_starting_room_on(storage: Arc<dyn Storage>, path: &Path) -> io::Result<()> {
    let default = disk_reserve(DISK_RESERVE_DEFAULT, storage.total_bytes()?);
    if storage.available_bytes()? < default / 2
        && let Some(_lock) = storage.try_lock(&path.join(LOCK_FILE))?
    {
        // Only new entries need the index.
        let trash = Trash::open(storage, path, DirectoryIndex::FIRST);
        trash.make_room(trash.starting_reserve(default) / 2)?;
    }
    Ok(())
}
