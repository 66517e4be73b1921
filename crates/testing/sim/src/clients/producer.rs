//! A producer: either idempotent with several batches in flight and endless retries, or without idempotence and
//! retries.

use std::collections::{BTreeMap, VecDeque};

use strom_replication::Acks;
use strom_types::{ErrorCode, LeaderEpoch, Mono, ProducerBatch, ProducerEpoch, ProducerId, TopicIdPartition};

use super::{Caller, Connection, Keys, TIMEOUT};
use crate::history::Operation;
use crate::message::{Answer, Request};
use crate::node_context::NodeContext;

/// Batches after the oldest one without an acknowledgement. Brokers remember five.
const WINDOW: i32 = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mode {
    Idempotent,
    Plain(Acks),
}

struct Batch {
    sequence: i32,
    id: u64,
    /// The attempt in flight.
    sent: Option<(u64, Mono)>,
}

struct PartitionProgress {
    key: TopicIdPartition,
    next_sequence: i32,
    queue: VecDeque<Batch>,
    /// The highest leader epoch that has acknowledged a batch.
    epoch: LeaderEpoch,
    pause_until: Mono,
    acked: u64,
}

pub(crate) struct Producer {
    caller: Caller,
    mode: Mode,
    partitions: Vec<PartitionProgress>,
    producer_id: Option<i64>,
    id_asked: Option<(u64, Mono)>,
    /// All attempts without an answer. A late acknowledgement counts too.
    attempts: BTreeMap<u64, (usize, u64)>,
    /// The connection that all requests in flight use.
    connection: Connection,
    pub load: bool,
}

