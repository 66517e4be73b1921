//! Moves a replica to another log directory of its broker (KIP-113). The new directory contains a copy, which follows
//! the replica's log like a follower follows its leader.
//!
//! Within a leader epoch, a leader's log only grows, and followers rely on this. The log of a replica may also be
//! truncated. Each truncation therefore starts a new epoch for the copy. Records that were read before the truncation
//! are then dropped (rule F1 in `OVERVIEW.md`), and the two logs are compared again (F2).

use strom_types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionEpoch, TopicIdPartition,
};

use crate::divergence::{PrefixCheck, check_prefix};
use crate::effect::Effect;
use crate::event::{Event, FetchPosition, FetchReply, ReplyBody};
use crate::lease::{Lease, TimeWithLease};
use crate::log_view::{EpochEnd, LogUnreadable, LogView};
use crate::metadata::{BrokerState, PartitionState, RecoveryState, ReplicaConfig};
use crate::replica::Replica;

/// Higher than any real leader epoch, so that batches of every epoch can be copied (rule E5 in `OVERVIEW.md`).
const FIRST_EPOCH: i32 = 1 << 30;
/// The ids that the copy uses for the log and for itself.
const LOG: BrokerId = BrokerId(0);
const COPY: BrokerId = BrokerId(1);

/// How complete a copy is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveState {
    Incomplete,
    /// The copy has all records, but lacks the start of the current leader epoch, which has no records yet.
    LacksEpoch(LeaderEpoch),
    /// The copy can replace the log.
    Complete,
}

/// The state that a replica keeps while its log is copied. Protected by the partition's lock.
#[derive(Debug, Default)]
pub struct MovingLog {
    /// The number of log changes in progress, except for changes of the log start offset.
    changes: usize,
    /// The number of truncations.
    cuts: i32,
    /// The durable end of the old log. Set from the time when the copy replaces the log until the copy is as durable as
    /// the old log was. Meanwhile, no higher offset counts as durable.
    durable_limit: Option<Offset>,
}

impl MovingLog {
    /// A change of the log was requested. A truncation removes the records from `cut` on.
    pub fn begin_change(&mut self, cut: Option<Offset>) {
        self.changes += 1;
        if let Some(cut) = cut {
            self.cuts = self.cuts.saturating_add(1);
            self.forget_durable_from(cut);
        }
    }

    /// A truncation may have removed more than it was asked to, because a log removes whole batches.
    pub fn end_change(&mut self, log_end: Offset) {
        self.changes = self.changes.saturating_sub(1);
        self.forget_durable_from(log_end);
    }

    /// New records at these offsets are not the ones that were durable.
    fn forget_durable_from(&mut self, offset: Offset) {
        self.durable_limit = self.durable_limit.map(|durable_limit| durable_limit.min(offset));
    }

    /// The leader epoch for the copy. `None` while the log is being changed or cannot be copied.
    pub fn epoch(&self) -> Option<LeaderEpoch> {
        let rests = self.changes == 0 && self.durable_limit.is_none();
        rests.then(|| LeaderEpoch(FIRST_EPOCH.saturating_add(self.cuts)))
    }

    /// Replies to a fetch from the copy's position, as a leader replies to a follower. `Empty` means that the copy is a
    /// prefix of the log, so the records that follow can be read. `None` means that the position is from an earlier
    /// epoch.
    pub fn answer(
        &self,
        log: &dyn LogView,
        high_watermark: Offset,
        position: &FetchPosition,
    ) -> Result<Option<FetchReply>, LogUnreadable> {
        if self.epoch() != Some(position.leader_epoch) {
            return Ok(None);
        }
        let diverging = |end| ReplyBody::Diverging {
            last_fetched_epoch: position.last_fetched_epoch,
            end,
        };
        let log_start = log.log_start();
        let body = if position.fetch_offset < log_start || position.log_start > log_start {
            ReplyBody::Error(ErrorCode::OffsetOutOfRange)
        } else {
            match check_prefix(log, position.last_fetched_epoch, position.fetch_offset)? {
                PrefixCheck::Shared => ReplyBody::Empty,
                PrefixCheck::Diverges(end) => diverging(end),
                // A truncation has removed the copy's last epoch from the log, which cannot happen on a leader.
                PrefixCheck::Unknown => diverging(EpochEnd {
                    epoch: log.latest_epoch(),
                    end_offset: log.log_end(),
                }),
            }
        };
        Ok(Some(FetchReply {
            leader_epoch: position.leader_epoch,
            fetch_offset: position.fetch_offset,
            high_watermark,
            log_start,
            body,
        }))
    }

