//! Remembers the deleted records that were evicted early. Otherwise, what is left of them would look complete.

use std::io;

use strom_trash::eviction::{EvictedCut, Eviction};
use strom_types::TopicIdPartition;

use super::{Trash, TrashState, names};
use crate::storage::DirEntry;

impl TrashState {
    pub(super) fn forget_evicted_cuts(&mut self, is_over: impl Fn(&EvictedCut) -> bool) {
        let over = Vec::from_iter(self.evicted_cuts.values().copied().filter(is_over));
        for cut in over {
            self.evicted_cuts.remove(&cut.partition);
            self.leftovers.push(DirEntry {
                name: names::evicted_cut(&cut),
                is_dir: false,
            });
        }
    }
}

impl Trash {
    /// The partitions that have an [`EvictedCut`].
    pub fn evicted_cuts(&self) -> Vec<TopicIdPartition> {
        self.state.lock().evicted_cuts.keys().copied().collect()
    }

    /// Records the gap that the eviction leaves. Calls `carry_out` without a lock, and returns its result.
    pub(super) fn remember_gap(&self, eviction: &Eviction, carry_out: impl FnOnce() -> u64) -> u64 {
        let mut state = self.state.lock();
        let rest = state.contents.left_incomplete_by(eviction);
        let cut = state.contents.last_cut_taken_by(eviction);
        let old = cut.and_then(|cut| state.evicted_cuts.insert(cut.partition, cut));
        drop(state);
        if let Some((id, folder)) = rest.and_then(|id| Some((id, self.folder_of(id)?))) {
            self.record_eviction(id);
            let mark = folder.join(names::EVICTION_MARK);
            return with_mark(|| self.storage.open(&mark, true).map(drop), carry_out);
        }
        match cut {
            Some(cut) if old != Some(cut) => self.mark_cut(old.as_ref(), &cut, carry_out),
            _ => carry_out(),
        }
    }

    fn mark_cut(&self, old: Option<&EvictedCut>, cut: &EvictedCut, carry_out: impl FnOnce() -> u64) -> u64 {
        with_mark(
            || self.set_marker(old.map(names::evicted_cut), &names::evicted_cut(cut)),
            carry_out,
        )
    }
}

/// The mark comes first, because the process may crash. A full disk has room for it only afterwards.
fn with_mark(write: impl Fn() -> io::Result<()>, carry_out: impl FnOnce() -> u64) -> u64 {
    let written = write();
    let bytes = carry_out();
    if let Err(error) = written.or_else(|_| write()) {
        tracing::warn!(%error, "cannot record an eviction from the trash");
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use strom_trash::EntryId;
    use strom_types::{DirectoryIndex, TopicId};

    use super::*;
    use crate::FaultStorage;

    #[test]
    fn a_full_disk_gets_the_marker_after_the_eviction() {
        let disk = FaultStorage::default();
        disk.set_capacity(0);
        let open = || Trash::open(Arc::new(disk.clone()), Path::new("/data"), DirectoryIndex::FIRST);
        let cut = EvictedCut {
            partition: TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0),
            entry: EntryId(1),
            deadline_ms: 1_000,
        };
        open().mark_cut(None, &cut, || {
            disk.set_capacity(100);
            100
        });
        assert_eq!(open().evicted_cuts(), [cut.partition]);
    }
}
