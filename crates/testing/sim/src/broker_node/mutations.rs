//! The queue of log mutations, as in `crates/io/log/src/log/shared/mutations.rs`. A mutation becomes durable some time
//! after its request.

use strom_replication::Event;
use strom_types::TopicIdPartition;

use super::BrokerNode;
use crate::disk::Mutation;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

impl BrokerNode {
    /// Queues a mutation. Mutations of one log run one after the other.
    pub(super) fn mutate_log(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, mutation: Mutation) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return;
        };
        let begun = usize::from(log.is_mutating());
        let waiting_start = partition
            .mutations
            .iter_mut()
            .skip(begun)
            .find_map(|waiting| match waiting {
                Mutation::AdvanceStart(wanted) => Some(wanted),
                _ => None,
            });
        match (mutation, waiting_start) {
            // One mutation covers all log starts that are requested before its turn.
            (Mutation::AdvanceStart(to), Some(wanted)) => {
                *wanted = to.max(*wanted);
                return;
            }
            // The new start must not delete records that replace the truncated ones.
            (Mutation::TruncateTo(to) | Mutation::RestartAt(to), Some(wanted)) => *wanted = to.min(*wanted),
            _ => {}
        }
        if !matches!(mutation, Mutation::AdvanceStart(_)) {
            let cut = match mutation {
                Mutation::TruncateTo(to) | Mutation::RestartAt(to) => Some(to),
                _ => None,
            };
            let cut = cut.filter(|_| !ctx.is_without(Mutant::CopyEpochs));
            partition.moving_log.begin_change(cut);
        }
        partition.mutations.push_back(mutation);
        if partition.mutations.len() == 1 {
            ctx.mutate(self.index, key);
        }
    }

    /// The oldest mutation of this log begins, or has become durable.
    pub(crate) fn mutation_advanced(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get_mut(&key)) else {
            return;
        };
        let Some(mutation) = partition.mutations.front().copied() else {
            return;
        };
        if !log.is_mutating() {
            log.begin_mutation(mutation);
            return ctx.mutate(self.index, key);
        }
        log.finish_mutation();
        partition.mutations.pop_front();
        if !matches!(mutation, Mutation::AdvanceStart(_)) {
            partition.moving_log.end_change(log.end());
        }
        if !partition.mutations.is_empty() {
            ctx.mutate(self.index, key);
        }
        let event = match mutation {
            Mutation::AssignEpoch(epoch) => Event::EpochStartPersisted { epoch },
            Mutation::AdvanceStart(_) => Event::LogAdvanced,
            Mutation::TruncateTo(_) | Mutation::RestartAt(_) => Event::LogMutated,
        };
        self.step(ctx, key, event);
        self.complete_appends(ctx, key);
        self.begin_flush(ctx, key);
        self.run_coordinators(ctx);
    }
}
