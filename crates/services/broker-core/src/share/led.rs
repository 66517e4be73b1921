//! A share partition that this broker leads: the state machine, and the requests that wait for it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use strom_locks::{Mutex, MutexGuard};
use strom_share_partitions::{
    AcknowledgeRequest, AcquireRequest, AcquiredRecords, Config, DeadLetters, Effect, FetchPlan,
    FetchedBatch, LogOffsets, PartitionState, Progress, SessionEnd, SessionId, SharePartition,
};
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset, RequestId, TopicIdPartition};
use tracing::{error, info, warn};

use super::batch_reader::ShareBatchReader;
use super::context::ShareContext;
use super::coordinators::Leadership;
use super::deadlines::{Deadlines, ScheduledDeadline};
use super::pending_reply::PendingAcknowledgement;
use crate::partition::{FetchWaiters, Partition, Wake};

pub(super) type PartitionDeadlines = Deadlines<Weak<LedSharePartition>>;

/// What a share partition needs from its group.
pub(super) trait PartitionOwner: Send + Sync {
    fn group_id(&self) -> &str;
    /// Writes the partition's state to the coordinator. Called under the partition's lock.
    fn write_state(self: Arc<Self>, partition: Arc<LedSharePartition>);
    /// Called under the partition's lock.
    fn copy_dead_letters(self: Arc<Self>, from: &Arc<LedSharePartition>, all: Vec<DeadLetters>);
    /// Drops what the group no longer needs.
    fn release_if_unused(self: Arc<Self>);
}

pub(super) struct LedSharePartition {
    replica: Arc<Partition>,
    epoch: LeaderEpoch,
    group: Weak<dyn PartitionOwner>,
    context: Arc<ShareContext>,
    deadlines: Arc<PartitionDeadlines>,
    reader: ShareBatchReader,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    /// Fetches that wait for records.
    fetches: FetchWaiters,
    /// Acknowledgements whose outcome is not known yet.
    acknowledgements: HashMap<RequestId, PendingAcknowledgement>,
    next_request: u64,
    scheduled: Option<ScheduledDeadline>,
}

enum Phase {
    /// The coordinator has not returned the stored state yet.
    Loading,
    Serving(Box<SharePartition>),
    /// The state is no longer current.
    Closed,
}

impl LedSharePartition {
    pub(super) fn new(
        replica: Arc<Partition>,
        epoch: LeaderEpoch,
        group: Weak<dyn PartitionOwner>,
        context: Arc<ShareContext>,
        deadlines: Arc<PartitionDeadlines>,
    ) -> Arc<Self> {
        let state = State {
            phase: Phase::Loading,
            fetches: FetchWaiters::default(),
            acknowledgements: HashMap::new(),
            next_request: 0,
            scheduled: None,
        };
        Arc::new(LedSharePartition {
            replica,
            epoch,
            group,
            reader: ShareBatchReader::new(context.kept_batches.clone()),
            context,
            deadlines,
            state: Mutex::new(state),
        })
    }

    pub(super) fn key(&self) -> TopicIdPartition {
        self.replica.key()
    }

    pub(super) fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    pub(super) fn reader(&self) -> &ShareBatchReader {
        &self.reader
    }

    pub(super) fn leadership(&self) -> Leadership {
        Leadership {
            key: self.key(),
            epoch: self.epoch,
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Closed)
    }

    /// Begins to serve with the state that the coordinator has returned.
    pub(super) fn load(self: &Arc<Self>, config: Config, stored: &PartitionState, log: LogOffsets) {
        let mut state = self.state.lock();
        if !matches!(state.phase, Phase::Loading) {
            return;
        }
        let mut effects = Vec::new();
        match SharePartition::load(self.context.now(), config, stored, log, &mut effects) {
            Ok(loaded) => {
                self.report_truncation(stored.dead_letters_from(log.end));
                let due = loaded.next_deadline();
                state.phase = Phase::Serving(Box::new(loaded));
                self.carry_out(&mut state, effects);
                self.schedule(&mut state, due);
                state.fetches.wake_all();
            }
            Err(error) => {
                let key = self.key();
                error!(topic = %self.replica.topic(), partition = key.partition, %error, "a share group's state is invalid");
                self.end(&mut state);
            }
        }
    }

    /// Begins a fetch of records before `readable_end`. `None` = there is nothing to deliver, and `wake` is registered.
    pub(super) fn begin_fetch(
        self: &Arc<Self>,
        readable_end: Offset,
        records_max: u32,
        wake: &Arc<dyn Wake>,
    ) -> Result<Option<FetchPlan>, ErrorCode> {
        // While it is unknown, it counts as unchanged.
        let log_start = self.replica.unified_log().log_start_offset().unwrap_or(0);
        let mut state = self.state.lock();
        let plan = self.change(&mut state, |partition, now, effects| {
            partition.log_start_moved(now, log_start, effects);
            partition.begin_fetch(readable_end, records_max)
        });
        if matches!(state.phase, Phase::Closed) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let plan = plan.flatten();
        if plan.is_none() {
            state.fetches.push(0, wake.clone());
        }
        Ok(plan)
    }

