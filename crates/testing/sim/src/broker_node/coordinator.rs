//! Runs the production code of the group and transaction coordinators on this node's log and network. A coordinator
//! starts when the broker becomes leader of a partition of an internal topic, and ends with the leadership.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;

use strom_broker_core::coordinator::{
    ActiveCoordinator, Core as CoordinatorCore, CurrentTime, replay_record,
};
use strom_broker_core::groups::{ClusterEvents, GroupCore};
use strom_broker_core::transactions::{Task as TransactionTask, TransactionCore};
use strom_metadata::Image;
use strom_replication::Event;
use strom_types::{
    ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, Offset, RequestId, TRANSACTION_STATE_TOPIC,
    TopicIdPartition, coordinator_partition,
};

use super::BrokerNode;
use super::led_log::LedLog;
use super::request_handler::RequestHandler;
use crate::disk::{Content, Entry};
use crate::message::{Addr, Answer};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

pub(super) type Active<C> = ActiveCoordinator<C, (Addr, u64)>;
pub(super) type CoordinatorMap<C> = BTreeMap<TopicIdPartition, Coordinator<C>>;

/// The coordinators of one broker, by partition.
#[derive(Default)]
pub(super) struct Coordinators {
    pub(super) groups: CoordinatorMap<GroupCore>,
    pub(super) transactions: CoordinatorMap<TransactionCore>,
}

impl Coordinators {
    /// Begins the coordinator of a partition, if the topic has coordinators.
    pub(super) fn begin(&mut self, key: TopicIdPartition, topic: &str, epoch: LeaderEpoch, end: Offset) {
        match topic {
            GROUP_METADATA_TOPIC => drop(self.groups.insert(key, Coordinator::new(epoch, end))),
            TRANSACTION_STATE_TOPIC => drop(self.transactions.insert(key, Coordinator::new(epoch, end))),
            _ => {}
        }
    }

    /// An append of the partition's coordinator is committed, or has failed.
    pub(super) fn record_outcome(&mut self, key: TopicIdPartition, index: usize, committed: bool) {
        if let Some(coordinator) = self.groups.get_mut(&key) {
            coordinator.outcomes.push((index, committed));
        } else if let Some(coordinator) = self.transactions.get_mut(&key) {
            coordinator.outcomes.push((index, committed));
        }
    }
}

/// A kind of coordinator: for groups or for transactions.
pub(super) trait CoordinatorKind: CoordinatorCore {
    fn all(coordinators: &mut Coordinators) -> &mut CoordinatorMap<Self>;

    /// An empty core, and the tasks that it leaves to the broker.
    fn create(ctx: &NodeContext, epoch: LeaderEpoch) -> (Self, Option<Receiver<TransactionTask>>);

    fn answer(reply: Self::Reply) -> Answer;

    /// Passes the state of the cluster to a coordinator that has just loaded.
    fn introduce(_active: &mut Active<Self>, _now: CurrentTime, _cluster: &ClusterEvents) {}

    /// Mutants change transaction coordinators only.
    fn is_without(ctx: &NodeContext, mutant: Mutant) -> bool {
        Self::TOPIC == TRANSACTION_STATE_TOPIC && ctx.is_without(mutant)
    }
}

pub(super) struct Coordinator<C: CoordinatorCore> {
    epoch: LeaderEpoch,
    /// The log end when the leadership began.
    end: Offset,
    /// `None` while it loads.
    active: Option<Active<C>>,
    tasks: Option<Receiver<TransactionTask>>,
    /// Appends that were acknowledged or have failed, and whether they are committed.
    outcomes: Vec<(usize, bool)>,
}

impl<C: CoordinatorKind> Coordinator<C> {
    fn new(epoch: LeaderEpoch, end: Offset) -> Self {
        Coordinator {
            epoch,
            end,
            active: None,
            tasks: None,
            outcomes: Vec::new(),
        }
    }

    /// The core, once it has loaded.
    pub(super) fn core(&self) -> Option<&C> {
        self.active.as_ref().map(Active::core)
    }

    fn apply_outcomes(&mut self, now: CurrentTime) {
        if let Some(active) = &mut self.active {
            for (index, committed) in self.outcomes.drain(..) {
                active.acknowledged(now, index, committed);
            }
        }
    }

    /// The core, if it may answer. Without a lease another broker may already have changed the state.
    pub(super) fn serving(&mut self, host: &LedLog<'_>) -> Result<&mut Active<C>, ErrorCode> {
        let active = self.active.as_mut();
        let active = active.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        let committed = host.committed().map_err(|_| ErrorCode::NotCoordinator);
        committed.map(|_| active)
    }

    /// Does what is due.
    fn advance(&mut self, host: &mut LedLog<'_>) {
        if self.active.is_none() {
            self.load(host);
        }
        let now = host.now();
        let is_due = |active: &Active<C>| active.next_deadline().is_some_and(|due| due <= now.mono);
        if self.outcomes.is_empty() && !self.active.as_ref().is_some_and(is_due) {
            return;
        }
        self.apply_outcomes(now);
        if let Some(active) = &mut self.active {
            active.finish_turn(host);
        }
    }

    /// Loads the state once everything up to `end` is committed.
    fn load(&mut self, host: &mut LedLog<'_>) {
        let Ok(committed) = host.committed() else { return };
        let mut end = self.end;
        if C::is_without(host.ctx, Mutant::LoadFirst) {
            end = end.min(committed);
        } else if committed < end {
            return;
        }
        let (mut core, tasks) = C::create(host.ctx, self.epoch);
        for offset in host.log.start()..end {
            let entry = host.log.get(offset);
            if entry.is_some_and(|entry| !replay(&mut core, offset, entry)) {
                let own = host.own;
                let what = format!("{own:?} does not understand its record at {offset}");
                host.ctx.invariants.fail(what);
            }
        }
        let now = host.now();
        let mut active = ActiveCoordinator::new(core, now);
        C::introduce(&mut active, now, host.cluster);
        active.finish_turn(host);
        self.active = Some(active);
        self.tasks = tasks;
    }
}

