//! Limits compaction while a backup reads a compacted log. Otherwise, records could be missing that only later ones
//! replace, which do not belong to the restore point.

use std::sync::Arc;

use strom_locks::Mutex;
use strom_types::Offset;

/// The running reads of one partition.
#[derive(Default)]
pub(crate) struct CompactionHolds {
    ends: Mutex<Vec<Offset>>,
}

/// Ends with its owner.
pub struct CompactionHold {
    holds: Arc<CompactionHolds>,
    end: Offset,
}

impl CompactionHolds {
    /// From now on, compaction passes begin only below this offset, and keep all tombstones. Passes that have begun use
    /// at most the high watermark of that time.
    pub(crate) fn hold(self: &Arc<Self>, end: Offset) -> CompactionHold {
        self.ends.lock().push(end);
        CompactionHold {
            holds: self.clone(),
            end,
        }
    }

    /// `None` if compaction is not limited.
    pub(super) fn end(&self) -> Option<Offset> {
        self.ends.lock().iter().min().copied()
    }
}

impl Drop for CompactionHold {
    fn drop(&mut self) {
        let mut ends = self.holds.ends.lock();
        if let Some(at) = ends.iter().position(|end| *end == self.end) {
            ends.swap_remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_hold_counts() {
        let holds = Arc::new(CompactionHolds::default());
        let (late, early) = (holds.hold(20), holds.hold(10));
        let again = holds.hold(10);
        assert_eq!(holds.end(), Some(10));
        drop(early);
        assert_eq!(holds.end(), Some(10));
        drop(again);
        assert_eq!(holds.end(), Some(20));
        drop(late);
        assert_eq!(holds.end(), None);
    }
}
