//! A transactional producer with KIP-890. It has one transaction at a time.

mod answers;

use strom_groups::{OffsetCommit, Producer as GroupProducer};
use strom_replication::Acks;
use strom_transactions::{EndTxn, InitProducerId, Producer, TransactionVersion};
use strom_types::{Mono, Offset, ProducerBatch, TopicIdPartition};

use super::{Caller, Connection};
use crate::history::Operation;
use crate::message::{GroupRequest, Request, TransactionRequest, TransactionalId};
use crate::node_context::NodeContext;
use crate::scenario::Scenario;
use crate::times::millis;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Not initialized, or fenced by another producer.
    Out,
    Initializing,
    Ready,
    Writing,
    /// Ends the transaction. True for a commit.
    Ending(bool),
}

struct Batch {
    key: TopicIdPartition,
    id: u64,
    sequence: i32,
    sent: Option<(u64, Mono)>,
    is_acked: bool,
}

/// A record to write: its partition, and the source records that it was produced from.
pub(super) type Record = (TopicIdPartition, Vec<(TopicIdPartition, Offset)>);

pub(super) struct Transactions {
    id: TransactionalId,
    /// Its producer id and epoch. They are kept after it was fenced.
    producer: Option<Producer>,
    phase: Phase,
    /// Number of the current transaction in the history.
    number: u64,
    batches: Vec<Batch>,
    offsets: Option<OffsetCommit>,
    /// Whether the transaction ends with a commit. Otherwise it aborts after the first acknowledged batch.
    will_commit: bool,
    /// Number of EndTxn requests for this transaction.
    ends_sent: usize,
    /// The request in flight that is not a batch.
    asked: Option<(u64, Mono)>,
    /// The EndTxn request of an earlier transaction, which is sent again during this one.
    late: Option<EndTxn>,
    connection: Connection,
    pause_until: Mono,
    /// Number of transactions that were certainly committed.
    pub(super) committed: u64,
}

impl Transactions {
    pub(super) fn new(id: TransactionalId) -> Self {
        Transactions {
            id,
            producer: None,
            phase: Phase::Out,
            number: 0,
            batches: Vec::new(),
            offsets: None,
            will_commit: true,
            ends_sent: 0,
            asked: None,
            late: None,
            connection: Connection::default(),
            pause_until: Mono(0),
            committed: 0,
        }
    }

    pub(super) fn is_out(&self) -> bool {
        self.phase == Phase::Out
    }

    pub(super) fn is_ready(&self) -> bool {
        self.phase == Phase::Ready
    }

    pub(super) fn describe(&self) -> String {
        let open = self.batches.iter().filter(|batch| !batch.is_acked).count();
        format!(
            "{} {:?} {:?} {open} batches and {:?} open, asked {:?}",
            self.id, self.producer, self.phase, self.offsets, self.asked
        )
    }

    /// Begins with InitProducerId. Sometimes the request contains the old producer id and epoch, as after an error
    /// (KIP-360).
    pub(super) fn initialize(&mut self, ctx: &mut NodeContext) {
        self.phase = Phase::Initializing;
        if ctx.rng.one_in(2) {
            self.producer = None;
        }
    }

    /// The process ends.
    pub(super) fn crash(&mut self, ctx: &mut NodeContext, client: usize) {
        if matches!(self.phase, Phase::Writing | Phase::Ending(_)) {
            let may_be_committed = self.phase == Phase::Ending(true) && self.ends_sent > 0;
            self.conclude(ctx, client, (!may_be_committed).then_some(false));
        }
        self.change_id(self.id);
    }

    /// Uses another transactional id. Call this between transactions only.
    pub(super) fn change_id(&mut self, id: TransactionalId) {
        *self = Transactions {
            committed: self.committed,
            ..Transactions::new(id)
        };
    }

    /// Begins a transaction with these records and offsets.
    pub(super) fn begin(
        &mut self,
        ctx: &mut NodeContext,
        client: usize,
        records: &[Record],
        offsets: Option<OffsetCommit>,
    ) {
        self.phase = Phase::Writing;
        self.number = ctx.number();
        self.will_commit = !ctx.rng.one_in(6);
        for (key, sources) in records {
            let before = self.batches.iter().filter(|batch| batch.key == *key).count();
            let id = ctx.number();
            for (from, offset) in sources.iter().copied() {
                ctx.record(client, Operation::Made { id, from, offset });
            }
            let operation = Operation::Send {
                key: *key,
                id,
                ordered: true,
                all: true,
                transaction: Some(self.number),
            };
            ctx.record(client, operation);
            self.batches.push(Batch {
                key: *key,
                id,
                sequence: i32::try_from(before).unwrap_or(i32::MAX),
                sent: None,
                is_acked: false,
            });
        }
        for partition in offsets.iter().flat_map(|commit| &commit.partitions) {
            let operation = Operation::CommitInTransaction {
                transaction: self.number,
                group: offsets
                    .as_ref()
                    .map_or_else(String::new, |commit| commit.group_id.clone()),
                partition: partition.partition,
                offset: partition.offset,
            };
            ctx.record(client, operation);
        }
        self.offsets = offsets;
    }

