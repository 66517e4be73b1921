//! Applies metadata changes to the replicas of a broker, in order.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partitions::{broker_state, metadata_applied};
use strom_grpc_client::MetadataChange;
use strom_metadata::{Delta, Image, PartitionState};
use strom_replication::{Event, Removal, Replica, ReplicaConfig};
use strom_types::{BrokerEpoch, TopicIdPartition};

use super::BrokerNode;
use super::damage::add_overrated;
use super::partition::Partition;
use crate::message::Updates;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// Longer than any request is in flight, including pauses of its receiver.
const ALTER_EXPIRY: Duration = Duration::from_secs(5);

impl BrokerNode {
    pub(super) fn handle_updates(&mut self, ctx: &mut NodeContext, call: u64, updates: Updates) {
        let own = self.addr();
        let Some(process) = &mut self.process else { return };
        for change in process.controller_session.handle_updates(ctx, own, call, updates) {
            process.links.follow(ctx, &change.image);
            process.handovers.received.push_back(change);
        }
    }

    pub(super) fn apply(&mut self, ctx: &mut NodeContext, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        let id = self.id();
        let Some(process) = &mut self.process else { return };
        process.store_before(change, &mut self.disk);
        process.image = Image::clone(image);
        process.is_from_snapshot = change.is_snapshot;
        process.backup.applied(image);
        let overrated = add_overrated(&process.damaged, ctx, change, id);
        self.notify_groups(ctx, change);
        for removed in &delta.removed_topics {
            for key in self.partitions() {
                if key.topic_id == removed.id {
                    self.remove_by(ctx, key, Removal::Deleted, delta);
                }
            }
        }
        for key in overrated {
            self.step(ctx, key, Event::LogFailed);
        }
        for key in &delta.partitions {
            let Some(state) = image.partition(*key) else {
                continue;
            };
            if state.replicas.contains(&id) {
                self.assign(ctx, image, *key, state);
            } else if !ctx.is_without(Mutant::RemovedStop) {
                self.remove_by(ctx, *key, Removal::Unassigned, delta);
            }
        }
        for id in &delta.brokers {
            let changed = broker_state(image, *id);
            for key in self.partitions() {
                if image
                    .partition(key)
                    .is_some_and(|state| state.replicas.contains(id))
                {
                    self.step(ctx, key, Event::BrokerChanged(changed));
                }
            }
        }
    }

    /// Logs stay on the disk if the metadata that named them was lost.
    fn remove_by(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, removal: Removal, delta: &Delta) {
        match delta.lost {
            Some(_) => self.end_replica(ctx, key, removal),
            None => self.remove(ctx, key, removal),
        }
    }

    fn end_replica(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, removal: Removal) {
        self.step(ctx, key, Event::Removed(removal));
        if let Some(process) = &mut self.process {
            process.partitions.remove(&key);
        }
    }

    pub(super) fn remove(&mut self, ctx: &mut NodeContext, key: TopicIdPartition, removal: Removal) {
        self.end_replica(ctx, key, removal);
        self.disk.remove(key);
    }

    pub(super) fn assign(
        &mut self,
        ctx: &mut NodeContext,
        image: &Image,
        key: TopicIdPartition,
        state: &PartitionState,
    ) {
        let event = metadata_applied(image, state, ctx.invariants.facts(key).is_compacted, false);
        if !self.partitions().contains(&key) {
            let name = image
                .topic(key.topic_id)
                .map_or_else(|| Arc::from(""), |topic| topic.name.clone());
            self.host(ctx, key, name);
            let resigned = self.process.as_ref().map(|process| &process.handovers.resigned);
            if let Some(&epoch) = resigned.and_then(|resigned| resigned.get(&key)) {
                self.step(ctx, key, Event::Deposed { epoch });
            }
            if self.is_damaged(key) {
                self.step(ctx, key, Event::LogFailed);
            }
        }
        self.step(ctx, key, event);
    }

    fn host(&mut self, ctx: &NodeContext, key: TopicIdPartition, topic: Arc<str>) {
        let id = self.id();
        let Some(process) = &mut self.process else { return };
        let config = ReplicaConfig {
            lag_time_max: ctx.times.replica_lag_max,
            alter_retry_backoff: Duration::from_millis(20),
            // Longer than the timeout of the request, which reports first.
            alter_timeout: ctx.times.alter_max + Duration::from_millis(60),
            alter_expiry: ALTER_EXPIRY,
            ..ReplicaConfig::new(key, id, process.epoch.unwrap_or(BrokerEpoch::NONE))
        };
        let log = self.disk.logs.entry(key).or_default();
        let checkpoint = self.disk.checkpoints.get(&key).copied().unwrap_or(0);
        let replica = Replica::with_rules(config, log, checkpoint, ctx.rules);
        process.partitions.insert(key, Partition::new(topic, replica));
    }
}
