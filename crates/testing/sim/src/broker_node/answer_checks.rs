//! Checks that a broker may give the answers that it gives as a leader.

use strom_replication::Acks;
use strom_types::{BrokerEpoch, TopicIdPartition};

use super::BrokerNode;
use super::partition::Waiter;
use crate::node_context::NodeContext;

/// Checks the answers of one broker.
pub(super) struct AnswerChecker<'a> {
    pub(super) node: &'a BrokerNode,
}

impl AnswerChecker<'_> {
    /// Call this for each answer of a leader.
    pub(super) fn check_answer(&self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let Ok(partition) = self.node.partition(key) else {
            return;
        };
        let (id, epoch) = (self.node.id(), partition.replica.leader().1);
        let is_out = || {
            ctx.invariants
                .is_out(id, self.node.registered().unwrap_or(BrokerEpoch::NONE))
        };
        let result = match self.node.has_short_lease() {
            true => ctx.invariants.answers.answer(key, epoch),
            false if is_out() => Err("ZombieLeader: answers after its session".to_owned()),
            false => ctx.invariants.answers.answer_with_long_lease(key, id, epoch),
        };
        ctx.invariants.check(format_args!("broker {id}, {key}"), result);
    }

    /// Checks the answers that a reader would get now, so that finding a stale leader does not depend on a client.
    pub(super) fn check_possible_answers(&self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let at = self.node.now_with_lease(ctx);
        let Ok(partition) = self.node.partition(key) else {
            return;
        };
        if partition.replica.admit_fetch(&at, None).is_err() {
            return;
        }
        self.check_answer(ctx, key);
        if let Ok(latest) = partition.replica.latest_offset(&at, None)
            && self.node.has_short_lease()
        {
            let result = ctx.invariants.answers.answer_latest(key, latest);
            ctx.invariants
                .check(format_args!("broker {}, {key}", self.node.id()), result);
        }
    }

    pub(super) fn check_acknowledgement(
        &self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        waiter: &Waiter,
    ) {
        let offset = waiter.wait.last_offset;
        self.check_assignment(ctx, key);
        let committed = ctx.invariants.facts(key).acknowledge(offset, waiter.id);
        // Every later leader has a committed record.
        if committed.is_err() || !self.node.has_short_lease() {
            self.check_answer(ctx, key);
        }
        if waiter.wait.acks == Acks::All {
            ctx.invariants.answers.acknowledge(key, offset);
            ctx.invariants
                .check(format_args!("broker {}, {key}", self.node.id()), committed);
        } else if let Some(planned) = &mut ctx.invariants.answers.planned {
            planned.push((key, offset, waiter.id));
        }
    }

    /// Invariant: a broker does not serve a partition if its own metadata assigns the partition to other brokers.
    pub(super) fn check_assignment(&self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let process = self.node.process.as_ref();
        let state = process.and_then(|process| process.image.partition(key));
        if state.is_some_and(|state| !state.replicas.contains(&self.node.id())) {
            ctx.invariants.fail(format!(
                "StaleReplica: broker {} serves {key}, which has moved away",
                self.node.index
            ));
        }
    }
}