/// Replays a batch. Returns false if the core cannot decode a record.
fn replay<C: CoordinatorCore>(core: &mut C, offset: Offset, entry: &Entry) -> bool {
    match (&entry.content, entry.producer) {
        (Content::Records(records), None) => records
            .iter()
            .all(|record| replay_record(core, offset, Some(&record.key), record.value.as_ref())),
        (Content::Records(records), Some(by)) => records.iter().all(|record| {
            let decoded = C::decode(&record.key, record.value.as_ref());
            let decoded = decoded.ok().flatten();
            decoded
                .inspect(|record| core.replay_in_transaction(by.id, by.epoch, record))
                .is_some()
        }),
        (Content::Marker { committed, .. }, Some(by)) => {
            core.replay_marker(by.id, by.epoch, *committed);
            true
        }
        _ => true,
    }
}

impl BrokerNode {
    pub(super) fn end_coordinator(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        self.end_one::<GroupCore>(ctx, key);
        self.end_one::<TransactionCore>(ctx, key);
    }

    fn end_one<C: CoordinatorKind>(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        self.with_coordinator::<C, _>(ctx, key, |coordinator, host| {
            coordinator.apply_outcomes(host.now());
            if let Some(active) = coordinator.active.take() {
                active.end(host);
            }
        });
        if let Some(process) = &mut self.process {
            C::all(&mut process.coordinators).remove(&key);
        }
    }

    /// Runs one turn of a coordinator, reports its appends to the replica and carries out its tasks. `None` = the
    /// partition has no coordinator here.
    pub(super) fn with_coordinator<C: CoordinatorKind, T>(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        turn: impl FnOnce(&mut Coordinator<C>, &mut LedLog<'_>) -> T,
    ) -> Option<T> {
        let (at, own) = (self.now_with_lease(ctx), self.addr());
        let process = self.process.as_mut()?;
        let coordinator = C::all(&mut process.coordinators).get_mut(&key)?;
        let mut host = LedLog {
            ctx,
            own,
            at,
            epoch: coordinator.epoch,
            cluster: &process.cluster,
            partition: process.partitions.get_mut(&key)?,
            log: self.disk.logs.get_mut(&key)?,
            has_appended: false,
            premature: Vec::new(),
        };
        let result = turn(coordinator, &mut host);
        let (has_appended, premature) = (host.has_appended, host.premature);
        coordinator
            .outcomes
            .extend(premature.into_iter().map(|index| (index, true)));
        let tasks = coordinator.tasks.iter().flat_map(Receiver::try_iter);
        let tasks: Vec<_> = tasks.collect();
        if has_appended {
            self.step(ctx, key, Event::LogAdvanced);
            self.begin_flush(ctx, key);
        }
        for task in tasks {
            self.carry_out_task(ctx, key, task);
        }
        Some(result)
    }

    /// Hands an event that needs no answer to a partition's coordinator, if this broker runs it.
    pub(super) fn notify<C: CoordinatorKind>(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        event: C::Event,
    ) {
        self.with_coordinator::<C, _>(ctx, key, |coordinator, host| {
            if let Some(active) = &mut coordinator.active {
                active.event(host.now(), event);
                active.finish_turn(host);
            }
        });
    }

    /// Gives all coordinators the outcomes of their appends and the current time.
    pub(super) fn run_coordinators(&mut self, ctx: &mut NodeContext) {
        self.run_all::<GroupCore>(ctx);
        self.run_all::<TransactionCore>(ctx);
    }

    fn run_all<C: CoordinatorKind>(&mut self, ctx: &mut NodeContext) {
        let process = self.process.iter_mut();
        let led = process.flat_map(|process| C::all(&mut process.coordinators).keys().copied());
        for key in led.collect::<Vec<_>>() {
            self.with_coordinator::<C, _>(ctx, key, Coordinator::advance);
        }
    }

    /// The partition that coordinates a group or a transactional id, if this broker leads it.
    pub(super) fn led_coordinator<C: CoordinatorKind>(&mut self, name: &str) -> Option<TopicIdPartition> {
        let process = self.process.as_mut()?;
        let key = coordinator_of(&process.image, C::TOPIC, name)?;
        C::all(&mut process.coordinators)
            .contains_key(&key)
            .then_some(key)
    }
}

impl RequestHandler<'_> {
    /// Hands the request to a partition's coordinator, which answers it now or later.
    pub(super) fn submit<C: CoordinatorKind>(
        &mut self,
        key: TopicIdPartition,
        make: impl FnOnce(RequestId) -> C::Event,
    ) -> Result<(), ErrorCode> {
        let caller = self.caller;
        let submitted = self
            .node
            .with_coordinator::<C, _>(self.ctx, key, |coordinator, host| {
                let now = host.now();
                let active = coordinator.serving(host)?;
                active.request(now, caller, make);
                active.finish_turn(host);
                Ok(())
            });
        submitted.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}

/// The partition that coordinates a group or a transactional id.
pub(crate) fn coordinator_of(image: &Image, topic: &str, name: &str) -> Option<TopicIdPartition> {
    let topic = image.topic_by_name(topic)?;
    let partitions = i32::try_from(topic.partitions.len()).ok()?;
    let partition = coordinator_partition(name, partitions);
    Some(TopicIdPartition::new(topic.id, partition))
}
