//! Carries out the effects of the replica core.

use std::time::Duration;

use strom_replication::{Alarm, Effect, Event, FetchPosition, FollowerFetch};
use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicIdPartition};

use super::shares::ShareLeader;
use super::{BrokerNode, broker_index};
use crate::disk::Mutation;
use crate::message::{Addr, Body};
use crate::node_context::NodeContext;

impl BrokerNode {
    pub(super) fn carry_out(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        effect: Effect,
    ) -> Option<Event> {
        match effect {
            Effect::AssignEpochStart { epoch, .. } => self.mutate_log(ctx, key, Mutation::AssignEpoch(epoch)),
            Effect::Recover { epoch } => return Some(Event::RecoveryDone { epoch }),
            Effect::LeaderReady { epoch } => self.on_leader(ctx, key, epoch),
            Effect::FailWaiters => {
                self.fail_waiters(ctx, key);
                self.end_coordinator(ctx, key);
                if let Some(mut share) = ShareLeader::new(self, ctx, key) {
                    share.end();
                }
            }
            Effect::HighWatermarkAdvanced { .. } => self.complete_appends(ctx, key),
            Effect::AlterPartition(change) => {
                if let Some(process) = &mut self.process {
                    process.propose_isr(change);
                }
            }
            Effect::AnswerFetch { answer, .. } => {
                if let Some(partition) = self
                    .process
                    .as_mut()
                    .and_then(|process| process.partitions.get_mut(&key))
                {
                    partition.answer = Some(answer);
                }
            }
            Effect::SendPosition {
                leader,
                position,
                restart,
            } => self.send_position(ctx, key, leader, position, restart),
            Effect::RetryFetch { .. } => {
                let at = ctx.mono(self.addr()) + Duration::from_millis(ctx.rng.range(5, 60));
                if let Some(partition) = self
                    .process
                    .as_mut()
                    .and_then(|process| process.partitions.get_mut(&key))
                {
                    partition.retry_at = Some(at);
                }
            }
            Effect::Quarantine {
                alarm: Alarm::LogFailed,
            } if self.is_rotten(key) || self.is_damaged(key) => {
                if let Some(process) = &self.process
                    && let Some(partition) = process.partitions.get(&key)
                {
                    process.damaged.add(key, partition.replica.leader().1);
                }
            }
            Effect::Quarantine { alarm } | Effect::Raise { alarm } => {
                ctx.invariants
                    .fail(format!("alarm of broker {}, {key}: {alarm}", self.index));
            }
            other => return self.change_log(ctx, key, &other),
        }
        None
    }

    fn change_log(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, effect: &Effect) -> Option<Event> {
        let partition = self.process.as_mut()?.partitions.get_mut(&key)?;
        let log = self.disk.logs.get_mut(&key)?;
        match effect {
            Effect::AppendRecords { .. } => {
                for (offset, entry) in std::mem::take(&mut partition.arrived) {
                    log.append_at(offset, entry);
                }
                self.begin_flush(ctx, key);
                return Some(Event::LogMutated);
            }
            Effect::TruncateTo { to } => {
                ctx.trace.line(
                    ctx.now,
                    format_args!("broker {} truncates {key} from {} to {to}", self.index, log.end()),
                );
                self.mutate_log(ctx, key, Mutation::TruncateTo(*to));
            }
            Effect::RestartAt { start } => self.mutate_log(ctx, key, Mutation::RestartAt(*start)),
            Effect::AdvanceLogStart { to } => self.mutate_log(ctx, key, Mutation::AdvanceStart(*to)),
            // Deleting files changes nothing here: nothing reads them again.
            _ => {}
        }
        None
    }

    fn on_leader(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, epoch: LeaderEpoch) {
        let id = self.id();
        ctx.trace
            .line(ctx.now, format_args!("broker {id} leads {key} in epoch {epoch}"));
        let Some(log) = self.disk.logs.get(&key) else {
            return;
        };
        let result = ctx.invariants.facts(key).lead(id, epoch, log);
        ctx.invariants.check(format_args!("broker {id}, {key}"), result);
        if let Some(process) = &mut self.process
            && let Some(partition) = process.partitions.get(&key)
        {
            process
                .coordinators
                .begin(key, &partition.topic, epoch, log.end());
        }
    }

    pub(super) fn send_position(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        leader: BrokerId,
        position: FetchPosition,
        restart: bool,
    ) {
        let epoch = self.process.as_ref().and_then(|process| process.epoch);
        let fetch = FollowerFetch {
            topic_id: key.topic_id,
            follower: self.id(),
            broker_epoch: epoch.unwrap_or(BrokerEpoch::NONE),
            position,
        };
        let body = Body::Position {
            partition: key.partition,
            fetch,
            restart,
        };
        ctx.send(self.addr(), Addr::Broker(broker_index(leader)), body);
    }
}
