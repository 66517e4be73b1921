//! Keeps the records of two compactions apart. Each replica compacts by itself, so one may still have a value whose
//! tombstone another has dropped. A log with the start of the first and the rest of the second would bring it back.

use strom_types::Offset;

use crate::event::LeaderTime;
use crate::remote_log::RemoteLog;

impl RemoteLog {
    /// Below this offset, the records in the object store must all come from one replica.
    pub fn compacted_end(&self) -> Offset {
        let noted = self.part.manifest().provenance.compacted_end;
        noted.max(self.local.compacted_end)
    }

    /// Call this only while no replica relies on the remote part.
    pub(crate) fn note_compaction(&mut self) {
        let (ended_at, mut end) = (self.config.history.compaction_ended_at, self.compacted_end());
        let provenance = self.part.provenance_mut();
        if provenance.compaction_ended_at < ended_at {
            // It is unknown how far the other replicas have come.
            (provenance.compaction_ended_at, end) = (ended_at, self.local.end);
        }
        provenance.compacted_end = end.min(self.local.end);
    }

    /// The same. Uploads begin again if the segments end within the compacted records, and the local log can replace
    /// them.
    pub(crate) fn drop_partial_compaction(&mut self, at: LeaderTime) {
        self.note_compaction();
        let manifest = self.part.manifest();
        let first = manifest.segments.first().map_or(0, |first| first.id.base_offset);
        if manifest.ends_within_compaction() && self.local.start <= first.max(manifest.log_start) {
            self.part.remove_all(at.wall);
        }
    }
}
