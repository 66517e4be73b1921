//! Requests of gateways and of other brokers: produce, fetch, offsets, producer ids, and calls to coordinators.

use strom_replication::{AckWait, Acks, Event, LogUnreadable, PrefixCheck};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerBatch, TopicIdPartition, leaves_gap};

use super::BrokerNode;
use super::answer_checks::AnswerChecker;
use super::partition::{Caller, Waiter, refuse};
use crate::disk::{Content, Entry, Mutation, Sequence};
use crate::message::{Addr, Answer, Request, TransactionalId};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;
use crate::scenario::COMPACTED_TOPIC;

const FETCH_RECORDS_MAX: usize = 20;

/// Serves one request.
pub(super) struct RequestHandler<'a> {
    pub(super) node: &'a mut BrokerNode,
    pub(super) ctx: &'a mut NodeContext,
    /// The process that waits for the answer, and its number for the call.
    pub(super) caller: (Addr, u64),
}

/// A producer's batch.
#[derive(Clone, Copy)]
pub(super) struct Batch {
    pub(super) key: TopicIdPartition,
    pub(super) acks: Acks,
    id: u64,
    pub(super) producer: Option<ProducerBatch>,
    pub(super) transaction: Option<TransactionalId>,
}

/// The reason why a batch was not appended.
struct Refusal {
    code: ErrorCode,
    epoch: LeaderEpoch,
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        let epoch = LeaderEpoch::NONE;
        Refusal { code, epoch }
    }
}

impl<'a> RequestHandler<'a> {
    pub(super) fn new(node: &'a mut BrokerNode, ctx: &'a mut NodeContext, caller: (Addr, u64)) -> Self {
        RequestHandler { node, ctx, caller }
    }

    pub(super) fn answer(&mut self, answer: Answer) {
        self.ctx.answer(self.node.addr(), self.caller, answer);
    }

    pub(super) fn refuse(&mut self, code: ErrorCode) {
        refuse(self.ctx, self.node.addr(), self.caller, code);
    }

    pub(super) fn serve(&mut self, request: Request) {
        let key = request.partition();
        let answer = match request {
            Request::Produce {
                key,
                acks,
                id,
                producer,
                transaction,
            } => {
                return self.produce(&Batch {
                    key,
                    acks,
                    id,
                    producer,
                    transaction,
                });
            }
            Request::ProducerId => return self.node.answer_producer_id(self.ctx, self.caller),
            Request::Group { group, request } => return self.serve_group(&group, request),
            Request::Transaction { id, request } => return self.serve_transaction(id, request),
            Request::Marker { key, end } => return self.end_transaction(key, end),
            Request::Share { key, member, request } => {
                if let Err(code) = self.serve_share(key, member, request) {
                    self.refuse(code);
                }
                return;
            }
            Request::Fetch {
                key,
                offset,
                epoch,
                last_epoch,
                read_committed,
            } => self.fetch(key, (offset, last_epoch), epoch, read_committed),
            Request::Earliest { key, epoch } => self.earliest(key, epoch),
            Request::Latest { key, epoch } => self.latest(key, epoch),
            Request::DeleteRecords { key } => self.delete_records(key),
            Request::Metadata { .. } => Err(ErrorCode::InvalidRequest),
        };
        if let Some(key) = key.filter(|_| answer.is_ok()) {
            AnswerChecker { node: self.node }.check_answer(self.ctx, key);
            AnswerChecker { node: self.node }.check_assignment(self.ctx, key);
        }
        self.answer(answer.unwrap_or_else(Answer::error));
    }

    fn produce(&mut self, batch: &Batch) {
        let (gateway, _) = self.caller;
        let follows_failure = batch.producer.is_some_and(|ordered| {
            let process = self.node.process.as_mut();
            process.is_some_and(|process| process.refused(gateway, batch.key, ordered.id).fails(ordered))
        });
        if follows_failure {
            self.write_batch(batch, Err(ErrorCode::NotLeaderOrFollower));
        } else if self.must_verify(batch) {
            self.verify_batch(*batch);
        } else {
            self.write_batch(batch, Ok(()));
        }
    }

    /// Appends a batch. `verified` is the outcome of the earlier checks.
    pub(super) fn write_batch(&mut self, batch: &Batch, verified: Result<(), ErrorCode>) {
        let appended = verified.map_err(Refusal::from).and_then(|()| self.append(batch));
        let Err(Refusal { code, epoch }) = appended else {
            return;
        };
        if let (Some(process), Some(ordered)) = (&mut self.node.process, batch.producer)
            && leaves_gap(code)
        {
            process
                .refused(self.caller.0, batch.key, ordered.id)
                .record(ordered);
        }
        self.answer(Answer::Error { code, epoch });
    }