    /// Aborts the transaction, unless it is already ending.
    pub(super) fn abort(&mut self) {
        if self.phase == Phase::Writing {
            self.phase = Phase::Ending(false);
            self.asked = None;
        }
    }

    /// Sends the next requests.
    pub(super) fn advance(&mut self, ctx: &mut NodeContext, caller: &mut Caller) {
        let now = ctx.mono(caller.addr());
        self.resend_lost_requests(ctx, caller, now);
        if now < self.pause_until {
            return;
        }
        if self.phase == Phase::Writing {
            self.write(ctx, caller, now);
        }
        if self.asked.is_some() {
            return;
        }
        let request = match (self.phase, self.producer) {
            (Phase::Initializing, producer) => TransactionRequest::Init(InitProducerId {
                transactional_id: self.id.to_owned(),
                timeout_ms: millis(ctx.times.transaction_max),
                producer,
                ..InitProducerId::default()
            }),
            (Phase::Ending(committed), Some(producer)) => {
                self.ends_sent += 1;
                TransactionRequest::End(self.end(producer, committed))
            }
            _ => return,
        };
        let call = caller.send_request(ctx, Request::Transaction { id: self.id, request });
        self.asked = Some((call, now));
    }

    fn end(&self, producer: Producer, committed: bool) -> EndTxn {
        EndTxn {
            transactional_id: self.id.to_owned(),
            producer,
            committed,
            version: TransactionVersion::V2,
        }
    }

    fn resend_lost_requests(&mut self, ctx: &mut NodeContext, caller: &mut Caller, now: Mono) {
        let sent = self.batches.iter().filter(|batch| !batch.is_acked);
        let mut sent = sent.filter_map(|batch| batch.sent).chain(self.asked);
        if sent.any(|(_, at)| now.since(at) > ctx.times.client_request_max) || caller.is_refused(ctx) {
            caller.reconnect(ctx);
        }
        let connection = caller.connection(ctx);
        if connection != self.connection {
            self.connection = connection;
            self.asked = None;
            self.batches.iter_mut().for_each(|batch| batch.sent = None);
        }
    }

    /// Sends one batch at a time to each partition, then the offsets, then EndTxn.
    fn write(&mut self, ctx: &mut NodeContext, caller: &Caller, now: Mono) {
        let Some(producer) = self.producer else { return };
        let mut waiting = Vec::new();
        for batch in self.batches.iter_mut().filter(|batch| !batch.is_acked) {
            let is_next = !waiting.contains(&batch.key);
            waiting.push(batch.key);
            if is_next && batch.sent.is_none() {
                let request = Request::Produce {
                    key: batch.key,
                    acks: Acks::All,
                    id: batch.id,
                    producer: Some(ProducerBatch {
                        id: producer.id,
                        epoch: producer.epoch,
                        sequence: batch.sequence,
                    }),
                    transaction: Some(self.id),
                };
                batch.sent = Some((caller.send_request(ctx, request), now));
            }
        }
        if self.batches.iter().any(|batch| batch.is_acked) {
            let late = match ctx.scenario {
                Scenario::LateEndTxn => self.late.clone(),
                _ => self.late.take(),
            };
            if let Some(end) = late {
                // The producer does not wait for this answer: it already has one.
                let request = TransactionRequest::End(end);
                caller.send_request(ctx, Request::Transaction { id: self.id, request });
            }
            if !self.will_commit {
                return self.abort();
            }
        }
        if !waiting.is_empty() || self.asked.is_some() {
            return;
        }
        let Some(commit) = &self.offsets else {
            self.phase = Phase::Ending(true);
            return;
        };
        let request = GroupRequest::CommitInTransaction {
            id: self.id,
            producer: GroupProducer {
                id: producer.id,
                epoch: producer.epoch,
            },
            commit: commit.clone(),
        };
        let group = commit.group_id.clone();
        self.asked = Some((caller.send_request(ctx, Request::Group { group, request }), now));
    }
}
