//! Checks invariants over several logs and the committed metadata, after every step.

use std::collections::BTreeMap;

use strom_metadata::PartitionState;
use strom_types::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition};

use crate::broker_node::{BrokerNode, broker_index};
use crate::clients::Keys;
use crate::clock::MS;
use crate::invariants::{logs_match, quorum_is_superset};
use crate::node_context::NodeContext;

/// Interval of comparisons between logs.
const COMPARE_EVERY: u64 = 100 * MS;
/// Interval of checks of compacted logs.
const COMPACTED_EVERY: u64 = 500 * MS;

pub(crate) struct ReplicaChecker {
    keys: Keys,
    seen: MetadataOffset,
    ends: BTreeMap<TopicIdPartition, Offset>,
    next_compare: u64,
    next_compacted: u64,
}

impl ReplicaChecker {
    pub(crate) fn new(keys: Keys) -> Self {
        ReplicaChecker {
            keys,
            seen: MetadataOffset(0),
            ends: BTreeMap::new(),
            next_compare: 0,
            next_compacted: 0,
        }
    }

    pub(crate) fn check(&mut self, ctx: &mut NodeContext, brokers: &[BrokerNode]) {
        let index = ctx.invariants.image.index;
        let changed = index != self.seen;
        self.seen = index;
        if changed {
            let logs = brokers.iter().flat_map(|node| &node.disk.logs);
            ctx.restore_points.follow(&ctx.invariants, logs);
        }
        for key in &self.keys {
            let end = ctx.invariants.facts(*key).end();
            let grown = self.ends.insert(*key, end) != Some(end);
            if !grown && !changed {
                continue;
            }
            let Some(state) = ctx.invariants.image.partition(*key).cloned() else {
                continue;
            };
            candidates_are_complete(ctx, brokers, *key, &state);
            maximal_isr_covers(ctx, brokers, *key, &state);
        }
        if ctx.now >= self.next_compare {
            self.next_compare = ctx.now + COMPARE_EVERY;
            self.compare(ctx, brokers);
        }
        if ctx.now >= self.next_compacted {
            self.next_compacted = ctx.now + COMPACTED_EVERY;
            for key in &self.keys {
                candidates_are_well_compacted(ctx, brokers, *key);
            }
        }
    }

    fn compare(&self, ctx: &mut NodeContext, brokers: &[BrokerNode]) {
        for key in &self.keys {
            for (at, a) in brokers.iter().enumerate() {
                for b in brokers.iter().skip(at + 1) {
                    if let (Some(x), Some(y)) = (a.disk.logs.get(key), b.disk.logs.get(key)) {
                        let result = logs_match(x, y);
                        ctx.invariants
                            .check(format_args!("brokers {} and {}, {key}", a.id(), b.id()), result);
                    }
                }
            }
        }
    }
}

/// The members of ISR ∪ ELR, without those whose loss the controllers cannot know yet.
fn candidates<'a>(
    ctx: &NodeContext,
    brokers: &'a [BrokerNode],
    key: TopicIdPartition,
    state: &PartitionState,
) -> Vec<&'a BrokerNode> {
    let ids = state.isr.iter().chain(&state.elr);
    let nodes = ids.filter_map(|id| brokers.get(broker_index(*id)));
    nodes
        .filter(|node| !node.disk.wiped && ctx.invariants.overrated != Some((key, node.id())))
        .collect()
}

/// LeaderCandidateComplete: each member of ISR ∪ ELR has all committed records on its disk.
fn candidates_are_complete(
    ctx: &mut NodeContext,
    brokers: &[BrokerNode],
    key: TopicIdPartition,
    state: &PartitionState,
) {
    for node in candidates(ctx, brokers, key, state) {
        let facts = ctx.invariants.facts(key);
        let result = match node.disk.log_after_restart(key) {
            Some(log) => facts.is_held_by(log, LeaderEpoch(i32::MAX), log.durable()),
            None if facts.end() == 0 => Ok(()),
            None => Err("has no log".to_owned()),
        };
        ctx.invariants.check(
            format_args!("LeaderCandidateComplete: broker {}, {key}", node.id()),
            result,
        );
    }
}

/// Each member of ISR ∪ ELR of a compacted partition has the last value of each key, and knows where epochs begin.
fn candidates_are_well_compacted(ctx: &mut NodeContext, brokers: &[BrokerNode], key: TopicIdPartition) {
    let Some(state) = ctx.invariants.image.partition(key).cloned() else {
        return;
    };
    for node in candidates(ctx, brokers, key, &state) {
        let facts = ctx.invariants.facts(key);
        if let Some(log) = node.disk.logs.get(&key)
            && facts.is_compacted
        {
            let result = facts
                .has_last_values(log, LeaderEpoch(i32::MAX))
                .and_then(|()| facts.has_epoch_starts(log));
            ctx.invariants
                .check(format_args!("Compaction: broker {}, {key}", node.id()), result);
        }
    }
}

fn maximal_isr_covers(
    ctx: &mut NodeContext,
    brokers: &[BrokerNode],
    key: TopicIdPartition,
    state: &PartitionState,
) {
    let leader = state.leader.and_then(|id| brokers.get(broker_index(id)));
    let maximal = leader.and_then(|node| node.maximal_isr(key, state.leader_epoch));
    if let Some(maximal) = maximal {
        let result = quorum_is_superset(state, &maximal);
        ctx.invariants.check(format_args!("{key}"), result);
    }
}