    /// Compares the current state of both logs.
    pub fn compare(&self, log: &dyn LogView, copy: &dyn LogView) -> Result<MoveState, LogUnreadable> {
        let has_same_extent = log.log_start() == copy.log_start() && log.log_end() == copy.log_end();
        let is_prefix = check_prefix(log, copy.latest_epoch(), copy.log_end())? == PrefixCheck::Shared;
        Ok(match self.epoch().is_some() && has_same_extent && is_prefix {
            false => MoveState::Incomplete,
            true if copy.latest_epoch() < log.latest_epoch() => MoveState::LacksEpoch(log.latest_epoch()),
            true => MoveState::Complete,
        })
    }

    /// The copy has replaced the log, whose durable end was `durable`.
    pub fn replaced_by_copy(&mut self, durable: Offset) {
        self.durable_limit = Some(durable);
    }

    /// The new log is now as durable as the old one was.
    pub fn copy_is_durable(&mut self) {
        self.durable_limit = None;
    }

    /// The upper limit for the durable end after the copy has replaced the log. `None` if there is no limit.
    pub fn durable_limit(&self) -> Option<Offset> {
        self.durable_limit
    }
}

/// The state machine of the copy: a replica whose leader is the log.
pub struct DirMove {
    replica: Replica,
}

impl DirMove {
    pub fn new(partition: TopicIdPartition, copy: &dyn LogView) -> Self {
        let config = ReplicaConfig::new(partition, COPY, BrokerEpoch(0));
        DirMove {
            replica: Replica::new(config, copy, 0),
        }
    }

    /// The position to copy from. Here and in [`step`](Self::step), `epoch` is the current [`MovingLog::epoch`].
    pub fn position(&mut self, copy: &dyn LogView, epoch: LeaderEpoch) -> Option<FetchPosition> {
        self.follow(copy, epoch);
        self.replica.fetch_position().map(|(_, position)| position)
    }

    /// Handles an answer of the log, or the outcome of an effect. The effects are those of a follower. An answer from
    /// before a truncation is dropped.
    pub fn step(&mut self, copy: &dyn LogView, epoch: LeaderEpoch, event: Event) -> Vec<Effect> {
        self.follow(copy, epoch);
        self.step_replica(copy, event)
    }

    fn step_replica(&mut self, copy: &dyn LogView, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        let at = TimeWithLease {
            now: Mono(0),
            lease: Lease::default(),
        };
        self.replica.step(&at, copy, event, &mut effects);
        effects
    }

