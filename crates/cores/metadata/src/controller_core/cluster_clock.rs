//! The cluster time, which follows the majority of the clocks of the brokers and the active controller.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use strom_proto::v1;
use strom_types::{BrokerId, Mono, NodeId, USUAL_STOP_MS_MAX, WallMs};

use crate::features::SAFE_MODE_LEVEL;
use crate::image::Image;

/// Clocks that differ by no more than this agree.
pub const CLOCK_SKEW_MS_MAX: u64 = 60_000;
/// The controller's clock dates records unless it is behind by more than this.
const OWN_LAG_MS_MAX: i64 = 1_000;
/// The same if it is ahead. Slow heartbeats look like that too.
const OWN_LEAD_MS_MAX: i64 = 5_000;
/// A smaller step ahead counts at once.
const JUMP_MS_MIN: i64 = 3_600_000;
/// A wrong time server looks like a long shutdown. So a jump counts once the cluster has run for this long.
const JUMP_HOLD: Duration = Duration::from_secs(24 * 3_600);
/// Limits the record. Further jumps join the latest one until the oldest counts, so none is held for more than two days.
const JUMPS_MAX: usize = 32;
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
const RECORD_INTERVAL_MS: u64 = 60_000;

/// How many milliseconds a wall clock is ahead of this controller's monotonic one.
type ClockOffset = i64;

#[derive(Clone, Copy)]
struct Jump {
    /// Data with an earlier timestamp is from before the jump. See [`strom_types::ExpiryHold::covers`].
    middle_ms: i64,
    length_ms: i64,
    counts_at: Mono,
}

impl Jump {
    fn from_record(jump: &v1::ClockJump, now: Mono) -> Self {
        Jump {
            middle_ms: jump.from_ms.saturating_add(jump.length_ms / 2),
            length_ms: jump.length_ms,
            counts_at: now + Duration::from_millis(jump.left_ms),
        }
    }

    fn to_record(self, now: Mono) -> v1::ClockJump {
        v1::ClockJump {
            from_ms: self.middle_ms.saturating_sub(self.length_ms / 2),
            length_ms: self.length_ms,
            left_ms: self.counts_at.ms_since(now),
        }
    }
}

/// The sum of the jumps. Usual stops, such as the nights of a laptop, must not add up to a warning.
fn total_length_ms(jumps: &[Jump]) -> i64 {
    let sum_ms = jumps
        .iter()
        .map(|jump| jump.length_ms)
        .fold(0, i64::saturating_add);
    match jumps.iter().all(|jump| jump.length_ms <= USUAL_STOP_MS_MAX) {
        true => sum_ms.min(USUAL_STOP_MS_MAX),
        false => sum_ms,
    }
}

pub(super) struct ClusterClock {
    own_node: Option<NodeId>,
    /// A vote counts for this time.
    session_timeout: Duration,
    votes: BTreeMap<BrokerId, (ClockOffset, Mono)>,
    /// The highest vote of each broker, which is that of its fastest heartbeat.
    highest_votes: BTreeMap<BrokerId, ClockOffset>,
    own_vote: ClockOffset,
    /// Added to this controller's clock for the time of records.
    correction_ms: i64,
    /// All nodes were heard since this controller's clock last stepped, and it needed no correction.
    is_own_confirmed: bool,
    /// `None` until most nodes have reported for the first time, or until `silent_nodes_due`.
    offset: Option<ClockOffset>,
    /// When the first time no longer waits for silent nodes.
    silent_nodes_due: Option<Mono>,
    is_agreed: bool,
    /// The jumps that do not count yet, oldest first.
    jumps: Vec<Jump>,
    next_update: Mono,
}

fn mono_ms(now: Mono) -> i64 {
    i64::try_from(now.ms_since(Mono(0))).unwrap_or(i64::MAX)
}

fn offset_of(wall: WallMs, now: Mono) -> ClockOffset {
    wall.0.saturating_sub(mono_ms(now))
}

fn agree(one: ClockOffset, other: ClockOffset) -> bool {
    one.abs_diff(other) <= CLOCK_SKEW_MS_MAX
}

/// The median of the sorted votes, if most voters agree with it.
fn majority(votes: &[ClockOffset], voters: usize) -> Option<ClockOffset> {
    let median = *votes.get(votes.len().checked_sub(1)? / 2)?;
    let agreeing = votes.iter().filter(|vote| agree(**vote, median)).count();
    (agreeing > voters / 2).then_some(median)
}

