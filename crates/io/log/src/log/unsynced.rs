//! Tracks which files of a log wait for a sync. They wait until a flush is done, not only until it has begun: flushes
//! may overlap, and what a later flush makes durable includes everything before it.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::storage::StorageFile;

/// Whether something waits for a sync: 0 if not, otherwise the newest flush that includes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct PendingSync(u64);

/// No flush includes it yet.
const IN_NO_FLUSH: PendingSync = PendingSync(u64::MAX);

impl PendingSync {
    pub(crate) fn record(&mut self) {
        *self = IN_NO_FLUSH;
    }

    pub(crate) fn is_synced(self) -> bool {
        self == PendingSync::default()
    }

    /// Called when a flush begins. Returns whether the flush has to include this.
    pub(super) fn begin(&mut self, flush: u64) -> bool {
        if !self.is_synced() {
            *self = PendingSync(flush);
        }
        !self.is_synced()
    }

    pub(super) fn done(&mut self, flush: u64) {
        if self.0 <= flush {
            *self = PendingSync::default();
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct UnsyncedFiles(SmallVec<(Arc<dyn StorageFile>, PendingSync), 1>);

impl UnsyncedFiles {
    pub(crate) fn record(&mut self, file: Arc<dyn StorageFile>) {
        let known = self.0.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &file));
        match known {
            Some((_, unsynced)) => unsynced.record(),
            None => self.0.push((file, IN_NO_FLUSH)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, file: &Arc<dyn StorageFile>) -> bool {
        self.0.iter().any(|(known, _)| Arc::ptr_eq(known, file))
    }

    /// The files that the new flush has to sync.
    pub(super) fn begin(&mut self, flush: u64) -> SmallVec<Arc<dyn StorageFile>, 1> {
        let files = self.0.iter_mut().filter_map(|(file, unsynced)| {
            let is_included = unsynced.begin(flush);
            is_included.then(|| file.clone())
        });
        files.collect()
    }

    pub(super) fn done(&mut self, flush: u64) {
        self.0.retain_mut(|(_, unsynced)| {
            unsynced.done(flush);
            !unsynced.is_synced()
        });
    }

    pub(super) fn forget(&mut self, file: &Arc<dyn StorageFile>) {
        self.0.retain(|(known, _)| !Arc::ptr_eq(known, file));
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