    fn follow(&mut self, copy: &dyn LogView, epoch: LeaderEpoch) {
        if self.replica.leader().1 == epoch {
            return;
        }
        let partition = PartitionState {
            leader: Some(LOG),
            leader_epoch: epoch,
            partition_epoch: PartitionEpoch(epoch.get()),
            replicas: vec![LOG, COPY],
            isr: vec![LOG],
            elr: Vec::new(),
            started_empty: Vec::new(),
            recovery_state: RecoveryState::Recovered,
            // After an unclean election, the log may be truncated below its high watermark. The copy must follow.
            unclean_epoch: Some(epoch),
            min_isr: 1,
            is_compacted: false,
            may_be_only_copy: false,
        };
        let broker = |id| BrokerState {
            id,
            epoch: BrokerEpoch(0),
            fenced: false,
            shutting_down: false,
            demoted: false,
        };
        let brokers = vec![broker(LOG), broker(COPY)];
        // The caller gets the position from `position` instead.
        self.step_replica(copy, Event::MetadataApplied { partition, brokers });
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;
    use crate::event::FetchedRecords;
    use crate::toy_log::{ToyLog, ToyRecord};

    const KEY: TopicIdPartition = TopicIdPartition {
        topic_id: TopicId::from_bytes([7; 16]),
        partition: 0,
    };

    struct Move {
        log: ToyLog,
        source: MovingLog,
        copy: ToyLog,
        core: DirMove,
    }

    impl Move {
        fn new(log: ToyLog) -> Move {
            let copy = ToyLog::default();
            Move {
                log,
                source: MovingLog::default(),
                core: DirMove::new(KEY, &copy),
                copy,
            }
        }

        /// Reads the next records for the copy.
        fn read(&mut self) -> (FetchReply, Vec<ToyRecord>) {
            let position = self
                .core
                .position(&self.copy, self.source.epoch().unwrap())
                .unwrap();
            let answer = self.source.answer(&self.log, self.log.start, &position);
            let mut reply = answer.unwrap().unwrap();
            let records = match reply.body {
                ReplyBody::Empty => self.log.read(position.fetch_offset, 3),
                _ => Vec::new(),
            };
            if let (Some(first), Some(last)) = (records.first(), records.last()) {
                reply.body = ReplyBody::Records(FetchedRecords {
                    base_offset: position.fetch_offset,
                    first_epoch: first.epoch,
                    last_epoch: last.epoch,
                });
            }
            (reply, records)
        }

        fn take(&mut self, (reply, records): (FetchReply, Vec<ToyRecord>)) {
            let epoch = self.source.epoch().unwrap();
            let mut effects = self.core.step(&self.copy, epoch, Event::FetchReply(reply));
            while !effects.is_empty() {
                let event = match effects.remove(0) {
                    Effect::AppendRecords { .. } => {
                        records.iter().for_each(|r| self.copy.append(r.epoch, r.value));
                        Event::LogMutated
                    }
                    Effect::TruncateTo { to } => {
                        self.copy.truncate(to);
                        Event::LogMutated
                    }
                    Effect::RestartAt { start } => {
                        self.copy.restart(start);
                        Event::LogMutated
                    }
                    Effect::AdvanceLogStart { to } => {
                        self.copy.advance_start(to);
                        Event::LogAdvanced
                    }
                    Effect::Quarantine { alarm } => panic!("{alarm}"),
                    _ => continue,
                };
                effects.extend(self.core.step(&self.copy, epoch, event));
            }
        }

        fn state(&self) -> MoveState {
            self.source.compare(&self.log, &self.copy).unwrap()
        }

        fn complete(&mut self) {
            for _ in 0..20 {
                if let MoveState::LacksEpoch(epoch) = self.state() {
                    self.copy.assign_epoch(epoch, self.copy.end());
                    let own = self.source.epoch().unwrap();
                    self.core.step(&self.copy, own, Event::LogAdvanced);
                }
                let read = self.read();
                self.take(read);
            }
            assert_eq!(self.state(), MoveState::Complete);
            assert_eq!(
                (&self.log.records, &self.log.epochs),
                (&self.copy.records, &self.copy.epochs)
            );
        }

        /// Replaces the end of the log with records of a new leader.
        fn replace_end(&mut self, from: Offset, epoch: i32, records: u64) {
            self.source.begin_change(Some(from));
            assert_eq!(self.source.epoch(), None, "the log is being truncated");
            self.log.truncate(from);
            self.source.end_change(from);
            (0..records).for_each(|value| self.log.append(LeaderEpoch(epoch), value));
        }
    }

    #[test]
    fn a_diverged_copy_cannot_replace_the_log() {
        let mut moved = Move::new(ToyLog::of(&[(1, 4), (5, 6)]));
        moved.complete();
        // The number of records stays the same, so both logs end at the same offset.
        moved.replace_end(8, 7, 2);
        assert_eq!(moved.state(), MoveState::Incomplete);
        moved.complete();
    }

    #[test]
    fn records_read_before_a_truncation_are_dropped() {
        for cut in 4..=9 {
            let mut moved = Move::new(ToyLog::of(&[(1, 4), (5, 6)]));
            for _ in 0..2 {
                let read = moved.read();
                moved.take(read);
            }
            assert_eq!(moved.copy.end(), 6);
            let read = moved.read();
            moved.replace_end(cut, 7, 5);
            moved.take(read);
            assert_eq!(moved.copy.end(), 6, "cut at {cut}");
            moved.complete();
        }
    }

    #[test]
    fn a_copy_follows_removed_epochs_and_new_log_starts() {
        let mut moved = Move::new(ToyLog::of(&[(1, 4)]));
        moved.log.assign_epoch(LeaderEpoch(3), 4);
        moved.complete();
        // A truncation also removes an epoch without records.
        moved.replace_end(4, 1, 0);
        assert_eq!(moved.log.latest_epoch(), LeaderEpoch(1));
        moved.complete();
        moved.replace_end(2, 6, 9);
        moved.log.advance_start(8);
        moved.complete();
    }

    #[test]
    fn a_new_log_counts_as_durable_only_as_far_as_the_old_one() {
        let mut source = MovingLog::default();
        source.replaced_by_copy(100);
        assert_eq!((source.durable_limit(), source.epoch()), (Some(100), None));
        source.begin_change(None);
        source.begin_change(Some(60));
        source.begin_change(Some(80));
        assert_eq!(source.durable_limit(), Some(60));
        for log_end in [100, 55, 55] {
            source.end_change(log_end);
        }
        assert_eq!(source.durable_limit(), Some(55));
        source.copy_is_durable();
        assert_eq!(source.durable_limit(), None);
        assert!(source.epoch().is_some());
    }
}