impl ClusterClock {
    pub(super) fn new(own_node: Option<NodeId>, session_timeout: Duration) -> Self {
        ClusterClock {
            own_node,
            session_timeout,
            votes: BTreeMap::new(),
            highest_votes: BTreeMap::new(),
            own_vote: 0,
            correction_ms: 0,
            is_own_confirmed: false,
            offset: None,
            silent_nodes_due: None,
            is_agreed: false,
            jumps: Vec::new(),
            next_update: Mono(0),
        }
    }

    /// This controller begins to lead, and continues from the committed time.
    pub(super) fn restart(&mut self, image: &Image, now: Mono) {
        let committed = image.safeguards.cluster_time.as_ref();
        let jumps = committed.into_iter().flat_map(|time| &time.jumps);
        let offset = committed.map(|time| {
            // A restore point may be newer than the record. If it is much newer, its clock was not confirmed.
            let point_ms = image.restore_point().map(|point| point.time.0);
            let point_ms = point_ms.filter(|ms| ms.abs_diff(time.time_ms) <= RECORD_INTERVAL_MS);
            offset_of(WallMs(point_ms.unwrap_or(time.time_ms).max(time.time_ms)), now)
        });
        *self = ClusterClock {
            offset,
            jumps: jumps.map(|jump| Jump::from_record(jump, now)).collect(),
            ..ClusterClock::new(self.own_node, self.session_timeout)
        };
    }

    pub(super) fn report(&mut self, broker: BrokerId, wall: WallMs, now: Mono) {
        let vote = offset_of(wall, now);
        let highest = self.highest_votes.entry(broker).or_insert(vote);
        *highest = vote.max(*highest);
        let before = self.votes.insert(broker, (vote, now));
        if before.is_none_or(|(before, _)| !agree(before, vote)) {
            self.next_update = now;
        }
    }

    /// Call this in every turn. `wall` is this controller's clock.
    pub(super) fn update(&mut self, image: &Image, now: Mono, wall: WallMs) {
        if image.feature_level() < SAFE_MODE_LEVEL {
            (self.offset, self.jumps, self.is_agreed) = (None, Vec::new(), false);
            (self.silent_nodes_due, self.correction_ms) = (None, 0);
            return;
        }
        let vote = offset_of(wall, now);
        let step_ms = std::mem::replace(&mut self.own_vote, vote).abs_diff(vote);
        let has_stepped = step_ms > OWN_LAG_MS_MAX.unsigned_abs();
        self.is_own_confirmed &= !has_stepped;
        if now < self.next_update && !has_stepped {
            return;
        }
        self.next_update = now + UPDATE_INTERVAL;
        self.jumps.retain(|jump| jump.counts_at > now);
        self.votes
            .retain(|_, (_, at)| now.since(*at) <= self.session_timeout);
        let (votes, voters) = self.votes(image);
        let majority = majority(&votes, voters);
        self.is_agreed = majority.is_some();
        // Nothing expires without a time, and nothing too early by the earliest one. The clocks of a minority are trusted as
        // late as a jump.
        let first = votes.first().filter(|_| self.offset.is_none()).filter(|_| {
            votes.len() > voters / 2 || *self.silent_nodes_due.get_or_insert(now + JUMP_HOLD) <= now
        });
        if let Some(offset) = majority.or(first.copied()) {
            self.follow(offset, now);
        }
        self.correction_ms = self.needed_correction_ms(&votes, voters).unwrap_or(0);
        if votes.len() == voters {
            self.is_own_confirmed = self.correction_ms == 0;
        }
    }

    /// `None` unless this controller's clock is shown to be wrong, because only that clock is read without a delay.
    fn needed_correction_ms(&self, votes: &[ClockOffset], voters: usize) -> Option<i64> {
        let (cluster, own) = (self.offset?, self.own_vote);
        // A tie goes to the later clock, because restore points with early times would hide older ones. But one
        // clock neither overrules a confirmed one, nor causes a jump.
        let later = cluster.max(*votes.get(votes.len() / 2)?);
        let is_doubtful = self.is_own_confirmed || later.saturating_sub(cluster) > JUMP_MS_MIN;
        let median = if is_doubtful { cluster } else { later };
        let is_behind = |other: ClockOffset| other.saturating_sub(own) > OWN_LAG_MS_MAX;
        let highest = self.highest_votes.values();
        let earlier = highest
            .filter(|vote| own.saturating_sub(**vote) > OWN_LEAD_MS_MAX)
            .count();
        let is_wrong = match self.is_agreed {
            true => is_behind(median) || earlier > voters / 2 || !agree(median, own),
            false => is_behind(cluster),
        };
        is_wrong.then_some(median.saturating_sub(own))
    }

