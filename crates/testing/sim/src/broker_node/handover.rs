//! The first stages of a metadata change, as in `crates/services/broker/src/lifecycle/handover.rs`: the broker closes the
//! partitions that it has lost, and lets planned leader changes wait for the last records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use strom_broker_core::lease::is_planned;
use strom_grpc_client::MetadataChange;
use strom_metadata::{Image, LeaderChange};
use strom_replication::Event;
use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, Mono, TopicIdPartition};

use super::{BrokerNode, BrokerProcess, broker_index};
use crate::clock::MS;
use crate::message::{Addr, Body};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

#[derive(Default)]
pub(super) struct Handovers {
    pub(super) received: VecDeque<MetadataChange>,
    /// Changes whose partitions are closed. Only the first one waits for anything.
    closed: VecDeque<Handover>,
    /// The leaderships that have ended in changes that the replicas have not applied yet.
    pub(super) resigned: BTreeMap<TopicIdPartition, LeaderEpoch>,
    /// Changes that have passed this stage. The replicas get them from the simulated time `applies_at` on.
    to_apply: Vec<MetadataChange>,
    applies_at: u64,
    /// The broker has sent the last records of the partitions that it lost up to this entry.
    released: MetadataOffset,
    /// The brokers that wait for that, with their calls and entries.
    callers: Vec<(Addr, u64, MetadataOffset)>,
}

struct Handover {
    change: MetadataChange,
    deadline: Mono,
    /// The former leaders whose release it waits for, by call. `None` while this broker sends its own last records.
    calls: Option<BTreeMap<u64, BrokerId>>,
}

/// The partitions whose former leader sends its last records.
fn planned(change: &MetadataChange) -> impl Iterator<Item = &LeaderChange> {
    let all = change.delta.leader_changes.iter();
    all.filter(|ended| is_planned(&change.image, ended))
}

/// The mutant: a snapshot counts as if no broker had lost a leadership before it.
fn without_index(change: &MetadataChange) -> MetadataChange {
    let mut image = Image::clone(&change.image);
    image.index = MetadataOffset(0);
    MetadataChange {
        image: Arc::new(image),
        ..change.clone()
    }
}

impl BrokerProcess {
    pub(super) fn await_release(
        &mut self,
        ctx: &mut NodeContext,
        (from, call): (Addr, u64),
        epoch: BrokerEpoch,
        index: MetadataOffset,
    ) {
        if self.epoch == Some(epoch) {
            self.handovers.callers.push((from, call, index));
        } else {
            let is_released = false;
            ctx.send(self.addr(), from, Body::ReleaseReply { call, is_released });
        }
    }

    fn answer_callers(&mut self, ctx: &mut NodeContext) {
        let (own, released, is_released) = (self.addr(), self.handovers.released, true);
        for (to, call, _) in self
            .handovers
            .callers
            .extract_if(.., |caller| caller.2 <= released)
        {
            ctx.send(own, to, Body::ReleaseReply { call, is_released });
        }
    }

    fn has_sent_last_records(&self, change: &MetadataChange) -> bool {
        planned(change)
            .filter(|ended| ended.from == self.id())
            .all(|ended| {
                let both = self
                    .partitions
                    .get(&ended.key)
                    .zip(change.image.partition(ended.key));
                both.is_none_or(|(partition, state)| partition.replica.has_sent_all(ended.epoch, &state.isr))
            })
    }

    fn call_former_leaders(&self, ctx: &mut NodeContext, change: &MetadataChange) -> BTreeMap<u64, BrokerId> {
        let hosted = planned(change).filter(|ended| self.partitions.contains_key(&ended.key));
        let leaders: BTreeSet<_> = hosted
            .map(|ended| ended.from)
            .filter(|id| *id != self.id())
            .collect();
        let mut calls = BTreeMap::new();
        for leader in leaders.into_iter().filter_map(|id| change.image.broker(id)) {
            let to = Addr::Broker(broker_index(leader.id));
            if ctx.connect(self.addr(), to).is_some() {
                let (call, epoch, index) = (ctx.number(), leader.epoch, change.image.index);
                ctx.send(self.addr(), to, Body::AwaitRelease { call, epoch, index });
                calls.insert(call, leader.id);
            }
        }
        calls
    }

