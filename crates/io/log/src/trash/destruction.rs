//! The only calls that destroy files with records. A file that is already gone is no error.

#![expect(clippy::disallowed_methods, reason = "the trash destroys records")]

use std::io;
use std::path::Path;

use strom_types::Offset;

use super::names;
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

/// The mark goes first, because a mark without its segment shows a loss.
pub(super) fn destroy_trashed_segment(storage: &dyn Storage, folder: &Path, base: Offset) -> io::Result<()> {
    let unmarked = destroy_file(storage, &names::segment_mark(folder, base));
    destroy_file(storage, &names::segment(folder, base))?;
    destroy_segment(storage, folder, base).and(unmarked)
}

/// Cuts a segment off at this position.
pub(crate) fn destroy_tail(file: &dyn StorageFile, position: u64) -> io::Result<()> {
    file.set_len(position)
}
