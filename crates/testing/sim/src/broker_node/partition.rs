//! One replica: its core, the appends that wait for acknowledgements, and the steps of the core.

use std::collections::{BTreeMap, VecDeque};

use strom_replication::{
    AckWait, AcksState, Effect, Event, FetchAnswer, Lease, MovingLog, Replica, SendProgress,
    step_and_carry_out,
};
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, Mono, OUTCOME_UNKNOWN, Offset, TopicIdPartition};

use super::BrokerNode;
use super::answer_checks::AnswerChecker;
use super::dir_moves::{CopiedView, RunningMove};
use crate::disk::{Entries, Mutation};
use crate::message::{Addr, Answer};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// After this time a follower sends its position again, as production does on a new stream.
const RESEND_POSITION_AFTER: std::time::Duration = std::time::Duration::from_millis(120);

pub(super) struct Partition {
    pub(super) topic: std::sync::Arc<str>,
    pub(super) replica: Replica,
    pub(super) acks: Vec<Waiter>,
    /// What was sent to each follower.
    pub(super) followers: BTreeMap<BrokerId, SendProgress>,
    /// The answer to the follower's position that the current step handles.
    pub(super) answer: Option<FetchAnswer>,
    /// The records of the leader's reply that the current step handles.
    pub(super) arrived: Entries,
    /// Mutations that are not durable yet, the oldest first.
    pub(super) mutations: VecDeque<Mutation>,
    pub(super) moving_log: MovingLog,
    pub(super) dir_move: Option<RunningMove>,
    /// The high watermark that the invariants were checked with last.
    checked: Offset,
    position_sent: Mono,
    pub(super) retry_at: Option<Mono>,
}

/// An append that waits for its acknowledgements.
pub(super) struct Waiter {
    pub(super) wait: AckWait,
    pub(super) id: u64,
    pub(super) caller: Caller,
    pub(super) since: Mono,
}

/// The receiver of an append's outcome.
#[derive(Clone, Copy)]
pub(super) enum Caller {
    Client((Addr, u64)),
    /// The partition's own coordinator, with its number for the append.
    Coordinator(usize),
}

impl Partition {
    pub(super) fn new(topic: std::sync::Arc<str>, replica: Replica) -> Self {
        Partition {
            topic,
            checked: replica.high_watermark(),
            replica,
            acks: Vec::new(),
            followers: BTreeMap::new(),
            answer: None,
            arrived: Vec::new(),
            mutations: VecDeque::new(),
            moving_log: MovingLog::default(),
            dir_move: None,
            position_sent: Mono(0),
            retry_at: None,
        }
    }
}

impl BrokerNode {
    /// Passes an event to the replica and carries out its effects, including the steps that follow from them.
    pub(super) fn step(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, event: Event) {
        step_and_carry_out(
            &mut (&mut *self, &mut *ctx),
            event,
            |(node, ctx), event| node.step_once(ctx, key, event),
            |(node, ctx), effect| node.carry_out(ctx, key, effect),
        );
        self.send_to_followers(ctx, key);
    }

    fn step_once(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, event: Event) -> Vec<Effect> {
        let mut at = self.now_with_lease(ctx);
        if ctx.is_without(Mutant::SnapshotWaits)
            && matches!(event, Event::MetadataApplied { .. })
            && self
                .process
                .as_ref()
                .is_some_and(|process| process.is_from_snapshot)
        {
            at.lease = Lease::default();
        }
        let index = self.index;
        let mut effects = Vec::new();
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return Vec::new();
        };
        let view = CopiedView {
            log,
            promised: partition.moving_log.durable_limit(),
        };
        partition.replica.step(&at, &view, event, &mut effects);
        let (from, to) = (partition.checked, partition.replica.high_watermark());
        partition.checked = to;
        if to > from {
            let epoch = partition.replica.leader().1;
            let result = ctx.invariants.facts(key).show(log, (from, to), epoch);
            ctx.invariants
                .check(format_args!("broker {index}, {key}"), result);
        }
        effects
    }

    /// Does what is due for one replica.
    pub(super) fn tick(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let at = self.now_with_lease(ctx);
        let Some(partition) = self
            .process
            .as_ref()
            .and_then(|process| process.partitions.get(&key))
        else {
            return;
        };
        let replica = &partition.replica;
        let due = replica.next_tick().is_some_and(|due| due <= at.now)
            || (replica.is_paused() && !at.pauses_leaders());
        if due {
            self.step(ctx, key, Event::Tick);
        }
        self.resend_position(ctx, key, at.now);
        if ctx.throttled {
            self.send_to_followers(ctx, key);
        }
        self.complete_appends(ctx, key);
    }

    fn resend_position(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, now: Mono) {
        let Some(partition) = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key))
        else {
            return;
        };
        let due = partition.retry_at.is_some_and(|at| at <= now)
            || now.since(partition.position_sent) > RESEND_POSITION_AFTER;
        if due && let Some((leader, position)) = partition.replica.fetch_position() {
            partition.retry_at = None;
            partition.position_sent = now;
            self.send_position(ctx, key, leader, position, true);
        }
    }

    /// Answers the appends that are acknowledged or have failed.
    pub(super) fn complete_appends(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let at = self.now_with_lease(ctx);
        let Some(process) = &mut self.process else { return };
        let Some(partition) = process.partitions.get_mut(&key) else {
            return;
        };
        let mut decided = Vec::new();
        for waiter in std::mem::take(&mut partition.acks) {
            let is_client = matches!(waiter.caller, Caller::Client(_));
            match partition.replica.acks_state(&at, &waiter.wait) {
                AcksState::Pending if is_client && at.now.since(waiter.since) > ctx.times.append_max => {
                    decided.push((waiter, Err(ErrorCode::RequestTimedOut)));
                }
                AcksState::Pending => partition.acks.push(waiter),
                AcksState::Failed(code) => decided.push((waiter, Err(code))),
                AcksState::Done => decided.push((waiter, Ok(()))),
            }
        }
        for (waiter, outcome) in decided {
            self.answer_append(ctx, key, &waiter, outcome);
        }
    }

    fn answer_append(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        waiter: &Waiter,
        outcome: Result<(), ErrorCode>,
    ) {
        let (addr, offset) = (self.addr(), waiter.wait.last_offset);
        if outcome.is_ok() {
            AnswerChecker { node: self }.check_acknowledgement(ctx, key, waiter);
        }
        match (waiter.caller, outcome) {
            (Caller::Client(to), Err(code)) => refuse(ctx, addr, to, code),
            (Caller::Client(to), Ok(())) => {
                let epoch = waiter.wait.leader_epoch;
                ctx.answer(addr, to, Answer::Produced { offset, epoch });
            }
            (Caller::Coordinator(index), outcome) => {
                if let Some(process) = &mut self.process {
                    process.coordinators.record_outcome(key, index, outcome.is_ok());
                }
            }
        }
    }

    /// Fails all appends that wait for acknowledgements.
    pub(super) fn fail_waiters(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let code = match ctx.is_without(Mutant::UnknownOutcomes) {
            true => ErrorCode::NotLeaderOrFollower,
            false => OUTCOME_UNKNOWN,
        };
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let waiting = partition.map(|partition| std::mem::take(&mut partition.acks));
        for waiter in waiting.into_iter().flatten() {
            self.answer_append(ctx, key, &waiter, Err(code));
        }
    }
}

pub(super) fn refuse(ctx: &mut NodeContext, from: Addr, to: (Addr, u64), code: ErrorCode) {
    let epoch = LeaderEpoch::NONE;
    ctx.answer(from, to, Answer::Error { code, epoch });
}