impl Producer {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, gateways: usize, mode: Mode, keys: &Keys) -> Self {
        let partition = |key: &TopicIdPartition| PartitionProgress {
            key: *key,
            next_sequence: 0,
            queue: VecDeque::new(),
            epoch: LeaderEpoch::NONE,
            pause_until: Mono(0),
            acked: 0,
        };
        Producer {
            caller: Caller::new(ctx, index, gateways),
            mode,
            partitions: keys.iter().map(partition).collect(),
            producer_id: None,
            id_asked: None,
            attempts: BTreeMap::new(),
            connection: Connection::default(),
            load: true,
        }
    }

    /// Whether no batch is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.partitions.iter().all(|partition| partition.queue.is_empty())
    }

    /// The fewest acknowledgements of any partition.
    pub(crate) fn acked_least(&self) -> u64 {
        self.partitions
            .iter()
            .map(|partition| partition.acked)
            .min()
            .unwrap_or(0)
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        if self.mode == Mode::Idempotent && self.producer_id.is_none() {
            if self.id_asked.is_none_or(|(_, at)| now.since(at) > TIMEOUT) {
                let call = self.caller.send_request(ctx, Request::ProducerId);
                self.id_asked = Some((call, now));
            }
            return;
        }
        self.expire_requests(ctx, now);
        let connection = self.caller.connection(ctx);
        if connection != self.connection {
            self.connection = connection;
            self.send_all_again();
        }
        for at in 0..self.partitions.len() {
            self.grow(ctx, at);
            self.send(ctx, at, now);
        }
    }

    /// Sometimes adds a new batch.
    fn grow(&mut self, ctx: &mut NodeContext, at: usize) {
        let Some(partition) = self.partitions.get_mut(at) else {
            return;
        };
        let room = match self.mode {
            Mode::Idempotent => partition
                .queue
                .front()
                .is_none_or(|first| partition.next_sequence - first.sequence < WINDOW),
            Mode::Plain(_) => partition.queue.is_empty(),
        };
        if !self.load || !room || !ctx.rng.one_in(6) {
            return;
        }
        let id = ctx.number();
        let sequence = partition.next_sequence;
        partition.next_sequence += 1;
        let key = partition.key;
        partition.queue.push_back(Batch {
            sequence,
            id,
            sent: None,
        });
        let operation = Operation::Send {
            key,
            id,
            ordered: self.mode == Mode::Idempotent,
            all: self.mode != Mode::Plain(Acks::Leader),
            transaction: None,
        };
        ctx.record(self.caller.index, operation);
    }

    /// Sends all batches that are not in flight, in order.
    fn send(&mut self, ctx: &mut NodeContext, at: usize, now: Mono) {
        let Some(partition) = self.partitions.get_mut(at) else {
            return;
        };
        if now < partition.pause_until {
            return;
        }
        let acks = match self.mode {
            Mode::Idempotent => Acks::All,
            Mode::Plain(acks) => acks,
        };
        for batch in partition.queue.iter_mut().filter(|batch| batch.sent.is_none()) {
            if self.mode == Mode::Idempotent && self.caller.connection(ctx) != self.connection {
                // The connection broke. All batches on it must be sent again first.
                return;
            }
            let request = Request::Produce {
                key: partition.key,
                acks,
                id: batch.id,
                producer: self.producer_id.map(|id| ProducerBatch {
                    id: ProducerId(id),
                    epoch: ProducerEpoch(0),
                    sequence: batch.sequence,
                }),
                transaction: None,
            };
            let call = self.caller.send_request(ctx, request);
            self.attempts.insert(call, (at, batch.id));
            batch.sent = Some((call, now));
        }
    }

    fn expire_requests(&mut self, ctx: &mut NodeContext, now: Mono) {
        let late = |batch: &Batch| batch.sent.is_some_and(|(_, at)| now.since(at) > TIMEOUT);
        if !self
            .partitions
            .iter()
            .any(|partition| partition.queue.iter().any(late))
        {
            return;
        }
        self.caller.reconnect(ctx);
        if self.mode == Mode::Idempotent {
            return self.send_all_again();
        }
        for partition in &mut self.partitions {
            for batch in partition.queue.drain(..) {
                let operation = Operation::Unknown {
                    key: partition.key,
                    id: batch.id,
                };
                ctx.record(self.caller.index, operation);
            }
        }
    }

    /// Marks all batches for another attempt after a connection broke.
    fn send_all_again(&mut self) {
        if self.mode == Mode::Idempotent {
            let batches = self
                .partitions
                .iter_mut()
                .flat_map(|partition| &mut partition.queue);
            batches.for_each(|batch| batch.sent = None);
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: &Answer) {
        if let Some((_, _)) = self.id_asked.take_if(|(asked, _)| *asked == call) {
            if let Answer::ProducerId(id) = answer {
                ctx.invariants.on_producer_id(self.caller.index, *id);
                ctx.record(self.caller.index, Operation::ProducerId(*id));
                self.producer_id = Some(*id);
            }
            return;
        }
        let Some((at, id)) = self.attempts.remove(&call) else {
            return;
        };
        match answer {
            Answer::Produced { offset, epoch } => self.acked(ctx, at, id, (*offset, *epoch)),
            Answer::Error { code, epoch } => self.refused(ctx, at, (id, call), (*code, *epoch)),
            _ => {}
        }
    }

    fn acked(&mut self, ctx: &mut NodeContext, at: usize, id: u64, (offset, epoch): (i64, LeaderEpoch)) {
        let Some(partition) = self.partitions.get_mut(at) else {
            return;
        };
        if partition.queue.iter().any(|batch| batch.id == id) {
            partition.queue.retain(|batch| batch.id != id);
            partition.epoch = partition.epoch.max(epoch);
            partition.acked += 1;
            let key = partition.key;
            ctx.record(self.caller.index, Operation::Acked { key, id, offset });
        }
    }

    fn refused(
        &mut self,
        ctx: &mut NodeContext,
        at: usize,
        (id, call): (u64, u64),
        (code, epoch): (ErrorCode, LeaderEpoch),
    ) {
        let now = ctx.mono(self.caller.addr());
        let index = self.caller.index;
        let Some(partition) = self.partitions.get_mut(at) else {
            return;
        };
        let key = partition.key;
        let Some(place) = partition.queue.iter().position(|batch| batch.id == id) else {
            return;
        };
        let current = partition
            .queue
            .get(place)
            .is_some_and(|batch| batch.sent.is_some_and(|(last, _)| last == call));
        if !current {
            return;
        }
        if let Mode::Plain(_) = self.mode {
            partition.queue.remove(place);
            let operation = match code {
                // Clients treat all other errors as "not written".
                ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => {
                    Operation::Unknown { key, id }
                }
                _ => Operation::Refused { key, id },
            };
            return ctx.record(index, operation);
        }
        // The leader that acknowledged all earlier batches must accept the first one in flight. A leader of an older
        // epoch may refuse it.
        if code == ErrorCode::OutOfOrderSequenceNumber && place == 0 && epoch >= partition.epoch {
            let why = format!("{code} in epoch {epoch}, acknowledged in {}", partition.epoch);
            ctx.invariants.fail(format!("BrokenProducer: {key}, {id}: {why}"));
            ctx.record(index, Operation::Broken { key, id, why });
        }
        for batch in partition.queue.iter_mut().skip(place) {
            batch.sent = None;
        }
        partition.pause_until = now + std::time::Duration::from_millis(ctx.rng.range(10, 60));
    }
}
