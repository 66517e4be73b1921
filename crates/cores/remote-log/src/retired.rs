//! When segments that have left the log are deleted: once neither restore points nor the trash need them.

use std::ops::Range;

use strom_types::Offset;

use crate::config::NeededSegments;
use crate::epochs::first_difference;
use crate::event::LeaderTime;
use crate::remote_log::RemoteLog;
use crate::segment::RetiredSegment;

impl NeededSegments {
    /// `live` are the offsets of the log's segments. A later restore point can begin before the manifest's log start, if a
    /// deletion was lost with a leader. Then so does the oldest one.
    fn include(self, retired: &RetiredSegment, live: &[Range<Offset>]) -> bool {
        let (base, end) = (retired.segment.id.base_offset, retired.segment.end_offset);
        let from = base.max(self.oldest_start);
        let is_replaced = live.iter().any(|live| live.start <= from && end <= live.end);
        let is_only_source = !retired.is_diverged && from < end && !is_replaced;
        base < self.end && (retired.serves(self.oldest) || is_only_source)
    }
}

impl RemoteLog {
    /// Compares the retired segments of a former leader with this leader's log.
    pub(crate) fn take_over_retired(&self, all: &mut [RetiredSegment]) {
        let local = &self.local;
        for retired in all.iter_mut().filter(|retired| !retired.is_diverged) {
            let segment = retired.segment;
            let offsets = segment.id.base_offset..segment.end_offset;
            retired.is_diverged = segment.end_offset > local.end_of_epoch(segment.id.leader_epoch)
                || first_difference(&retired.leader_epochs, &[offsets], local).is_some();
        }
    }

    /// Gives up the retired segments that nothing needs any more.
    pub(crate) fn expire_retired(&mut self, at: LeaderTime) {
        let config = &self.config;
        self.part.mark_retired(at.metadata);
        self.part.forget_retired(|retired, live| {
            !config.needed.include(retired, live)
                && retired
                    .diverged_until(config)
                    .is_none_or(|until| until < at.hold.held_time(at.wall))
        });
    }
}