    /// Ends a fetch that has found no records. With `wake`, the fetch waits for records.
    pub(super) fn cancel_fetch(self: &Arc<Self>, wake: Option<&Arc<dyn Wake>>) {
        let mut state = self.state.lock();
        let has_changed = self.change(&mut state, |partition, now, effects| {
            partition.cancel_fetch(now, effects)
        });
        match wake {
            Some(wake) if has_changed.unwrap_or(true) => wake.wake(),
            // Register it after other fetches were woken. Otherwise two fetches that wait for more bytes could wake
            // each other again and again.
            Some(wake) => state.fetches.push(0, wake.clone()),
            None => {}
        }
    }

    /// Ends a fetch: locks records for the consumer, unless `is_open` returns that its session has ended.
    pub(super) fn acquire(
        self: &Arc<Self>,
        request: &AcquireRequest,
        batches: &[FetchedBatch],
        is_open: impl FnOnce() -> bool,
    ) -> Vec<AcquiredRecords> {
        let mut state = self.state.lock();
        let acquired = match is_open() {
            true => self.change(&mut state, |partition, now, effects| {
                partition.acquire(now, request, batches, effects)
            }),
            false => self.change(&mut state, |partition, now, effects| {
                partition.cancel_fetch(now, effects);
                Vec::new()
            }),
        };
        acquired.unwrap_or_default()
    }

    pub(super) fn acknowledge(
        self: &Arc<Self>,
        request: &AcknowledgeRequest,
        pending: PendingAcknowledgement,
    ) {
        // Without a lease, another broker may lead the partition already.
        if self.replica.admit_read(Some(self.epoch), None).is_err() {
            pending.complete_as_follower();
            return;
        }
        let mut state = self.state.lock();
        let id = RequestId(state.next_request);
        state.next_request += 1;
        state.acknowledgements.insert(id, pending);
        let done = self.change(&mut state, |partition, now, effects| {
            partition.acknowledge(now, id, request, effects);
        });
        // Without a state, no record is locked.
        if done.is_none()
            && let Some(pending) = state.acknowledgements.remove(&id)
        {
            pending.complete(ErrorCode::InvalidRecordState);
        }
    }

    /// Makes sure that the state is still the coordinator's. A state that is being loaded needs no check.
    pub(super) fn begin_session(self: &Arc<Self>) {
        let mut state = self.state.lock();
        self.change(&mut state, SharePartition::begin_session);
    }

    /// Releases the records of a session.
    pub(super) fn end_session(self: &Arc<Self>, session: SessionId, end: SessionEnd) {
        let mut state = self.state.lock();
        self.change(&mut state, |partition, now, effects| {
            partition.end_session(now, session, end, effects);
        });
    }

    /// The state to write now. It contains everything that has happened since the write was requested.
    pub(super) fn begin_write(&self) -> Option<PartitionState> {
        match &mut self.state.lock().phase {
            Phase::Serving(partition) => partition.begin_write(),
            _ => None,
        }
    }

    /// The outcome of a write.
    pub(super) fn written(self: &Arc<Self>, outcome: ErrorCode) {
        let mut state = self.state.lock();
        self.change(&mut state, |partition, now, effects| {
            partition.written(now, outcome, effects);
        });
    }

    /// Records are in the dead-letter topic, or cannot be copied.
    pub(super) fn dead_letters_done(self: &Arc<Self>, first: Offset, last: Offset) {
        let mut state = self.state.lock();
        self.change(&mut state, |partition, now, effects| {
            partition.dead_letters_done(now, first, last, effects);
        });
    }

    pub(super) fn reconfigure(self: &Arc<Self>, config: &Config) {
        self.reader.drop_kept_batch();
        let mut state = self.state.lock();
        self.change(&mut state, |partition, now, effects| {
            partition.reconfigure(now, config.clone(), effects);
        });
    }

    /// Call this at the scheduled deadline.
    pub(super) fn tick(self: &Arc<Self>) {
        self.expire();
        if let Some(group) = self.group.upgrade() {
            group.release_if_unused();
        }
    }

    fn expire(self: &Arc<Self>) {
        let mut state = self.state.lock();
        self.unschedule(&mut state);
        self.change(&mut state, |partition, now, effects| {
            if partition.next_deadline().is_some_and(|due| due <= now) {
                partition.tick(now, effects);
            }
        });
    }

