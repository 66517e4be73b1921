//! Damaged logs: the broker reports them to the controllers and starts them again empty, as in
//! `crates/services/broker-core/src/partitions/damaged.rs`.

use strom_broker_core::damaged_logs::DamagedLogs;
use strom_grpc_client::MetadataChange;
use strom_metadata::DamageAction;
use strom_replication::{Event, Removal};
use strom_types::{BrokerId, TopicIdPartition};

use super::BrokerNode;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// Marks as damaged the replicas of broker `id` that the recovered metadata wrongly lists as in sync, and returns them.
pub(super) fn add_overrated(
    damaged: &DamagedLogs,
    ctx: &NodeContext,
    change: &MetadataChange,
    id: BrokerId,
) -> Vec<TopicIdPartition> {
    if ctx.is_without(Mutant::OverratedStop) {
        return Vec::new();
    }
    let overrated = change.delta.overrated_replicas(&change.image, id);
    for key in &overrated {
        if let Some(state) = change.image.partition(*key) {
            damaged.add(*key, state.leader_epoch);
        }
    }
    overrated
}

impl BrokerNode {
    /// Damages some bytes of the log. The next read finds the damage.
    pub(crate) fn rot(&mut self, key: TopicIdPartition) {
        if let Some(log) = self.disk.logs.get_mut(&key) {
            log.rotten = true;
        }
    }

    pub(crate) fn is_rotten(&self, key: TopicIdPartition) -> bool {
        self.disk.logs.get(&key).is_some_and(|log| log.rotten)
    }

    pub(super) fn is_damaged(&self, key: TopicIdPartition) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.damaged.contains(key))
    }

    /// Sometimes a read finds damage. A damaged replica starts again empty when the ISR does not need it.
    pub(super) fn check_damage(&mut self, ctx: &mut NodeContext) {
        for key in self.partitions() {
            if self.is_rotten(key) && ctx.rng.one_in(3) {
                self.step(ctx, key, Event::LogFailed);
            }
        }
        let Some(process) = &self.process else { return };
        let image = process.image.clone();
        for replica in process.damaged.all() {
            let key = replica.key;
            match (replica.action(&image, self.id()), image.partition(key)) {
                (DamageAction::Forget, _) => self.forget_damage(key),
                (DamageAction::RestartEmpty, Some(state)) => {
                    self.remove(ctx, key, Removal::Unassigned);
                    self.forget_damage(key);
                    self.assign(ctx, &image, key, state);
                }
                // Damage makes a simulated log unusable, so none is resumed.
                _ => {}
            }
        }
    }

    fn forget_damage(&self, key: TopicIdPartition) {
        if let Some(process) = &self.process {
            process.damaged.forget(key);
        }
    }
}
