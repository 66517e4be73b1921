//! The leader checks a follower's fetch in this order:
//!
//! 1. the topic id, since a topic may be deleted and created again;
//! 2. the leader epoch (KIP-320);
//! 3. whether the follower is a replica;
//! 4. the broker epoch of the follower (KIP-903);
//! 5. whether the log still contains the offset;
//! 6. whether both logs are equal up to this offset;
//! 7. whether the follower's log begins early enough.

use strom_types::{BrokerEpoch, ErrorCode, LeaderEpoch};

use super::Leader;
use super::isr::begins_early_enough;
use crate::divergence::{PrefixCheck, check_prefix};
use crate::effect::{Alarm, Effect, FetchAnswer};
use crate::event::{FetchPosition, FollowerFetch};
use crate::log_view::LogUnreadable;
use crate::replica_core::{ReplicaCore, StepContext};

/// Why a follower's fetch is not served.
#[derive(Clone, Copy)]
enum FetchRefusal {
    Answer(FetchAnswer),
    /// The leader must not answer from an unreadable log, because the follower might truncate its own.
    LogUnreadable,
}

impl From<LogUnreadable> for FetchRefusal {
    fn from(_: LogUnreadable) -> Self {
        FetchRefusal::LogUnreadable
    }
}

/// Whether there is nothing to compare the follower's log with: it ends at the leader's log start, in an epoch of which
/// the leader has no records. Stricter than Kafka, such a follower must drop its records. They may differ from the
/// deleted ones, and the follower could serve them later as the leader.
fn is_unverifiable(
    core: &ReplicaCore,
    cx: &StepContext<'_>,
    position: &FetchPosition,
) -> Result<bool, LogUnreadable> {
    let all_below = position.log_start < position.fetch_offset
        && position.fetch_offset == core.log.start
        && position.last_fetched_epoch < core.log.latest_epoch;
    if !all_below {
        return Ok(false);
    }
    let end = cx.log.end_offset_for_epoch(position.last_fetched_epoch)?;
    Ok(end.is_some_and(|end| end.end_offset <= core.log.start))
}

fn refuse(core: &ReplicaCore, fetch: &FollowerFetch, error: ErrorCode) -> FetchAnswer {
    FetchAnswer::Refuse {
        fetch_offset: fetch.position.fetch_offset,
        error,
        log_start: core.log.start,
    }
}

impl Leader {
    /// Answers a follower's fetch. If this returns an alarm, the replica must stop.
    pub(crate) fn on_follower_fetch(
        &mut self,
        core: &mut ReplicaCore,
        cx: &StepContext<'_>,
        fetch: &FollowerFetch,
        effects: &mut Vec<Effect>,
    ) -> Option<Alarm> {
        let checked = self.check(core, cx, fetch);
        let answer = match checked {
            Ok(()) => FetchAnswer::Serve {
                from: fetch.position.fetch_offset,
                high_watermark: core.high_watermark,
                log_start: core.log.start,
            },
            Err(FetchRefusal::Answer(answer)) => answer,
            Err(FetchRefusal::LogUnreadable) => refuse(core, fetch, ErrorCode::KafkaStorageError),
        };
        effects.push(Effect::AnswerFetch {
            follower: fetch.follower,
            answer,
        });
        match checked {
            Ok(()) => {}
            Err(FetchRefusal::Answer(_)) => return None,
            Err(FetchRefusal::LogUnreadable) => return Some(Alarm::LogFailed),
        }
        let (now, log_end) = (cx.at.now, core.log.end);
        if let Some(follower) = self.followers.iter_mut().find(|known| known.id == fetch.follower) {
            follower.update(core, fetch, now, log_end);
        }
        self.maybe_propose(core, cx, effects);
        self.maybe_advance_high_watermark(core, cx, effects);
        None
    }

    fn check(
        &self,
        core: &ReplicaCore,
        cx: &StepContext<'_>,
        fetch: &FollowerFetch,
    ) -> Result<(), FetchRefusal> {
        let position = &fetch.position;
        let refuse = |error| FetchRefusal::Answer(refuse(core, fetch, error));
        // 1
        if fetch.topic_id != core.config.partition.topic_id {
            return Err(refuse(ErrorCode::InconsistentTopicId));
        }
        // 2
        if core.rules.fence_fetch_epoch {
            self.check_epoch(position.leader_epoch).map_err(refuse)?;
        }
        if !self.is_serving() {
            return Err(refuse(ErrorCode::NotLeaderOrFollower));
        }
        // 3
        if self.follower(fetch.follower).is_none() {
            return Err(refuse(ErrorCode::UnknownLeaderEpoch));
        }
        // 4. A newer broker epoch than the registered one is served, but does not count yet (`FollowerProgress::counted`).
        let registered = core.registered_epoch(fetch.follower).unwrap_or(BrokerEpoch::NONE);
        if core.rules.fetch_broker_epoch && fetch.broker_epoch < registered {
            return Err(refuse(ErrorCode::StaleBrokerEpoch));
        }
        // 5
        if position.fetch_offset < core.log.start {
            return Err(refuse(ErrorCode::OffsetOutOfRange));
        }
        // 6
        if core.rules.check_divergence {
            if core.rules.refuse_unverifiable && is_unverifiable(core, cx, position)? {
                return Err(refuse(ErrorCode::OffsetOutOfRange));
            }
            match check_prefix(cx.log, position.last_fetched_epoch, position.fetch_offset)? {
                PrefixCheck::Shared => {}
                PrefixCheck::Unknown => return Err(refuse(ErrorCode::OffsetOutOfRange)),
                PrefixCheck::Diverges(end) => {
                    return Err(FetchRefusal::Answer(FetchAnswer::Diverging {
                        fetch_offset: position.fetch_offset,
                        last_fetched_epoch: position.last_fetched_epoch,
                        end,
                    }));
                }
            }
        }
        // 7. The follower copies the whole log again, unless it may be elected.
        let is_candidate = self.maximal_isr(core).contains(&fetch.follower);
        match begins_early_enough(core, cx, fetch.follower, position.log_start) {
            Some(false) if !is_candidate => Err(refuse(ErrorCode::OffsetMovedToTieredStorage)),
            _ => Ok(()),
        }
    }

    fn check_epoch(&self, given: LeaderEpoch) -> Result<(), ErrorCode> {
        match given.cmp(&self.epoch) {
            std::cmp::Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            std::cmp::Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            std::cmp::Ordering::Equal => Ok(()),
        }
    }
}
