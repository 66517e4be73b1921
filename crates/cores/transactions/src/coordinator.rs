//! The coordinator: its transactional ids, the dispatch of events, and the outcomes of appends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strom_types::{ErrorCode, LeaderEpoch, Mono, WallMs, client_error};

use crate::appends::{Appends, Waiter};
use crate::config::Config;
use crate::effect::{Effect, Reply};
use crate::event::{AppendToken, Event, RequestId};
use crate::producer_ids::ProducerIds;
use crate::record::{Record, TransactionMetadata};
use crate::rules::Rules;
use crate::state::TransactionState;
use crate::timers::{Timer, Timers};
use crate::transaction::Transaction;

/// The coordinator of the transactional ids in one `__transaction_state` partition. Call [`Coordinator::new`],
/// [`Coordinator::replay`] for the whole log and [`Coordinator::loaded`], then [`Coordinator::step`] for every event
/// until [`Coordinator::unload`]. Before `loaded` the caller refuses all requests with COORDINATOR_LOAD_IN_PROGRESS.
#[derive(Debug)]
pub struct Coordinator {
    pub(crate) config: Config,
    pub(crate) rules: Rules,
    pub(crate) coordinator_epoch: LeaderEpoch,
    pub(crate) transactions: BTreeMap<Arc<str>, Transaction>,
    pub(crate) appends: Appends,
    pub(crate) timers: Timers,
    pub(crate) producer_ids: ProducerIds,
    /// Number of partitions in all transactions.
    pub(crate) partitions: usize,
    pub(crate) next_marker: u64,
    pub(crate) timed_out: u64,
    pub(crate) expiry_hold: strom_types::ExpiryHold,
}

/// The time of one step, and the list that collects its effects.
pub(crate) struct Step<'a> {
    pub(crate) now: Mono,
    pub(crate) wall: WallMs,
    pub(crate) effects: &'a mut Vec<Effect>,
}

impl Step<'_> {
    pub(crate) fn reply(&mut self, request: RequestId, reply: Reply) {
        self.effects.push(Effect::Reply { request, reply });
    }

    /// The time after this delay, at least one millisecond ahead, so that a tick cannot loop on timers that are due
    /// immediately.
    pub(crate) fn after(&self, delay_ms: i64) -> Mono {
        self.now + Duration::from_millis(u64::try_from(delay_ms.max(1)).unwrap_or(1))
    }
}

impl Coordinator {
    /// `coordinator_epoch` is the epoch in which this broker leads the partition.
    pub fn new(config: Config, coordinator_epoch: LeaderEpoch) -> Coordinator {
        Coordinator {
            config,
            rules: Rules::default(),
            coordinator_epoch,
            transactions: BTreeMap::new(),
            appends: Appends::default(),
            timers: Timers::default(),
            producer_ids: ProducerIds::default(),
            partitions: 0,
            next_marker: 0,
            timed_out: 0,
            expiry_hold: strom_types::ExpiryHold::None,
        }
    }

    /// Switches rules off, to prove that tests notice.
    #[cfg(feature = "mutants")]
    pub fn with_rules(mut self, rules: Rules) -> Coordinator {
        self.rules = rules;
        self
    }

    /// Handles one event. The effects must be carried out in their order.
    pub fn step(&mut self, now: Mono, wall: WallMs, event: Event, effects: &mut Vec<Effect>) {
        let step = &mut Step { now, wall, effects };
        match event {
            Event::InitProducerId(request, init) => self.on_init_producer_id(step, request, &init),
            Event::AddPartitionsToTxn(request, add) => self.on_add_partitions(step, request, add),
            Event::AddOffsetsToTxn(request, add) => self.on_add_offsets(step, request, add),
            Event::EndTxn(request, end) => self.on_end_txn(step, request, &end),
            Event::Appended { token } => {
                self.appends.mark_committed(token);
                self.apply_committed(step);
            }
            Event::AppendFailed { token, error } => self.on_append_failed(step, token, error),
            Event::MarkersWritten {
                transactional_id,
                token,
                partitions,
            } => self.on_markers_written(step, &transactional_id, token, &partitions),
            Event::ProducerIds(ids) => self.producer_ids.receive(ids, step.effects),
            Event::Tick => self.on_tick(step),
        }
    }

