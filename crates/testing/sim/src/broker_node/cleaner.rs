//! Retention and compaction. Each broker cleans its logs independently.

use strom_replication::RoleKind;
use strom_types::{Offset, TopicIdPartition, is_internal_topic};

use super::BrokerNode;
use super::backup::tombstone_retention;
use crate::disk::{Cleaning, Mutation};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;
use crate::scenario::COMPACTED_TOPIC;

/// Average number of a broker's turns between two passes over a log.
const CLEAN_EVERY: u64 = 80;
const RETAIN_EVERY: u64 = 400;

fn is_compacted(topic: &str) -> bool {
    topic == COMPACTED_TOPIC || is_internal_topic(topic)
}

/// Cleans the logs of one broker.
pub(super) struct LogCleaner<'a> {
    pub(super) node: &'a mut BrokerNode,
}

impl LogCleaner<'_> {
    pub(super) fn clean_logs(&mut self, ctx: &mut NodeContext) {
        for key in self.node.partitions() {
            if ctx.rng.one_in(CLEAN_EVERY) {
                self.compact(ctx, key);
            }
            if ctx.rng.one_in(RETAIN_EVERY) {
                self.retain(ctx, key);
            }
        }
    }

    fn compact(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let at = self.node.now_with_lease(ctx);
        let tombstones_kept = tombstone_retention(self.node, ctx);
        let Some(process) = &self.node.process else { return };
        let partition = process.partitions.get(&key);
        let (Some(partition), Some(log)) = (partition, self.node.disk.logs.get_mut(&key)) else {
            return;
        };
        let replica = &partition.replica;
        if !is_compacted(&partition.topic) || replica.role() == RoleKind::Quarantined || log.is_mutating() {
            return;
        }
        let committed = if ctx.is_without(Mutant::CleaningBound) {
            log.end()
        } else {
            replica.deletable_end()
        };
        let most = log.last_stable_offset(committed).min(log.durable());
        let hold = process.backup.compaction_hold(key);
        let most = most.min(hold.unwrap_or(Offset::MAX));
        // Segments end anywhere, so the active one may begin at any offset up to `most`.
        let end = match ctx.rng.one_in(2) {
            true => most,
            false => ctx.rng.offset(log.start(), most),
        };
        log.clean(&Cleaning {
            now: ctx.now,
            end,
            // The copy in another directory may still have records that the tombstones delete.
            may_drop_tombstones: replica.may_drop_tombstones(&at)
                && !self.node.disk.future_logs.contains_key(&key)
                && hold.is_none(),
            tombstones_kept,
            keep_epoch_starts: !ctx.is_without(Mutant::EpochStarts),
            keep_last_batch: !ctx.is_without(Mutant::LastBatch),
        });
        ctx.trace.line(
            ctx.now,
            format_args!("broker {} compacts {key} up to {end}", self.node.index),
        );
    }

    /// Advances the log start on the leader. Followers adopt the new log start.
    fn retain(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let partition = self
            .node
            .process
            .as_ref()
            .and_then(|process| process.partitions.get(&key));
        let (Some(partition), Some(log)) = (partition, self.node.disk.logs.get(&key)) else {
            return;
        };
        if *partition.topic == *COMPACTED_TOPIC && partition.replica.role() == RoleKind::Leader {
            let start = ctx.rng.offset(log.start(), partition.replica.deletable_end());
            self.node.mutate_log(ctx, key, Mutation::AdvanceStart(start));
        }
    }
}
