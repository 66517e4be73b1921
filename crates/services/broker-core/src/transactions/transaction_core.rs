//! Implements a coordinator's [`Core`] with the state machine of `strom-transactions`, and adds metrics and logging.

use std::time::Duration;

use bytes::Bytes;
use strom_kafka_codec::{DecodeError, EncodeError};
use strom_transactions::{
    Config, Coordinator as Transactions, Effect as TransactionEffect, Event, Record, Reply,
    TransactionCounts, TxnMarker,
};
use strom_types::{ExpiryHold, LeaderEpoch, Mono, TRANSACTION_STATE_TOPIC};
use tracing::info;

use super::metrics::TransactionMetrics;
use super::records;
use crate::coordinator::{Core, CurrentTime, Effect, Input, KeyValue, earlier};
use crate::expiry_clock::CoordinatorRetention;

/// Delay before a change appears in the metrics, since counting visits all transactional ids.
const COUNT_AFTER: Duration = Duration::from_secs(1);

/// Work outside the coordinator. The outcome is sent back to it as an event.
#[derive(Debug)]
pub enum Task {
    /// Answer with [`Event::MarkersWritten`].
    WriteMarker(TxnMarker),
    /// Answer with [`Event::ProducerIds`].
    AllocateProducerIds { count: usize },
}

/// Receives the tasks of one coordinator.
pub(super) type Tasks = Box<dyn Fn(Task) + Send>;

pub struct TransactionCore {
    transactions: Transactions,
    effects: Vec<TransactionEffect>,
    tasks: Tasks,
    metrics: TransactionMetrics,
    /// The counts of this coordinator that the metrics contain.
    counted: TransactionCounts,
    /// When to count again. Set if there was an event since the last count.
    count_at: Option<Mono>,
}

impl TransactionCore {
    pub fn new(config: Config, epoch: LeaderEpoch, metrics: TransactionMetrics, tasks: Tasks) -> Self {
        TransactionCore {
            transactions: Transactions::new(config, epoch),
            effects: Vec::new(),
            tasks,
            metrics,
            counted: TransactionCounts::default(),
            count_at: None,
        }
    }

    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    fn count(&mut self, now: TransactionCounts) {
        self.metrics.recount(&self.counted, &now);
        self.counted = now;
    }

    fn take_event(&mut self, now: CurrentTime, event: Event) {
        self.transactions
            .step(now.mono, now.wall, event, &mut self.effects);
        self.count_at.get_or_insert(now.mono + COUNT_AFTER);
    }

    fn tick(&mut self, now: CurrentTime) {
        if self
            .transactions
            .next_deadline()
            .is_some_and(|due| due <= now.mono)
        {
            self.take_event(now, Event::Tick);
        }
        if self.count_at.is_some_and(|due| due <= now.mono) {
            self.count_at = None;
            self.count(self.transactions.counts());
        }
    }

    fn pass_on(&mut self, effects: &mut Vec<Effect<Self>>) {
        for effect in self.effects.drain(..) {
            match effect {
                TransactionEffect::Append { token, records } => {
                    effects.push(Effect::Append { token, records });
                }
                TransactionEffect::Reply { request, reply } => effects.push(Effect::Reply { request, reply }),
                TransactionEffect::WriteMarker(marker) => (self.tasks)(Task::WriteMarker(marker)),
                TransactionEffect::AllocateProducerIds { count } => {
                    (self.tasks)(Task::AllocateProducerIds { count });
                }
                TransactionEffect::Aborting {
                    transactional_id,
                    producer,
                    reason,
                } => info!(%transactional_id, %producer, ?reason, "a transaction is aborted"),
            }
        }
    }
}

impl Core for TransactionCore {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const NAME: &'static str = "transaction coordinator";

    type Event = Event;
    type Reply = Reply;
    type Record = Record;

    fn encode(record: &Record) -> Result<KeyValue, EncodeError> {
        records::encode(record)
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Record>, DecodeError> {
        records::decode(key, value)
    }

    fn replay(&mut self, record: &Record) {
        self.transactions.replay(record);
    }

    fn loaded(&mut self, now: CurrentTime, effects: &mut Vec<Effect<Self>>) {
        self.transactions.loaded(now.mono, now.wall, &mut self.effects);
        self.count(self.transactions.counts());
        self.pass_on(effects);
    }

    fn step(&mut self, now: CurrentTime, input: Input<Event>, effects: &mut Vec<Effect<Self>>) {
        match input {
            Input::Event(event) => self.take_event(now, event),
            Input::Appended(token) => self.take_event(now, Event::Appended { token }),
            Input::AppendFailed(token, error) => self.take_event(now, Event::AppendFailed { token, error }),
            Input::Tick => self.tick(now),
        }
        self.pass_on(effects);
    }

    fn hold_expiry(&mut self, hold: ExpiryHold) {
        self.transactions.hold_expiry(hold);
    }

    fn set_retention(&mut self, retention: CoordinatorRetention) {
        self.transactions
            .set_id_expiration(retention.transactional_ids_ms);
    }

    fn next_deadline(&self) -> Option<Mono> {
        earlier(self.transactions.next_deadline(), self.count_at)
    }

    fn unload(&mut self, effects: &mut Vec<Effect<Self>>) {
        self.transactions.unload(&mut self.effects);
        self.pass_on(effects);
        self.count(TransactionCounts::default());
    }
}