    /// When the next [`Event::Tick`] is due.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.timers.next()
    }

    fn on_tick(&mut self, step: &mut Step<'_>) {
        while let Some(timer) = self.timers.pop_due(step.now) {
            match timer {
                Timer::Transaction(id) => self.on_timeout(step, &id),
                Timer::RemoveExpired => self.remove_expired(step),
                Timer::Append(token) => {
                    if let Some(waiter) = self.appends.give_up(token) {
                        refuse(step, waiter, client_error(ErrorCode::RequestTimedOut));
                    }
                }
                Timer::Markers(id) => self.retry_markers(step, &id),
                Timer::DeferredAdditions(id) => self.refuse_deferred(step, &id),
            }
        }
    }

    /// Returns the transactional id's state. INVALID_PRODUCER_ID_MAPPING if the id has expired or never existed.
    pub(crate) fn transaction(&self, transactional_id: &str) -> Result<&Transaction, ErrorCode> {
        if transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let transaction = self.transactions.get(transactional_id);
        transaction.ok_or(ErrorCode::InvalidProducerIdMapping)
    }

    /// Checks whether a request may write another record.
    pub(crate) fn check_appends(&self) -> Result<(), ErrorCode> {
        if self.appends.size() < self.config.limits.pending_max {
            Ok(())
        } else {
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }

    /// Writes the next state of a transactional id. The state takes effect, and `waiter` gets its reply, once the
    /// record is committed.
    pub(crate) fn write(
        &mut self,
        step: &mut Step<'_>,
        transactional_id: &str,
        next: TransactionMetadata,
        waiter: Option<Waiter>,
    ) {
        let known = self.transactions.get_key_value(transactional_id);
        let id = known.map_or_else(|| Arc::from(transactional_id), |(id, _)| Arc::clone(id));
        let value = Arc::new(next);
        let transaction = self.transactions.entry(Arc::clone(&id)).or_default();
        transaction.begin_append(Some(Arc::clone(&value)));
        let record = Record::Transaction {
            transactional_id: id,
            value,
        };
        self.append(step, vec![record], waiter);
    }

    pub(crate) fn append(&mut self, step: &mut Step<'_>, records: Vec<Record>, mut waiter: Option<Waiter>) {
        let records: Arc<[Record]> = records.into();
        if let Some(waiter) = waiter.take_if(|_| !self.rules.answer_when_committed) {
            step.reply(waiter.request, waiter.reply);
        }
        let give_up_at = step.after(self.config.append_timeout_ms);
        let timed = waiter.is_some();
        let waiter = waiter.map(|waiter| (waiter, give_up_at));
        let token = self.appends.push(Arc::clone(&records), waiter);
        if timed {
            self.timers.schedule(give_up_at, Timer::Append(token));
        }
        step.effects.push(Effect::Append { token, records });
    }

    fn apply_committed(&mut self, step: &mut Step<'_>) {
        while let Some((token, append)) = self.appends.pop_committed() {
            if let Some((waiter, give_up_at)) = append.waiter {
                self.timers.cancel(give_up_at, Timer::Append(token));
                step.reply(waiter.request, waiter.reply);
            }
            for record in append.records.iter() {
                let id = record.transactional_id();
                if let Some(transaction) = self.transactions.get_mut(id) {
                    transaction.end_append();
                }
                self.replay(record);
                self.enter_state(step, id);
            }
        }
    }

    /// The state stays unchanged, and the waiting request gets an error.
    fn on_append_failed(&mut self, step: &mut Step<'_>, token: AppendToken, error: ErrorCode) {
        let Some(append) = self.appends.remove(token) else {
            return;
        };
        if let Some((waiter, give_up_at)) = append.waiter {
            self.timers.cancel(give_up_at, Timer::Append(token));
            refuse(step, waiter, client_error(error));
        }
        for record in append.records.iter() {
            let id = record.transactional_id();
            let Some(transaction) = self.transactions.get_mut(id) else {
                continue;
            };
            transaction.end_append();
            if transaction.committed.is_none() && !transaction.is_pending() {
                self.transactions.remove(id);
            } else {
                self.retry_later(step, id);
            }
        }
        // Later appends may already be committed and wait only for this one.
        self.apply_committed(step);
    }

    /// Takes the actions that follow from a state that was just committed or found in the log.
    pub(crate) fn enter_state(&mut self, step: &mut Step<'_>, id: &Arc<str>) {
        let Some(transaction) = self.transactions.get_mut(id) else {
            return;
        };
        let Some(metadata) = &transaction.committed else {
            return;
        };
        match metadata.state {
            TransactionState::Ongoing => self.start_timeout(step, id),
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                self.stop_timeout(id);
                self.start_markers(step, id);
            }
            TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
                transaction.markers = None;
                self.stop_timeout(id);
                self.resume_deferred(step, id);
            }
        }
    }
}

/// Replies to a waiting request with an error.
pub(crate) fn refuse(step: &mut Step<'_>, waiter: Waiter, error: ErrorCode) {
    let Waiter { request, reply } = waiter;
    step.reply(request, reply.with_error(error));
}
