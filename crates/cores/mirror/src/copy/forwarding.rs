//! Clients' writes that a copy forwards to its source until the promotion.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use strom_types::{Mono, Offset};

use super::switch::{LATE_WRITE_MAX, Switch};
use super::{MirrorCopy, MirrorGoal};

/// Writes are forwarded only if the copy had all records this recently. They are acknowledged when they are copied.
const LAG_MAX: Duration = Duration::from_secs(10);
/// Writes wait this long for a new copy to reach the source's end.
const BEGIN_MAX: Duration = Duration::from_secs(2);

/// What to do with clients' writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteRoute {
    Forward,
    Hold,
    /// Return an error after which clients retry.
    Refuse,
}

/// A write that is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ForwardedWrite {
    /// It gets no earlier offset, unless it is a duplicate or the source has lost records.
    offset_min: Offset,
    is_idempotent: bool,
}

/// What has become of a forwarded write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ForwardOutcome {
    Written(Range<Offset>),
    Refused,
    /// It may have been written, or may still be.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct Forwarding {
    pub(super) switch: Switch,
    /// Until then, writes with an unknown outcome may reach the source.
    pub(super) late_writes_until: Mono,
    in_flight: Vec<ForwardedWrite>,
    /// The offset after the last forwarded record.
    end: Offset,
    pub(super) records: i64,
    /// The source's records before this offset are counted as forwarded or direct.
    counted_end: Option<Offset>,
    /// The first and the next offset of forwarded batches that are not counted yet.
    uncounted: BTreeMap<Offset, Offset>,
}

impl Forwarding {
    /// Whether all forwarded writes have their outcome, and the written ones are before `log_end`.
    pub(super) fn is_moving(&self, log_end: Offset) -> bool {
        self.in_flight.is_empty() && log_end >= self.end
    }

    pub(super) fn has_writes_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// The number of new records before `source_end` that were written to the source directly.
    pub(super) fn count_direct(&mut self, now: Mono, source_end: Offset) -> i64 {
        let from = *self.counted_end.get_or_insert(source_end);
        let in_flight = self.in_flight.iter().map(|write| write.offset_min);
        let until = in_flight.fold(source_end, Offset::min).max(from);
        let later = self.uncounted.split_off(&until);
        let earlier = std::mem::replace(&mut self.uncounted, later);
        let until = earlier.values().copied().fold(until, Offset::max);
        let forwarded = earlier
            .iter()
            .map(|(first, next)| (next - first.max(&from)).max(0));
        let direct = until - from - forwarded.sum::<i64>();
        self.counted_end = Some(until);
        // Before that time, these records may be forwarded writes whose reply was lost.
        if now >= self.late_writes_until { direct } else { 0 }
    }
}

impl MirrorCopy {
    /// Makes the copy forward clients' writes. Until `late_writes_until`, those of an earlier leader may reach the
    /// source.
    #[must_use]
    pub fn forwarding(mut self, late_writes_until: Mono) -> Self {
        self.forwarding = Some(Forwarding {
            late_writes_until,
            ..Forwarding::default()
        });
        self
    }

    pub fn write_route(&self, now: Mono) -> WriteRoute {
        match self.goal {
            _ if self.forwarding.is_none() => WriteRoute::Refuse,
            // The source may have writes that are not here. Their producers send them again, in order.
            MirrorGoal::FailOver => WriteRoute::Refuse,
            _ if !self.follows_source() || self.holds_writes() => WriteRoute::Hold,
            // The source may have lost records.
            _ if self.is_out_of_range || self.shorter_since.is_some() => WriteRoute::Refuse,
            _ if self.is_current(now) => WriteRoute::Forward,
            _ if self.complete_at.is_none() && now.since(self.began) < BEGIN_MAX => WriteRoute::Hold,
            _ => WriteRoute::Refuse,
        }
    }

    /// Whether an attempt of a promotion makes clients' writes wait.
    pub fn holds_writes(&self) -> bool {
        self.forwarding
            .as_ref()
            .is_some_and(|forwarding| forwarding.switch.holds_writes())
    }

