//! The only calls that destroy files with records. A file that is already gone is no error.

#![expect(clippy::disallowed_methods, reason = "the trash destroys records")]

use std::io;
use std::path::Path;

use strom_types::Offset;

use crate::segment::SegmentFile;
use crate::storage::{Storage, StorageFile, ignore_missing};

pub(crate) fn destroy_file(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    ignore_missing(storage.remove_file(path))
}

pub(crate) fn destroy_dir(storage: &dyn Storage, path: &Path) -> io::Result<()> {
    ignore_missing(storage.remove_dir_all(path))
}

pub(super) fn destroy_segment(storage: &dyn Storage, dir: &Path, base: Offset) -> io::Result<()> {
    SegmentFile::ALL
        .iter()
        .try_for_each(|kind| destroy_file(storage, &kind.path(dir, base)))
}

/// Cuts a segment off at this position.
pub(crate) fn destroy_tail(file: &dyn StorageFile, position: u64) -> io::Result<()> {
    file.set_len(position)
}