    fn append(&mut self, batch: &Batch) -> Result<(), Refusal> {
        let (at, key) = (self.node.now_with_lease(self.ctx), batch.key);
        let process = self.node.process.as_mut();
        let partition = process.and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.node.disk.logs.get_mut(&key)) else {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        };
        let epoch = partition.replica.admit_produce(&at, batch.acks, None)?;
        let sequence = batch
            .producer
            .map_or(Sequence::Next, |batch| log.check_sequence(batch));
        let last_offset = match sequence {
            Sequence::OutOfOrder => {
                let code = ErrorCode::OutOfOrderSequenceNumber;
                return Err(Refusal { code, epoch });
            }
            Sequence::Fenced => return Err(ErrorCode::InvalidProducerEpoch.into()),
            Sequence::Duplicate(offset) => offset,
            Sequence::Next => {
                let offset = log.end();
                let content = if *partition.topic == *COMPACTED_TOPIC {
                    Content::keyed(batch.id)
                } else {
                    Content::Plain
                };
                log.append(Entry {
                    producer: batch.producer,
                    in_transaction: batch.transaction.is_some(),
                    ..Entry::new(epoch, batch.id, content)
                });
                offset
            }
        };
        let wait = AckWait {
            acks: batch.acks,
            leader_epoch: epoch,
            last_offset,
        };
        partition.acks.push(Waiter {
            wait,
            id: batch.id,
            caller: Caller::Client(self.caller),
            since: at.now,
        });
        self.node.step(self.ctx, key, Event::LogAdvanced);
        if sequence != Sequence::Next || batch.acks != Acks::All {
            self.node.complete_appends(self.ctx, key);
        }
        self.node.begin_flush(self.ctx, key);
        Ok(())
    }

    fn fetch(
        &mut self,
        key: TopicIdPartition,
        (offset, last_epoch): (Offset, LeaderEpoch),
        epoch: Option<LeaderEpoch>,
        read_committed: bool,
    ) -> Result<Answer, ErrorCode> {
        if self.node.is_rotten(key) {
            self.node.step(self.ctx, key, Event::LogFailed);
        }
        let at = self.node.now_with_lease(self.ctx);
        let partition = self.node.partition(key)?;
        let log = self.node.disk.logs.get(&key);
        let log = log.ok_or(ErrorCode::KafkaStorageError)?;
        let bounds = partition.replica.admit_fetch(&at, epoch)?;
        if last_epoch != LeaderEpoch::NONE {
            let checked = partition.replica.check_consumer_position(log, last_epoch, offset);
            match checked.map_err(|LogUnreadable| ErrorCode::KafkaStorageError)? {
                PrefixCheck::Shared => {}
                PrefixCheck::Diverges(end) => return Ok(Answer::Diverging(end)),
                PrefixCheck::Unknown => return Err(ErrorCode::OffsetOutOfRange),
            }
        }
        if offset < bounds.log_start || offset > bounds.log_end {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let end = match read_committed && !self.ctx.is_without(Mutant::StableOffset) {
            true => log.last_stable_offset(bounds.high_watermark),
            false => bounds.high_watermark,
        };
        let entries = log.read(offset, end.max(offset), FETCH_RECORDS_MAX);
        let next = entries.last().map_or(offset, |(last, _)| last + 1);
        Ok(Answer::Fetched {
            entries,
            epoch: partition.replica.leader().1,
            aborted: match read_committed {
                true => log.aborted(offset, next),
                false => Vec::new(),
            },
        })
    }

    fn earliest(&mut self, key: TopicIdPartition, epoch: Option<LeaderEpoch>) -> Result<Answer, ErrorCode> {
        let at = self.node.now_with_lease(self.ctx);
        let partition = self.node.partition(key)?;
        let bounds = partition.replica.admit_fetch(&at, epoch)?;
        Ok(Answer::Offset {
            offset: bounds.log_start,
            epoch: partition.replica.leader().1,
        })
    }

    fn latest(&mut self, key: TopicIdPartition, epoch: Option<LeaderEpoch>) -> Result<Answer, ErrorCode> {
        let (at, id) = (self.node.now_with_lease(self.ctx), self.node.id());
        let partition = self.node.partition(key)?;
        let offset = partition.replica.latest_offset(&at, epoch)?;
        let epoch = partition.replica.leader().1;
        let result = self.ctx.invariants.facts(key).answer_latest(epoch, offset);
        self.ctx
            .invariants
            .check(format_args!("broker {id}, {key}"), result);
        Ok(Answer::Offset { offset, epoch })
    }

    fn delete_records(&mut self, key: TopicIdPartition) -> Result<Answer, ErrorCode> {
        let at = self.node.now_with_lease(self.ctx);
        let partition = self.node.partition(key)?;
        partition.replica.admit_fetch(&at, None)?;
        let end = partition.replica.deletable_end();
        let log = self.node.disk.logs.get(&key);
        if log.is_some_and(|log| end > log.start()) {
            self.node.mutate_log(self.ctx, key, Mutation::AdvanceStart(end));
        }
        Ok(Answer::Done)
    }
}