    pub(super) fn is_current(&self, now: Mono) -> bool {
        self.complete_at.is_some_and(|at| now.since(at) < LAG_MAX)
    }

    /// Call this before a write is sent to the source.
    pub fn begin_forward(&mut self, is_idempotent: bool) -> ForwardedWrite {
        let write = ForwardedWrite {
            offset_min: self.extent.map_or(0, |extent| extent.end),
            is_idempotent,
        };
        if let Some(forwarding) = &mut self.forwarding {
            forwarding.in_flight.push(write);
        }
        write
    }

    /// Returns whether a written batch may be acknowledged once the high watermark of the copy has passed it. The batch of
    /// an idempotent producer must also be found at its offset.
    pub fn end_forward(&mut self, now: Mono, write: ForwardedWrite, outcome: ForwardOutcome) -> bool {
        let mut may_acknowledge = self.follows_source();
        let Some(forwarding) = &mut self.forwarding else {
            return false;
        };
        if let Some(index) = forwarding.in_flight.iter().position(|known| *known == write) {
            forwarding.in_flight.swap_remove(index);
        }
        match outcome {
            ForwardOutcome::Written(offsets) => {
                may_acknowledge &= write.is_idempotent || offsets.start >= write.offset_min;
                forwarding.end = forwarding.end.max(offsets.end);
                forwarding.records += offsets.end - offsets.start;
                forwarding.uncounted.insert(offsets.start, offsets.end);
            }
            ForwardOutcome::Refused => {}
            ForwardOutcome::Unknown => forwarding.late_writes_until = now + LATE_WRITE_MAX,
        }
        may_acknowledge
    }
}

#[cfg(test)]
mod tests {
    use super::super::SourceExtent;
    use super::*;

    #[test]
    fn a_write_at_an_offset_that_is_copied_already_is_not_acknowledged() {
        let mut copy = MirrorCopy::new(Mono(0), MirrorGoal::Copy, None).forwarding(Mono(0));
        copy.source_answered(Mono(0), SourceExtent { start: 0, end: 100 });
        for (offsets, may_acknowledge) in [(90..91, false), (100..101, true)] {
            let write = copy.begin_forward(false);
            assert_eq!(
                copy.end_forward(Mono(0), write, ForwardOutcome::Written(offsets)),
                may_acknowledge
            );
        }
    }

    #[test]
    fn only_records_that_were_not_forwarded_are_direct() {
        let at = |s| Mono(0) + Duration::from_secs(s);
        let mut copy = MirrorCopy::new(at(0), MirrorGoal::Copy, None).forwarding(at(0));
        let direct_at = |copy: &mut MirrorCopy, now, end| {
            copy.source_answered(now, SourceExtent { start: 0, end });
            copy.direct
        };
        assert_eq!(direct_at(&mut copy, at(1), 100), 0);
        let write = copy.begin_forward(true);
        assert_eq!(direct_at(&mut copy, at(2), 105), 0, "they may be in flight");
        copy.end_forward(at(2), write, ForwardOutcome::Written(102..105));
        assert_eq!(direct_at(&mut copy, at(3), 105), 2);
        let write = copy.begin_forward(true);
        copy.end_forward(at(3), write, ForwardOutcome::Written(105..109));
        assert_eq!(
            direct_at(&mut copy, at(4), 105),
            2,
            "the source's end is outdated"
        );
        let repeated = copy.begin_forward(true);
        copy.end_forward(at(4), repeated, ForwardOutcome::Written(102..105));
        assert_eq!(direct_at(&mut copy, at(5), 109), 2);
        let lost = copy.begin_forward(true);
        copy.end_forward(at(5), lost, ForwardOutcome::Unknown);
        assert_eq!(direct_at(&mut copy, at(6), 112), 2);
        assert_eq!(direct_at(&mut copy, at(30), 113), 3);
    }
}
