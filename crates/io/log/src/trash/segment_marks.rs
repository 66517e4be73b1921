//! Notices that an entry has lost a segment. Offsets cannot show that without reading the segment before it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Instant;

use strom_trash::EntryId;
use strom_types::Offset;

use super::names::{self, SEGMENT_EXTENSION, SEGMENT_MARK};
use super::{Trash, list_if_exists};
use crate::segment::offset_of_name;
use crate::storage::DirEntry;

impl Trash {
    /// Looks for missing segments in the entries of the topics with this name, or of all topics. Large entries come
    /// first. Those that are left at the deadline keep the result of their last check.
    pub fn check_segments(&self, topic: Option<&str>, deadline: Instant) {
        self.measure();
        let mut entries = Vec::new();
        for stored in self.state.lock().contents.all() {
            if topic.is_none_or(|name| *name == *stored.entry.topic) {
                entries.push((Reverse(stored.segments.len()), stored.entry.id));
            }
        }
        entries.sort_unstable();
        for (_, id) in entries {
            let _turn = self.turn.lock();
            if let Some(folder) = self.folder_of(id) {
                // A full disk may have refused the new names.
                let listed = list_if_exists(&*self.storage, &folder)
                    .and_then(|mut files| self.rename_segments(&folder, &mut files).map(|()| files));
                self.set_lacks_segments(
                    id,
                    !listed.is_ok_and(|files| self.has_segments(id, &folder, &files)),
                );
            }
            if Instant::now() >= deadline {
                break;
            }
        }
    }

    pub(super) fn set_lacks_segments(&self, id: EntryId, lacks_segments: bool) {
        if let Some(stored) = self.state.lock().contents.get_mut(id) {
            stored.entry.lacks_segments = lacks_segments;
        }
    }

    /// `files` are those in the entry's folder. The caller holds `turn`.
    pub(super) fn has_segments(&self, id: EntryId, folder: &Path, files: &[DirEntry]) -> bool {
        let (mut expected, found) = (bases(files, SEGMENT_MARK), bases(files, SEGMENT_EXTENSION));
        if let Some(stored) = self.state.lock().contents.get(id) {
            expected.extend(stored.segments.keys());
        }
        // A segment may have arrived during the listing.
        let exists = |base: &Offset| self.storage.open(&names::segment(folder, *base), false).is_ok();
        expected.difference(&found).all(exists)
    }

    /// Marks the segments of a whole log. The entry's start shows whether the first one is missing.
    pub(super) fn mark_segments(&self, folder: &Path, files: &[DirEntry]) -> io::Result<()> {
        let marks = bases(files, SEGMENT_MARK);
        bases(files, SEGMENT_EXTENSION)
            .into_iter()
            .skip(1)
            .filter(|base| !marks.contains(base))
            .try_for_each(|base| self.mark_segment(folder, base))
    }

    pub(super) fn mark_segment(&self, folder: &Path, base: Offset) -> io::Result<()> {
        self.storage
            .open(&names::segment_mark(folder, base), true)
            .map(drop)
    }
}

fn bases(files: &[DirEntry], extension: &str) -> BTreeSet<Offset> {
    files
        .iter()
        .filter_map(|file| offset_of_name(&file.name, extension))
        .collect()
}
