//! When segments that have left the log are deleted: once no restore point can need them.

use std::ops::Range;

use strom_types::{MetadataOffset, Offset, WallMs};

use crate::config::{Config, RemoteMode};
use crate::epochs::first_difference;
use crate::event::LeaderTime;
use crate::remote_log::RemoteLog;
use crate::segment::RetiredSegment;

/// What an unclean leader election has replaced stays for this many [`Config::orphan_interval`]s, which is a week. An
/// operator may want these records back.
const DIVERGED_INTERVALS: u32 = 7;

/// Which segments of a partition the restore points may need.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NeededSegments {
    /// All restore points below this index are deleted.
    pub oldest: MetadataOffset,
    /// No restore point has records from this offset on.
    pub end: Offset,
}

impl NeededSegments {
    /// For a cluster that never had backups.
    pub const NONE: NeededSegments = NeededSegments {
        oldest: MetadataOffset(0),
        end: 0,
    };

    /// A restore point notes the log start just before its own record is committed. So the one that follows the index of
    /// the removal may still have the segment's records.
    fn include(self, retired: &RetiredSegment) -> bool {
        let is_recent = |removed: MetadataOffset| removed.get().saturating_add(1) >= self.oldest.get();
        retired.segment.id.base_offset < self.end && retired.removed_index.is_none_or(is_recent)
    }
}

/// Until when a diverged segment stays even without restore points.
pub(crate) fn diverged_until(retired: &RetiredSegment, config: &Config) -> Option<WallMs> {
    let kept = config.orphan_interval.saturating_mul(DIVERGED_INTERVALS);
    let kept_ms = i64::try_from(kept.as_millis()).unwrap_or(i64::MAX);
    retired
        .is_diverged
        .then_some(WallMs(retired.removed_at.0.saturating_add(kept_ms)))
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
            // Until now, restore points have had the records on this disk, even if the manifest calls them deleted.
            if segment.end_offset > local.start {
                retired.removed_index = None;
            }
        }
    }

    /// Notes which retired segments have become unused, and gives up those that nothing needs any more.
    pub(crate) fn expire_retired(&mut self, at: LeaderTime) {
        let config = &self.config;
        let is_uploaded = matches!(config.mode, RemoteMode::Enabled | RemoteMode::BackedUp);
        let log_start = self.local.start.max(self.part.manifest().log_start);
        // After a pause of its backups, a topic's records are only in retired segments until they are uploaded again.
        let is_in_use = |retired: &RetiredSegment, live: &[Range<Offset>]| {
            let (from, end) = (
                retired.segment.id.base_offset.max(log_start),
                retired.segment.end_offset,
            );
            let is_replaced = live.iter().any(|live| live.start <= from && end <= live.end);
            is_uploaded && !retired.is_diverged && from < end && !is_replaced
        };
        self.part
            .mark_retired(|retired, live| match is_in_use(retired, live) {
                true => None,
                false => retired.removed_index.or(Some(at.metadata)),
            });
        self.part.forget_retired(|retired| {
            !config.needed.include(retired)
                && diverged_until(retired, config).is_none_or(|until| until < at.wall)
        });
    }
}