    /// The votes in ascending order, and the number of nodes. Silent brokers count, so that the clock of one machine never
    /// decides for others.
    fn votes(&self, image: &Image) -> (Vec<ClockOffset>, usize) {
        let is_other_node = |id: &BrokerId| self.own_node != Some(NodeId(id.get()));
        let others = Vec::from_iter(image.brokers().map(|broker| broker.id).filter(is_other_node));
        let heard = others.iter().filter_map(|id| Some(self.votes.get(id)?.0));
        let own = image.brokers().next().map(|_| self.own_vote);
        let mut votes = Vec::from_iter(heard.chain(own));
        votes.sort_unstable();
        (votes, others.len() + 1)
    }

    fn follow(&mut self, offset: ClockOffset, now: Mono) {
        let before = self.offset.replace(offset).unwrap_or(offset);
        let (length_ms, time_ms) = (offset.saturating_sub(before), offset.saturating_add(mono_ms(now)));
        if length_ms > JUMP_MS_MIN {
            let mut jump = Jump {
                middle_ms: time_ms.saturating_sub(length_ms / 2),
                length_ms,
                counts_at: now + JUMP_HOLD,
            };
            if self.jumps.len() >= JUMPS_MAX
                && let Some(latest) = self.jumps.pop()
            {
                jump.length_ms = total_length_ms(&[latest, jump]);
            }
            self.jumps.push(jump);
        }
        // A correction of the clocks undoes the latest jumps. What it leaves of them stays held.
        let mut corrected_ms = length_ms.saturating_neg().max(0);
        while let Some(jump) = self.jumps.last_mut().filter(|jump| time_ms < jump.middle_ms) {
            let undone_ms = corrected_ms.min(jump.length_ms);
            corrected_ms -= undone_ms;
            (jump.middle_ms, jump.length_ms) = (time_ms, jump.length_ms - undone_ms);
            if jump.length_ms <= JUMP_MS_MIN {
                self.jumps.pop();
            }
        }
    }

    /// One jump that holds all data from before the latest one, by the length of all. The findings show when the longest
    /// one counts.
    fn combined_jump(&self) -> Option<Jump> {
        Some(Jump {
            middle_ms: self.jumps.last()?.middle_ms,
            length_ms: total_length_ms(&self.jumps),
            counts_at: self.jumps.iter().max_by_key(|jump| jump.length_ms)?.counts_at,
        })
    }

    pub(super) fn time(&self, now: Mono) -> Option<v1::ClusterTimeReading> {
        let votes = self.votes.values().map(|(vote, _)| *vote);
        Some(v1::ClusterTimeReading {
            time_ms: self.offset?.saturating_add(mono_ms(now)),
            jump: self.combined_jump().map(|jump| jump.to_record(now)),
            latest_clock_ms: votes.fold(self.own_vote, i64::max).saturating_add(mono_ms(now)),
        })
    }

    pub(super) fn is_agreed(&self) -> bool {
        self.is_agreed
    }

    /// The time for records. It is that of this controller's clock, or the median of all clocks if that one is wrong.
    pub(super) fn correct(&self, wall: WallMs) -> WallMs {
        WallMs(wall.0.saturating_add(self.correction_ms))
    }

    /// The time, if the committed one is outdated.
    pub(super) fn due_record(&self, image: &Image, now: Mono) -> Option<v1::ClusterTimeRecord> {
        let v1::ClusterTimeReading { time_ms, jump, .. } = self.time(now)?;
        let span = |jump: Option<v1::ClockJump>| jump.map(|jump| (jump.from_ms, jump.length_ms));
        let is_current = image.safeguards.cluster_time.as_ref().is_some_and(|committed| {
            committed.time_ms.abs_diff(time_ms) < RECORD_INTERVAL_MS && span(committed.jump) == span(jump)
        });
        (!is_current).then(|| v1::ClusterTimeRecord {
            time_ms,
            jump,
            jumps: self.jumps.iter().map(|jump| jump.to_record(now)).collect(),
        })
    }
}