    /// Closes the partition if this broker does not lead it in the same epoch any more. Returns whether it is closed.
    pub(super) fn close_if_outdated(self: &Arc<Self>) -> bool {
        let partitions = &self.context.partitions;
        let hosted = partitions.get(self.key());
        let is_current = hosted.is_some_and(|replica| Arc::ptr_eq(&replica, &self.replica))
            && self.replica.leader() == (Some(partitions.config().broker_id), self.epoch);
        if is_current {
            return self.is_closed();
        }
        self.close();
        true
    }

    pub(super) fn close(self: &Arc<Self>) {
        let mut state = self.state.lock();
        self.change(&mut state, |partition, _, effects| partition.close(effects));
        self.end(&mut state);
    }

    /// Closes the partition if all changes have been written. Returns whether it is closed.
    pub(super) fn close_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        let is_idle = match &state.phase {
            Phase::Serving(partition) => partition.is_idle(),
            _ => true,
        };
        if is_idle {
            self.end(&mut state);
        }
        is_idle
    }

    fn end(&self, state: &mut State) {
        state.phase = Phase::Closed;
        self.unschedule(state);
        for (_, pending) in state.acknowledgements.drain() {
            pending.complete_as_follower();
        }
        state.fetches.wake_all();
    }

    /// Changes the state machine, and carries out the effects. `None` = it is not loaded.
    fn change<R>(
        self: &Arc<Self>,
        state: &mut MutexGuard<'_, State>,
        change: impl FnOnce(&mut SharePartition, Mono, &mut Vec<Effect>) -> R,
    ) -> Option<R> {
        let Phase::Serving(partition) = &mut state.phase else {
            return None;
        };
        let mut effects = Vec::new();
        let before = partition.progress();
        let result = change(partition, self.context.now(), &mut effects);
        self.report(&before, &partition.progress());
        let due = partition.next_deadline();
        self.carry_out(state, effects);
        self.schedule(state, due);
        Some(result)
    }

    fn report_truncation(&self, records: usize) {
        if records > 0
            && let Some(group) = self.group.upgrade()
        {
            let (topic, partition) = (self.replica.topic(), self.key().partition);
            warn!(group = group.group_id(), %topic, partition, records, "the log has lost records that waited for their dead letters");
            self.context.metrics.dead_letters_lost(records);
        }
    }

    fn report(&self, before: &Progress, after: &Progress) {
        let metrics = &self.context.metrics;
        metrics.delivery_limit_reached(after.delivery_limit_reached - before.delivery_limit_reached);
        if after.reordered <= before.reordered {
            return;
        }
        metrics.reordered(after.reordered - before.reordered);
        // The log gets a line each time the number doubles.
        if after.reordered.checked_ilog2() > before.reordered.checked_ilog2()
            && let Some(group) = self.group.upgrade()
        {
            let (topic, partition, deliveries) =
                (self.replica.topic(), self.key().partition, after.reordered);
            info!(group = group.group_id(), %topic, partition, deliveries, "records are out of order, because a consumer has finished later ones with their key");
        }
    }

    fn carry_out(self: &Arc<Self>, state: &mut State, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Reply(id, outcome) => {
                    let Some(pending) = state.acknowledgements.remove(&id) else {
                        continue;
                    };
                    match outcome {
                        ErrorCode::NotLeaderOrFollower => pending.complete_as_follower(),
                        outcome => pending.complete(outcome),
                    }
                }
                Effect::WriteNeeded => match self.group.upgrade() {
                    Some(group) => group.write_state(self.clone()),
                    // The group is dropped only when nothing is left to write.
                    None => self.end(state),
                },
                Effect::Wake => state.fetches.wake_all(),
                Effect::CopyDeadLetters(letters) => {
                    if let Some(group) = self.group.upgrade() {
                        group.copy_dead_letters(self, letters);
                    }
                }
                Effect::Fenced => self.end(state),
            }
        }
    }

    /// Usually changes nothing: while consumers acknowledge their records, the deadline only moves further away, and it
    /// is checked when the scheduled one is due.
    fn schedule(self: &Arc<Self>, state: &mut State, due: Option<Mono>) {
        let Some(due) = due.filter(|_| matches!(state.phase, Phase::Serving(_))) else {
            return;
        };
        if state.scheduled.is_none_or(|scheduled| due < scheduled.at) {
            let partition = Arc::downgrade(self);
            let scheduled = self.deadlines.schedule(partition, state.scheduled, due);
            state.scheduled = Some(scheduled);
        }
    }

    fn unschedule(&self, state: &mut State) {
        if let Some(scheduled) = state.scheduled.take() {
            self.deadlines.cancel(scheduled);
        }
    }
}
