//! Remembers the partitions whose expired records were all evicted early. They would look as if they had lost nothing.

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

    /// Called before the eviction is carried out.
    pub(super) fn remember_cut(&self, eviction: &Eviction) {
        let mut state = self.state.lock();
        let Some(cut) = state.contents.last_cut_taken_by(eviction) else {
            return;
        };
        let old = state.evicted_cuts.insert(cut.partition, cut);
        drop(state);
        if old != Some(cut)
            && let Err(error) =
                self.set_marker(old.as_ref().map(names::evicted_cut), &names::evicted_cut(&cut))
        {
            tracing::warn!(partition = %cut.partition, %error, "cannot record an eviction from the trash");
        }
    }
}
