//! A loaded coordinator: passes requests and the outcomes of appends to the core, and sends its replies and writes
//! its records. It has no tasks or channels, so that the simulator can run it, too.

use std::collections::HashMap;

use bytes::Bytes;
use strom_replication::AcksState;
use strom_types::{AppendToken, ErrorCode, ExpiryHold, Mono, Offset, RequestId};
use tracing::{error, warn};

use super::writer::Writer;
use super::{BatchKind, Core, CurrentTime, Effect, Input, KeyValue};
use crate::expiry_clock::CoordinatorRetention;

/// The environment of a coordinator: the clock, its partition's log, and the callers that wait for replies.
pub trait Host<C: Core> {
    /// Receives the reply to a request.
    type Caller;

    fn now(&self) -> CurrentTime;

    /// The time by which data expires. A single wrong reading of the wall clock must not affect it.
    fn expiry_time(&self) -> (CurrentTime, ExpiryHold) {
        (self.now(), ExpiryHold::None)
    }

    /// The cluster's values. `None` = those of the core's configuration apply.
    fn retention(&self) -> Option<CoordinatorRetention> {
        None
    }

    fn reply(&mut self, caller: Self::Caller, reply: C::Reply);

    /// Maximum size of a batch in the log.
    fn batch_bytes_max(&self) -> usize;

    /// Appends a batch with acks=all, if this leadership still lasts, and returns its last offset. An error means
    /// that the batch is not in the log. Call [`ActiveCoordinator::acknowledged`] with `index` when the append is
    /// acknowledged or fails.
    fn append(&mut self, kind: BatchKind, records: &[KeyValue], index: usize) -> Result<Offset, ErrorCode>;

    /// The state of an append that ends at `last_offset`.
    fn append_state(&self, last_offset: Offset) -> AcksState;
}

/// `W` is the [`Host::Caller`] that waits for a reply.
pub struct ActiveCoordinator<C: Core, W> {
    core: C,
    writer: Writer,
    /// Bounded, since the core answers each request exactly once, and no later than its timeout.
    waiting: HashMap<RequestId, W>,
    next_request: u64,
    effects: Vec<Effect<C>>,
}

impl<C: Core, W> ActiveCoordinator<C, W> {
    /// `core` must have replayed the log.
    pub fn new(mut core: C, now: CurrentTime) -> Self {
        let mut effects = Vec::new();
        core.loaded(now, &mut effects);
        ActiveCoordinator {
            core,
            writer: Writer::default(),
            waiting: HashMap::new(),
            next_request: 0,
            effects,
        }
    }

    /// Answer requests from it only while this leader may serve reads. A broker that is cut off misses later commits
    /// on the new leader.
    pub fn core(&self) -> &C {
        &self.core
    }

    /// Handles a request. The reply may come much later.
    pub fn request(&mut self, now: CurrentTime, caller: W, make_event: impl FnOnce(RequestId) -> C::Event) {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        self.waiting.insert(request, caller);
        self.event(now, make_event(request));
    }

    /// Handles an event that gets no reply.
    pub fn event(&mut self, now: CurrentTime, event: C::Event) {
        self.core.step(now, Input::Event(event), &mut self.effects);
    }

    /// Call this when the append `index` is committed or has failed. After a failure its records may still be in the
    /// log.
    pub fn acknowledged(&mut self, now: CurrentTime, index: usize, committed: bool) {
        for token in self.writer.acknowledged(index, committed) {
            self.core.step(now, Input::Appended(token), &mut self.effects);
        }
    }

    /// When to call [`finish_turn`](Self::finish_turn) even if there was no input.
    pub fn next_deadline(&self) -> Option<Mono> {
        earlier(self.core.next_deadline(), self.writer.retry_at())
    }

    /// Call this after all available input has been handled. It advances the clock, sends replies and writes records.
    pub fn finish_turn<H: Host<C, Caller = W>>(&mut self, host: &mut H) {
        let (now, hold) = host.expiry_time();
        if self.core.next_deadline().is_some_and(|due| due <= now.mono) {
            self.core.hold_expiry(hold);
            if let Some(retention) = host.retention() {
                self.core.set_retention(retention);
            }
            self.core.step(now, Input::Tick, &mut self.effects);
        }
        loop {
            for effect in std::mem::take(&mut self.effects) {
                match effect {
                    Effect::Append { token, records } => self.write(host, token, BatchKind::Plain, &records),
                    Effect::AppendAs { token, kind, records } => self.write(host, token, kind, &records),
                    Effect::Reply { request, reply } => self.reply(host, request, reply),
                }
            }
            let outcomes = self.writer.flush(host);
            if outcomes.is_empty() {
                return;
            }
            for (token, outcome) in outcomes {
                let input = match outcome {
                    Ok(()) => Input::Appended(token),
                    Err(error) => Input::AppendFailed(token, error),
                };
                self.core.step(host.now(), input, &mut self.effects);
            }
        }
    }

    /// Ends the coordinator with its leadership. Waiting callers get an error, and nothing more is written.
    pub fn end<H: Host<C, Caller = W>>(mut self, host: &mut H) {
        self.core.unload(&mut self.effects);
        for effect in std::mem::take(&mut self.effects) {
            if let Effect::Reply { request, reply } = effect {
                self.reply(host, request, reply);
            }
        }
    }

    fn write<H: Host<C>>(&mut self, host: &H, token: AppendToken, kind: BatchKind, records: &[C::Record]) {
        let encoded: Result<Vec<KeyValue>, _> = records.iter().map(C::encode).collect();
        match encoded {
            Ok(records) => self.writer.push(token, kind, records, host.batch_bytes_max()),
            Err(error) => {
                error!(%error, "a record of the {} cannot be encoded", C::NAME);
                self.writer.refuse(token, ErrorCode::UnknownServerError);
            }
        }
    }

    fn reply<H: Host<C, Caller = W>>(&mut self, host: &mut H, request: RequestId, reply: C::Reply) {
        if let Some(caller) = self.waiting.remove(&request) {
            host.reply(caller, reply);
        }
    }
}

/// Replays one record of the log. Returns whether the core uses it. An unreadable record is skipped, so that it does
/// not make the whole partition unavailable.
pub fn replay_record<C: Core>(
    core: &mut C,
    offset: Offset,
    key: Option<&Bytes>,
    value: Option<&Bytes>,
) -> bool {
    let record = decode::<C>(offset, key, value);
    record.inspect(|record| core.replay(record)).is_some()
}

pub(super) fn decode<C: Core>(
    offset: Offset,
    key: Option<&Bytes>,
    value: Option<&Bytes>,
) -> Option<C::Record> {
    let decoded = C::decode(key?, value);
    decoded.unwrap_or_else(|error| {
        warn!(topic = C::TOPIC, offset, %error, "skipping a record that cannot be decoded");
        None
    })
}

pub(crate) fn earlier(a: Option<Mono>, b: Option<Mono>) -> Option<Mono> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
