//! Removes and shortens auxiliary files: indexes, snapshots, temporary copies and the write-ahead log. Segments are refused,
//! because they must pass through the trash.

#![expect(clippy::disallowed_methods, reason = "destroys no records of a segment")]

use std::io;
use std::path::Path;

use super::{Storage, StorageFile, ignore_missing};

fn refuse_segment(path: &Path) -> io::Result<()> {
    let name = path.to_string_lossy();
    match [".log", ".log.deleted", ".trashed"]
        .iter()
        .any(|suffix| name.ends_with(suffix))
    {
        true => Err(io::Error::other("only the trash may remove or shorten a segment")),
        false => Ok(()),
    }
}

pub(crate) fn remove_file_if_exists(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    refuse_segment(path)?;
    ignore_missing(storage.remove_file(path))
}

/// For a directory without subdirectories.
pub(crate) fn remove_dir_if_exists(storage: &dyn Storage, dir: &Path) -> io::Result<()> {
    let check = storage.list(dir).and_then(|files| {
        files
            .iter()
            .try_for_each(|file| refuse_segment(Path::new(&file.name)))
    });
    ignore_missing(check)?;
    ignore_missing(storage.remove_dir_all(dir))
}

/// Sets the length of the open file at `path`.
pub(crate) fn resize(file: &dyn StorageFile, path: &Path, len: u64) -> io::Result<()> {
    refuse_segment(path)?;
    file.set_len(len)
}

/// Frees the disk space behind the file's end. Nothing may write to the file meanwhile.
pub(crate) fn free_preallocation(file: &dyn StorageFile) -> io::Result<()> {
    file.set_len(file.size()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::FaultStorage;

    #[test]
    fn segments_are_refused() {
        let (disk, dir, path) = (FaultStorage::default(), Path::new("/t"), Path::new("/t/0.log"));
        disk.create_dir(dir).unwrap();
        resize(&*disk.open(path, true).unwrap(), path, 0).unwrap_err();
        remove_file_if_exists(&disk, path).unwrap_err();
        remove_dir_if_exists(&disk, dir).unwrap_err();
    }
}
