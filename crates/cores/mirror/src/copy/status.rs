//! What operators see of a copy.

use std::time::Duration;

use strom_types::{ErrorCode, Mono, Offset};
use thiserror::Error;

use super::forwarding::LAG_MAX;
use super::{CopyPosition, MirrorCopy, MirrorGoal, SourceExtent};

/// A reverse copy that is further behind is reported. Its pause after a leader change is much shorter.
const REVERSE_LAG_MAX: Duration = Duration::from_secs(60);

/// Why a copy cannot continue.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum MirrorFailure {
    #[error(
        "the source ends at offset {end}, before this copy: it has lost records in an unclean leader election"
    )]
    Shorter { end: Offset },
    #[error(
        "the source has other records at offset {offset}: after an unclean leader election, or because it is another \
         topic"
    )]
    Diverged { offset: Offset },
    #[error("the source has messages in format {0}, which was replaced in Kafka 0.11")]
    OldFormat(i8),
    #[error("the topic was deleted in the source cluster")]
    Deleted,
    #[error(
        "a producer has written to the source directly, at or after offset {offset}; these records are not here"
    )]
    DirectWrite { offset: Offset },
    #[error("the records from offset {offset} on were removed from the brokers before they were copied back")]
    Removed { offset: Offset },
    #[error(
        "the source has refused the batch at offset {offset} with {code}, and has put later ones at other offsets"
    )]
    Refused { offset: Offset, code: ErrorCode },
    #[error(
        "the source has compacted offset {offset} while this copy was behind for longer than delete.retention.ms, so \
         it may keep deleted keys or aborted records; copy the topic again with `strom mirror recopy`"
    )]
    Compacted { offset: Offset },
}

/// What a promotion waits for.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum MirrorWait {
    #[error("waits for a minute without direct writes to the source; {0} s so far")]
    QuietSource(u64),
    #[error("waits for the source's end offset")]
    SourceEnd,
    #[error("waits for {0} records of the source")]
    Records(i64),
    #[error(
        "waits for {0} records that the source has not replicated; its partition may be below the minimum ISR"
    )]
    SourceReplicas(i64),
    #[error("waits for the followers")]
    Followers,
    #[error("waits for the end of an open transaction")]
    Transaction,
    #[error("waits for the controllers")]
    Controllers,
    #[error("waits for writes whose outcome is unknown, for at most 15 s")]
    LateWrites,
    #[error("waits for forwarded writes")]
    ForwardedWrites,
    #[error("waits until {0} records are copied back")]
    ReverseCopy(i64),
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MirrorStatus {
    pub extent: Option<SourceExtent>,
    /// Time since the copy last had everything that the source had. For a copy that never had, since its leadership
    /// began.
    pub lag: Duration,
    /// The leadership is so new that its lag would look like that of a current copy.
    pub is_lag_unknown: bool,
    /// Records that the source lacks. `None` = there is no reverse copy.
    pub reverse_lag: Option<i64>,
    /// Time since a producer last wrote to the source directly. `None` = none has since the leadership began.
    pub written: Option<Duration>,
    /// For how long the leader has observed the source without a record that may have been written directly.
    pub observed: Duration,
    /// Records that producers have written to the source directly, and through this copy.
    pub direct: i64,
    pub forwarded: i64,
    /// Offsets that the source had deleted before they were copied.
    pub missed: i64,
    /// Offsets that were written to the source after the promotion.
    pub late: i64,
    pub waits_for: Option<MirrorWait>,
    /// The source's last error, until it answers again.
    pub problem: Option<String>,
}

impl MirrorStatus {
    /// Whether records have waited so long to be copied back that an operator must know. They fill the disks.
    pub fn is_reverse_copy_stuck(&self) -> bool {
        self.reverse_lag.is_some_and(|records| records > 0) && self.lag > REVERSE_LAG_MAX
    }

