//! What a leader knows of the objects that the object store has lost.

use std::collections::{BTreeMap, BTreeSet};

use strom_types::Mono;

use crate::event::LeaderTime;
use crate::names::SegmentId;
use crate::segment::RemoteSegment;

/// Until it ends, the leader writes no manifest and deletes nothing. So a later leader notices the loss, too.
#[derive(Debug)]
pub(crate) struct Repair {
    /// A former leader misses the manifests that its successor has deleted. So the broker must still have led then.
    pub(crate) noticed_at: Mono,
    /// The segments that the listing in flight has not shown yet, with the sizes that they must have.
    pub(crate) unlisted: Option<BTreeMap<SegmentId, u64>>,
    /// The segments that the last complete listing lacked.
    pub(crate) missing: Option<BTreeSet<SegmentId>>,
}

impl Repair {
    pub(crate) fn is_unconfirmed(&self, at: LeaderTime) -> bool {
        at.led_at < self.noticed_at
    }

    pub(crate) fn is_listing(&self) -> bool {
        self.unlisted.is_some()
    }

    pub(crate) fn end_listing(&mut self) -> Option<BTreeSet<SegmentId>> {
        self.unlisted.take().map(|sizes| sizes.into_keys().collect())
    }

    pub(crate) fn lacks(&self, segment: &RemoteSegment) -> bool {
        self.missing.as_ref().is_some_and(|ids| ids.contains(&segment.id))
    }
}
