//! Moves of replicas to another log directory, as in `crates/services/broker-core/src/partition/dir_move.rs`, but
//! without the controllers.

use strom_replication::{
    DirMove, Effect, EpochEnd, Event, FetchReply, FetchedRecords, LogUnreadable, LogView, MoveState,
    ReplyBody, step_and_carry_out,
};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

use super::BrokerNode;
use crate::disk::{Entries, ModelLog, Mutation};
use crate::node_context::NodeContext;

/// Records that are copied in one step.
const RECORDS_MAX: usize = 20;

/// The move of one replica.
pub(super) struct RunningMove {
    copy: DirMove,
    /// The log's answer to the copy's position, until its records are read.
    answer: Option<FetchReply>,
}

/// A log whose durable end is limited to what was promised before its directory changed.
pub(super) struct CopiedView<'a> {
    pub(super) log: &'a ModelLog,
    pub(super) promised: Option<Offset>,
}

impl LogView for CopiedView<'_> {
    fn log_start(&self) -> Offset {
        self.log.log_start()
    }

    fn log_end(&self) -> Offset {
        self.log.log_end()
    }

    fn durable_end(&self) -> Offset {
        self.promised.unwrap_or_else(|| self.log.durable_end())
    }

    fn latest_epoch(&self) -> LeaderEpoch {
        self.log.latest_epoch()
    }

    fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Result<Option<EpochEnd>, LogUnreadable> {
        self.log.end_offset_for_epoch(epoch)
    }
}

/// One step of a copy.
struct CopyStep<'a> {
    copy: &'a mut DirMove,
    log: &'a mut ModelLog,
    epoch: LeaderEpoch,
    entries: Entries,
    is_unusable: bool,
}

impl CopyStep<'_> {
    fn step(&mut self, event: Event) {
        step_and_carry_out(
            self,
            event,
            |this, event| this.copy.step(this.log, this.epoch, event),
            |this, effect| this.carry_out(&effect),
        );
    }

    fn carry_out(&mut self, effect: &Effect) -> Option<Event> {
        let mutation = match *effect {
            Effect::AppendRecords { .. } => {
                for (offset, entry) in std::mem::take(&mut self.entries) {
                    self.log.append_at(offset, entry);
                }
                return Some(Event::LogMutated);
            }
            Effect::AdvanceLogStart { to } => {
                self.mutate(Mutation::AdvanceStart(to));
                return Some(Event::LogAdvanced);
            }
            Effect::TruncateTo { to } => Mutation::TruncateTo(to),
            Effect::RestartAt { start } => Mutation::RestartAt(start),
            Effect::Quarantine { .. } => {
                self.is_unusable = true;
                return None;
            }
            _ => return None,
        };
        self.mutate(mutation);
        Some(Event::LogMutated)
    }

    fn mutate(&mut self, mutation: Mutation) {
        self.log.begin_mutation(mutation);
        self.log.finish_mutation();
    }
}

impl BrokerNode {
    /// Begins to move a random replica to another directory.
    pub(crate) fn alter_log_dir(&mut self, ctx: &mut NodeContext) {
        let here = |key: &TopicIdPartition| {
            self.disk.logs.contains_key(key)
                && !self.disk.future_logs.contains_key(key)
                && !self.disk.replaced.contains_key(key)
        };
        let keys: Vec<_> = self.partitions().into_iter().filter(here).collect();
        if let Some(key) = ctx.rng.pick(&keys) {
            self.disk.future_logs.insert(key, ModelLog::default());
        }
    }

    pub(super) fn advance_dir_moves(&mut self, ctx: &mut NodeContext) {
        let moving: Vec<_> = self.disk.future_logs.keys().copied().collect();
        for key in moving {
            if ctx.rng.one_in(2) {
                self.copy_log(ctx, key);
            }
        }
        let replaced: Vec<_> = self.disk.replaced.keys().copied().collect();
        for key in replaced {
            self.finish_dir_move(ctx, key);
        }
    }

    /// Reads records for a copy, or appends the records that were read. The log may change in between.
    fn copy_log(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return;
        };
        let copy = self.disk.future_logs.get_mut(&key).filter(|_| !log.rotten);
        let (Some(epoch), Some(copy)) = (partition.moving_log.epoch(), copy) else {
            return;
        };
        let dir_move = partition.dir_move.get_or_insert_with(|| RunningMove {
            copy: DirMove::new(key, copy),
            answer: None,
        });
        let (reply, entries) = match dir_move.answer.take() {
            Some(reply) => with_records(reply, log),
            None => {
                let Some(position) = dir_move.copy.position(copy, epoch) else {
                    return;
                };
                let high_watermark = partition.replica.high_watermark();
                let answer = partition.moving_log.answer(log, high_watermark, &position);
                let Ok(Some(reply)) = answer else { return };
                if reply.body == ReplyBody::Empty && reply.fetch_offset < log.end() {
                    dir_move.answer = Some(reply);
                    return;
                }
                (reply, Vec::new())
            }
        };
        let is_complete = reply.body == ReplyBody::Empty;
        let mut copying = CopyStep {
            copy: &mut dir_move.copy,
            log: copy,
            epoch,
            entries,
            is_unusable: false,
        };
        copying.step(Event::FetchReply(reply));
        if copying.is_unusable {
            *copy = ModelLog::default();
            partition.dir_move = None;
        } else if is_complete {
            self.switch_log(ctx, key, epoch);
        }
    }

    fn switch_log(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, epoch: LeaderEpoch) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return;
        };
        let Some(copy) = self.disk.future_logs.get_mut(&key) else {
            return;
        };
        match partition.moving_log.compare(log, copy) {
            Ok(MoveState::LacksEpoch(started)) => {
                copy.begin_mutation(Mutation::AssignEpoch(started));
                copy.finish_mutation();
                if let Some(dir_move) = &mut partition.dir_move {
                    dir_move.copy.step(copy, epoch, Event::LogAdvanced);
                }
            }
            Ok(MoveState::Complete) => {
                partition
                    .moving_log
                    .replaced_by_copy(partition.replica.log_position().durable);
                partition.dir_move = None;
                let copy = self.disk.future_logs.remove(&key);
                let old = copy.and_then(|copy| self.disk.logs.insert(key, copy));
                self.disk.replaced.extend(old.map(|old| (key, old)));
                ctx.trace.line(
                    ctx.now,
                    format_args!("broker {} has {key} in another directory", self.index),
                );
                self.begin_flush(ctx, key);
            }
            Ok(MoveState::Incomplete) | Err(LogUnreadable) => {}
        }
    }

    /// Drops the old log once the new one is as durable as the old one was.
    fn finish_dir_move(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return;
        };
        let promised = partition.moving_log.durable_limit().unwrap_or(0);
        if log.durable() < promised || log.is_mutating() || ctx.rng.one_in(2) {
            return;
        }
        self.disk.replaced.remove(&key);
        partition.moving_log.copy_is_durable();
        self.step(ctx, key, Event::LogAdvanced);
        self.complete_appends(ctx, key);
    }
}

/// Adds the records that follow the copy's end.
fn with_records(reply: FetchReply, log: &ModelLog) -> (FetchReply, Entries) {
    let entries = log.read(reply.fetch_offset, log.end(), RECORDS_MAX);
    let (Some((base_offset, first)), Some((_, last))) = (entries.first(), entries.last()) else {
        return (reply, entries);
    };
    let found = FetchedRecords {
        base_offset: *base_offset,
        first_epoch: first.epoch,
        last_epoch: last.epoch,
    };
    let body = ReplyBody::Records(found);
    (FetchReply { body, ..reply }, entries)
}