    pub(crate) fn plus_counts(self, earlier: &MirrorStatus) -> Self {
        MirrorStatus {
            direct: self.direct + earlier.direct,
            forwarded: self.forwarded + earlier.forwarded,
            missed: self.missed + earlier.missed,
            ..self
        }
    }
}

impl MirrorCopy {
    pub(crate) fn counts(&self) -> MirrorStatus {
        MirrorStatus {
            direct: self.direct,
            forwarded: self
                .forwarding
                .as_ref()
                .map_or(0, |forwarding| forwarding.records),
            missed: self.missed,
            ..MirrorStatus::default()
        }
    }

    pub(crate) fn status(&self, now: Mono, log: &CopyPosition) -> MirrorStatus {
        MirrorStatus {
            extent: self.extent,
            lag: now.since(self.complete_at.unwrap_or(self.began)),
            is_lag_unknown: self.complete_at.is_none() && now.since(self.began) <= LAG_MAX,
            written: self.written_at.map(|at| now.since(at)),
            observed: self.observation.duration(now),
            waits_for: self.waits_for(now, log),
            problem: self.problem.clone(),
            ..self.counts()
        }
    }

    fn waits_for(&self, now: Mono, log: &CopyPosition) -> Option<MirrorWait> {
        let is_replicated = log.high_watermark >= log.end;
        let missing = match self.goal {
            MirrorGoal::Copy => return None,
            _ if self.has_ended => return Some(MirrorWait::Controllers),
            _ if self.awaits_quiet_source(now) => {
                return Some(MirrorWait::QuietSource(self.observation.duration(now).as_secs()));
            }
            MirrorGoal::Promote { .. } => match &self.forwarding {
                Some(forwarding) if now < forwarding.late_writes_until => {
                    return Some(MirrorWait::LateWrites);
                }
                Some(forwarding) if forwarding.has_writes_in_flight() => {
                    match forwarding.sequence_checks.missing(log.end) {
                        None => return Some(MirrorWait::ForwardedWrites),
                        missing => missing,
                    }
                }
                _ => self.promotion.missing(log.end),
            },
            MirrorGoal::FailOver => Some(0),
        };
        let has_readable = self.extent.is_some_and(|source| log.end >= source.end);
        Some(match missing {
            Some(missing @ 1..) if has_readable => MirrorWait::SourceReplicas(missing),
            Some(missing @ 1..) => MirrorWait::Records(missing),
            _ if log.has_open_transaction => MirrorWait::Transaction,
            None => MirrorWait::SourceEnd,
            Some(_) if !is_replicated => MirrorWait::Followers,
            Some(_) => MirrorWait::Controllers,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MirrorRules;

    #[test]
    fn a_new_copy_does_not_look_current() {
        let copy = MirrorCopy::new(Mono(0), MirrorGoal::Copy, None, MirrorRules::default());
        let log = CopyPosition {
            start: 0,
            end: 0,
            high_watermark: 0,
            stable_end: 0,
            has_open_transaction: false,
        };
        let status = |seconds| copy.status(Mono(0) + Duration::from_secs(seconds), &log);
        assert!(status(10).is_lag_unknown && !status(11).is_lag_unknown);
        assert_eq!(status(11).lag, Duration::from_secs(11));
    }

    #[test]
    fn a_reverse_copy_is_stuck_if_records_wait_for_a_minute() {
        let reverse = crate::ReverseCopy::new(Mono(0), 5, Mono(0), MirrorRules::default());
        let is_stuck = |(seconds, end)| {
            let log = CopyPosition {
                start: 0,
                end,
                high_watermark: end,
                stable_end: end,
                has_open_transaction: false,
            };
            reverse
                .status(Mono(0) + Duration::from_secs(seconds), &log)
                .is_reverse_copy_stuck()
        };
        assert_eq!([(61, 6), (60, 6), (61, 5)].map(is_stuck), [true, false, false]);
    }
}