    /// Returns the change once it has passed this stage.
    fn continue_handover(&mut self, ctx: &mut NodeContext) -> Option<MetadataChange> {
        let (mut handover, now) = (self.handovers.closed.pop_front()?, ctx.mono(self.addr()));
        let is_hasty = ctx.is_without(Mutant::LastRecords);
        if handover.calls.is_none()
            && (is_hasty || now >= handover.deadline || self.has_sent_last_records(&handover.change))
        {
            self.handovers.released = handover.change.image.index;
            handover.calls = Some(self.call_former_leaders(ctx, &handover.change));
            handover.deadline = handover.deadline + ctx.times.last_records_max / 10;
        }
        let is_over = |calls: &BTreeMap<_, _>| is_hasty || calls.is_empty() || now >= handover.deadline;
        if handover.calls.as_ref().is_some_and(is_over) {
            return Some(handover.change);
        }
        self.handovers.closed.push_front(handover);
        None
    }
}

/// The steps that need the replicas.
pub(super) struct HandoverStage<'a> {
    pub(super) node: &'a mut BrokerNode,
}

impl HandoverStage<'_> {
    pub(super) fn advance_handovers(&mut self, ctx: &mut NodeContext) {
        let received = self
            .node
            .process
            .as_mut()
            .map(|process| std::mem::take(&mut process.handovers.received));
        for change in received.into_iter().flatten() {
            self.close_partitions(ctx, change);
        }
        loop {
            let Some(process) = &mut self.node.process else {
                return;
            };
            let Some(change) = process.continue_handover(ctx) else {
                break;
            };
            let handovers = &mut process.handovers;
            // Opening logs takes time.
            if handovers.to_apply.is_empty() && ctx.rng.one_in(4) {
                handovers.applies_at = ctx.now + ctx.rng.below(ctx.net.link_faults.fsync_ms_max * MS);
            }
            handovers.to_apply.push(change);
            self.apply_if_due(ctx);
        }
        self.apply_if_due(ctx);
        let Some(process) = &mut self.node.process else {
            return;
        };
        process.answer_callers(ctx);
        if process.handovers.received.is_empty() {
            let index = process.controller_session.watcher.applied();
            process.exchange.grants.closed(index);
        }
    }

    fn apply_if_due(&mut self, ctx: &mut NodeContext) {
        let process = self.node.process.as_mut();
        let due = process.filter(|process| ctx.now >= process.handovers.applies_at);
        let changes = due.map(|process| std::mem::take(&mut process.handovers.to_apply));
        for change in changes.into_iter().flatten() {
            self.node.apply(ctx, &change);
            let Some(process) = &mut self.node.process else {
                return;
            };
            process.exchange.applied(change.image.index);
            for LeaderChange { key, epoch, .. } in &change.delta.leader_changes {
                if process.handovers.resigned.get(key) == Some(epoch) {
                    process.handovers.resigned.remove(key);
                }
            }
        }
    }

    fn close_partitions(&mut self, ctx: &mut NodeContext, change: MetadataChange) {
        let (own, now) = (self.node.id(), ctx.mono(self.node.addr()));
        let Some(process) = &mut self.node.process else {
            return;
        };
        match change.is_snapshot && ctx.is_without(Mutant::SnapshotDeposes) {
            true => process.exchange.follow(own, &without_index(&change)),
            false => process.exchange.follow(own, &change),
        }
        for ended in change
            .delta
            .leader_changes
            .iter()
            .filter(|ended| ended.from == own)
        {
            if let Some(process) = &mut self.node.process {
                process.handovers.resigned.insert(ended.key, ended.epoch);
            }
            let state = change.image.partition(ended.key);
            let is_removed = state.is_none_or(|state| !state.replicas.contains(&own));
            // Otherwise, the event would hide the mutant.
            if !(is_removed && ctx.is_without(Mutant::RemovedStop)) {
                self.node
                    .step(ctx, ended.key, Event::Deposed { epoch: ended.epoch });
            }
        }
        let Some(process) = &mut self.node.process else {
            return;
        };
        process.exchange.grants.closed(change.image.index);
        process.handovers.closed.push_back(Handover {
            change,
            deadline: now + ctx.times.last_records_max,
            calls: None,
        });
    }

    pub(super) fn handle_release(&mut self, ctx: &mut NodeContext, call: u64, is_released: bool) {
        let process = self.node.process.as_mut();
        let Some(handover) = process.and_then(|process| process.handovers.closed.front_mut()) else {
            return;
        };
        let leader = handover.calls.as_mut().and_then(|calls| calls.remove(&call));
        let released = planned(&handover.change).filter(|ended| is_released && Some(ended.from) == leader);
        for LeaderChange { key, epoch, .. } in released.copied().collect::<Vec<_>>() {
            self.node.step(ctx, key, Event::Released { epoch });
        }
    }
}
