//! Decides which committed offsets of the source to commit here.

use std::time::Duration;

use strom_types::{Mono, Offset};

/// Copies are written again after this time, or they would expire here.
const REFRESH_AFTER: Duration = Duration::from_secs(6 * 3_600);

/// An offset that was copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CopiedOffset {
    /// The offset at the source. Less may have been committed here.
    pub(super) source: Offset,
    pub(super) at: Mono,
}

/// A group's offset in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetPair {
    pub(super) source: Offset,
    pub(super) here: Option<Offset>,
    /// What this broker has copied before.
    pub(super) copied: Option<CopiedOffset>,
}

impl OffsetPair {
    /// Whether [`next_commit`](Self::next_commit) can return an offset.
    pub(super) fn may_change(&self, now: Mono) -> bool {
        self.here != Some(self.source) || self.is_stale(now)
    }

    fn is_stale(&self, now: Mono) -> bool {
        self.copied
            .is_none_or(|copied| now.since(copied.at) >= REFRESH_AFTER)
    }

    /// The offset to commit here. `end` is that of the partition here, since a consumer could not begin after it. The
    /// last copy before the group begins here (`is_last`) also replaces offsets that a client has committed here.
    pub(super) fn next_commit(&self, now: Mono, end: Offset, is_last: bool) -> Option<Offset> {
        let wanted = self.source.min(end);
        let Some(here) = self.here else {
            return Some(wanted);
        };
        // An earlier offset is copied only if it was reset at the source.
        let is_reset = self.copied.is_some_and(|copied| copied.source != self.source);
        let is_due = match wanted == here {
            true => self.is_stale(now),
            false => wanted > here || is_reset || is_last,
        };
        is_due.then_some(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_follow_the_source_up_to_the_end_of_the_copy() {
        let now = Mono(0) + Duration::from_secs(1);
        let copied = |source| Some(CopiedOffset { source, at: now });
        let cases = [
            // (source, here, copied), end, last → committed
            ((50, None, None), 80, false, Some(50)),
            ((90, None, None), 80, false, Some(80)),
            ((90, Some(80), copied(90)), 80, false, None),
            ((90, Some(80), copied(90)), 85, false, Some(85)),
            ((50, Some(50), copied(50)), 80, false, None),
            ((50, Some(50), None), 80, false, Some(50)),
            // A client here is ahead.
            ((50, Some(60), copied(50)), 80, false, None),
            ((50, Some(60), None), 80, false, None),
            ((50, Some(60), None), 80, true, Some(50)),
            // The group was reset at the source.
            ((10, Some(50), copied(50)), 80, false, Some(10)),
        ];
        for ((source, here, copied), end, is_last, committed) in cases {
            let pair = OffsetPair { source, here, copied };
            assert_eq!(
                pair.next_commit(now, end, is_last),
                committed,
                "{pair:?} {end} {is_last}"
            );
        }
    }

    #[test]
    fn unchanged_offsets_do_not_expire() {
        let at = Mono(0) + Duration::from_secs(1);
        let pair = OffsetPair {
            source: 5,
            here: Some(5),
            copied: Some(CopiedOffset { source: 5, at }),
        };
        assert!(!pair.may_change(at));
        let later = at + REFRESH_AFTER;
        assert!(pair.may_change(later));
        assert_eq!(pair.next_commit(later, 9, false), Some(5));
    }
}
