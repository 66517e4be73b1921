//! The outputs of [`crate::Replica::step`], which the caller carries out in order.

use std::collections::VecDeque;

use strom_types::{BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, TopicIdPartition};

use crate::event::{AlterPartitionResult, Event, FetchPosition, Removal};
use crate::log_view::EpochEnd;
use crate::metadata::{IsrMember, RecoveryState};

/// A leader's answer to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchAnswer {
    /// Send the records from `from` up to the log end. There may be none.
    Serve {
        from: Offset,
        high_watermark: Offset,
        log_start: Offset,
    },
    /// Send only this, without records and high watermark.
    Diverging {
        fetch_offset: Offset,
        last_fetched_epoch: LeaderEpoch,
        end: EpochEnd,
    },
    Refuse {
        fetch_offset: Offset,
        error: ErrorCode,
        log_start: Offset,
    },
}

/// A violation of the protocol or damaged data, which an operator must know about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Alarm {
    #[error("the leader {leader} sent damaged records {times} times in a row: its log may be damaged")]
    LeaderSuspect { leader: BrokerId, times: u32 },
    #[error("records of epoch {epoch} follow a log of epoch {latest} under leader epoch {leader_epoch}")]
    EpochOutOfOrder {
        epoch: LeaderEpoch,
        latest: LeaderEpoch,
        leader_epoch: LeaderEpoch,
    },
    #[error("truncation to {to} would cut committed records below {high_watermark}")]
    TruncationBelowHighWatermark { to: Offset, high_watermark: Offset },
    #[error(
        "the leader, whose log starts at {leader_log_start}, cannot find this log's end {log_end} in its history"
    )]
    LogUnknownToLeader {
        log_end: Offset,
        leader_log_start: Offset,
    },
    #[error(
        "the copy of this compacted log must begin again, but its files are kept after a loss of metadata"
    )]
    CopyPaused,
    #[error("the log can no longer be written")]
    LogFailed,
    #[error("the log is damaged, and must be copied again")]
    LogDamaged,
}

/// A leader's request to the controller: one partition of an AlterPartition request (KIP-497).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrChange {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Number of the attempt, to match the answer.
    pub attempt: u32,
    pub new_isr: Vec<IsrMember>,
    pub recovery_state: RecoveryState,
}

impl IsrChange {
    pub fn result(&self, error: ErrorCode) -> AlterPartitionResult {
        AlterPartitionResult {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            attempt: self.attempt,
            error,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Leader: write this entry to the leader-epoch cache, fsync, then report [`crate::Event::EpochStartPersisted`].
    AssignEpochStart { epoch: LeaderEpoch, offset: Offset },
    /// Leader after an unclean election: abort or expire the known open transactions, then report
    /// [`crate::Event::RecoveryDone`].
    Recover { epoch: LeaderEpoch },
    /// Leader: accept appends from now on, with this epoch in their batches.
    LeaderReady { epoch: LeaderEpoch },
    /// Fail all requests that wait for an acknowledgement or for data of an earlier leadership. Producers get
    /// [`strom_types::OUTCOME_UNKNOWN`], because their records may or may not survive.
    FailWaiters,
    /// The high watermark of a leader or follower advanced: complete waiting requests. The checkpoint can be written
    /// later.
    HighWatermarkAdvanced { high_watermark: Offset },
    /// Leader: answer this follower. `Serve` can be skipped while records are already being pushed to it.
    AnswerFetch { follower: BrokerId, answer: FetchAnswer },
    /// Leader: send the request to the controller, then report [`Event::AlterPartitionResult`].
    AlterPartition(IsrChange),

    /// Follower: send this position to the leader. If `restart` is set, the leader must start pushing again at
    /// `fetch_offset`.
    SendPosition {
        leader: BrokerId,
        position: FetchPosition,
        restart: bool,
    },
    /// New or replaced follower of a tiered topic: look for the last segment in the object store whose producers are
    /// known, then report [`crate::Event::RemoteEndFound`]. Nothing is fetched before that. When the log restarts there,
    /// it must take over these producers.
    ///
    /// Uncleanly elected leader of a tiered topic: find out whether the log must restart at the end of the remote
    /// records, and report the same event. Nothing is served before that, however long the store is away.
    FindRemoteEnd { epoch: LeaderEpoch },
    /// Follower of a tiered topic that has fallen behind the leader's log: look for the producers at `start` in the object
    /// store, then report [`crate::Event::RemoteEndFound`]. The log then restarts there, and must take them over.
    FindProducers { epoch: LeaderEpoch, start: Offset },
    /// Follower: append the records of the current reply, then report [`crate::Event::LogMutated`], also if the append
    /// failed, for example because the disk is full. The core then looks at the log, and the caller fetches again
    /// later.
    AppendRecords { base_offset: Offset },
    /// Follower: truncate the log, drop each epoch entry that starts at or above `to` (even if the log is no longer
    /// than `to`), fsync both, and reset the producer state to `to`. Then report [`crate::Event::LogMutated`]. If `to`
    /// is below the log start, do the same as for `RestartAt`.
    TruncateTo { to: Offset },
    /// Delete the whole log and epoch cache, start an empty log at `start`, and fsync. Then report
    /// [`crate::Event::LogMutated`].
    RestartAt { start: Offset },
    /// Follower: the leader's log start moved, so delete the records below it.
    AdvanceLogStart { to: Offset },
    /// Follower: the leader returned an error or unusable records. Send [`crate::Replica::fetch_position`] again with
    /// `restart` after a back-off, unless the role changes first.
    RetryFetch { error: ErrorCode },
    /// Stop fetching this partition from the leader.
    StopFetching,

    /// Take the replica out of service until the broker restarts, and keep its files. If its log is damaged, also
    /// report it to the controller. The broker may then replace it with an empty replica, or
    /// [resume](Event::Resumed) it.
    Quarantine { alarm: Alarm },
    /// Log and count the alarm. The replica keeps running.
    Raise { alarm: Alarm },
    /// Delete the partition's files.
    DeleteLog { removal: Removal },
    /// Controlled shutdown: flush and close the log. Nothing more is appended.
    CloseLog,
}

/// Steps the replica with `event` and carries out the effects in order. Effects of the steps that follow from them come
/// last.
///
/// `step` calls [`crate::Replica::step`] and returns its effects. `carry_out` carries out one effect. If the outcome is
/// known at once, it returns the event that reports it to the replica.
pub fn step_and_carry_out<S>(
    shell: &mut S,
    event: Event,
    step: impl Fn(&mut S, Event) -> Vec<Effect>,
    carry_out: impl Fn(&mut S, Effect) -> Option<Event>,
) {
    let mut effects = VecDeque::from(step(shell, event));
    while let Some(effect) = effects.pop_front() {
        if let Some(event) = carry_out(shell, effect) {
            effects.extend(step(shell, event));
        }
    }
}
