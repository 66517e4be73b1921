//! Runs coordinators. When this broker becomes the leader of a partition of an internal topic, it replays the
//! partition's log into a pure core. The core then answers requests and writes its records to that log until the
//! leadership ends.
//!
//! This code is the same for groups and transactions, which differ in their [`Core`]. There is one task for each led
//! partition, and [`Coordinators`] passes requests to it. The synchronous part of the task is [`ActiveCoordinator`],
//! which the simulator runs, too.

mod active;
mod command;
mod load;
mod registry;
mod serve;
mod writer;

use std::sync::Arc;

use bytes::Bytes;
use strom_kafka_codec::{DecodeError, EncodeError};
use strom_metadata::{BrokerImage, Image};
use strom_types::{
    AppendToken, ErrorCode, ExpiryHold, Mono, ProducerEpoch, ProducerId, RequestId, WallMs,
    coordinator_partition,
};

use crate::expiry_clock::CoordinatorRetention;

pub(crate) use active::earlier;
pub use active::{ActiveCoordinator, Host, replay_record};
pub(crate) use registry::{CoordinatorContext, Coordinators};

use crate::partition::TxnMarker;

/// The current time, as passed to a core.
#[derive(Clone, Copy, Debug)]
pub struct CurrentTime {
    pub mono: Mono,
    pub wall: WallMs,
}

/// A record in the log. A tombstone has no value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// The kind of a batch in the log.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum BatchKind {
    #[default]
    Plain,
    /// The records take effect when the producer's transaction is committed.
    Transactional(ProducerId, ProducerEpoch),
    /// A marker that ends a transaction, without records.
    Marker(TxnMarker),
}

#[derive(Debug)]
pub enum Input<E> {
    Event(E),
    /// The records of this append are committed.
    Appended(AppendToken),
    /// The records of this append are not in the log. An append with an unknown outcome is not reported.
    AppendFailed(AppendToken, ErrorCode),
    /// [`Core::next_deadline`] has been reached.
    Tick,
}

#[derive(Debug)]
pub enum Effect<C: Core> {
    /// The reply to a request. Each request gets exactly one, possibly much later.
    Reply { request: RequestId, reply: C::Reply },
    /// Appends are written in the order of their tokens.
    Append {
        token: AppendToken,
        records: Arc<[C::Record]>,
    },
    /// The same for another kind of batch. Markers have no records.
    AppendAs {
        token: AppendToken,
        kind: BatchKind,
        records: Arc<[C::Record]>,
    },
}

/// A pure state machine and the format of its records. The methods are called in this order: [`Core::replay`] or its
/// variants for every record of the log, [`Core::loaded`], [`Core::step`] for every input, [`Core::unload`].
pub trait Core: Sized + Send + 'static {
    /// The internal topic that holds the records.
    const TOPIC: &'static str;
    /// The coordinator's name in log messages.
    const NAME: &'static str;

    type Event: Send + 'static;
    type Reply: Send + 'static;
    type Record: Send + Sync;

    /// Fails if a string is too long for its field.
    fn encode(record: &Self::Record) -> Result<KeyValue, EncodeError>;

    /// `None` for record types that this core does not handle.
    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self::Record>, DecodeError>;

    fn replay(&mut self, record: &Self::Record);

    /// Replays a record of a transaction that may be committed or aborted later.
    fn replay_in_transaction(&mut self, _: ProducerId, _: ProducerEpoch, _: &Self::Record) {}

    /// Replays the end of a producer's transaction.
    fn replay_marker(&mut self, _: ProducerId, _: ProducerEpoch, _committed: bool) {}

    fn loaded(&mut self, now: CurrentTime, effects: &mut Vec<Effect<Self>>);

    fn step(&mut self, now: CurrentTime, input: Input<Self::Event>, effects: &mut Vec<Effect<Self>>);

    /// Applies to the following ticks.
    fn hold_expiry(&mut self, hold: ExpiryHold);

    /// Replaces the value of the core's configuration.
    fn set_retention(&mut self, retention: CoordinatorRetention);

    fn next_deadline(&self) -> Option<Mono>;

    /// Call this when the leadership has ended. It fails all waiting requests, and nothing more is written.
    fn unload(&mut self, effects: &mut Vec<Effect<Self>>);
}

/// The broker that coordinates a group or a transactional id. `topic` is the coordinators' internal topic.
pub(crate) fn coordinator_broker<'a>(image: &'a Image, topic: &str, name: &str) -> Option<&'a BrokerImage> {
    let topic = image.topic_by_name(topic)?;
    let partitions = i32::try_from(topic.partitions.len()).ok()?;
    let partition = coordinator_partition(name, partitions);
    let leader = topic.partitions.get(&partition)?.leader?;
    image.broker(leader).map(Arc::as_ref)
}
