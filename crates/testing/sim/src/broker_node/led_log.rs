//! The log of a partition of an internal topic, as its coordinator uses it.

use std::sync::Arc;

use strom_broker_core::coordinator::{BatchKind, CurrentTime, Host as CoordinatorHost, KeyValue};
use strom_broker_core::groups::ClusterEvents;
use strom_groups::{EndTransaction, Producer};
use strom_records::MarkerKind;
use strom_replication::{AckWait, Acks, AcksState, TimeWithLease};
use strom_types::{ErrorCode, LeaderEpoch, Offset, ProducerBatch};

use super::coordinator::CoordinatorKind;
use super::partition::{Caller, Partition, Waiter};
use crate::disk::{Content, Entry, ModelLog, NO_SEQUENCE, Sequence};
use crate::message::Addr;
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// Larger than any batch that a coordinator writes here.
const BATCH_BYTES_MAX: usize = 1 << 20;

pub(super) struct LedLog<'a> {
    pub(super) ctx: &'a mut NodeContext,
    pub(super) own: Addr,
    pub(super) at: TimeWithLease,
    pub(super) epoch: LeaderEpoch,
    pub(super) cluster: &'a ClusterEvents,
    pub(super) partition: &'a mut Partition,
    pub(super) log: &'a mut ModelLog,
    pub(super) has_appended: bool,
    /// Appends that a mutant reports as committed at once.
    pub(super) premature: Vec<usize>,
}

impl LedLog<'_> {
    pub(super) fn now(&self) -> CurrentTime {
        CurrentTime {
            mono: self.at.now,
            wall: self.ctx.wall(self.own),
        }
    }

    /// The high watermark, if reads may be answered.
    pub(super) fn committed(&self) -> Result<Offset, ErrorCode> {
        let bounds = self.partition.replica.admit_fetch(&self.at, Some(self.epoch));
        bounds.map(|bounds| bounds.high_watermark)
    }

    fn wait_for(&self, last_offset: Offset) -> AckWait {
        AckWait {
            acks: Acks::All,
            leader_epoch: self.epoch,
            last_offset,
        }
    }

    fn append_records(
        &mut self,
        epoch: LeaderEpoch,
        producer: Option<ProducerBatch>,
        records: &[KeyValue],
    ) -> Result<(u64, Offset), ErrorCode> {
        if producer.is_some_and(|batch| self.log.check_sequence(batch) == Sequence::Fenced) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let (id, offset) = (self.ctx.number(), self.log.end());
        self.log.append(Entry {
            producer,
            in_transaction: producer.is_some(),
            ..Entry::new(epoch, id, Content::Records(Arc::from(records)))
        });
        Ok((id, offset))
    }
}

impl<C: CoordinatorKind> CoordinatorHost<C> for LedLog<'_> {
    type Caller = (Addr, u64);

    fn now(&self) -> CurrentTime {
        self.now()
    }

    fn reply(&mut self, caller: (Addr, u64), reply: C::Reply) {
        self.ctx.answer(self.own, caller, C::answer(reply));
    }

    fn batch_bytes_max(&self) -> usize {
        BATCH_BYTES_MAX
    }

    fn append(&mut self, kind: BatchKind, records: &[KeyValue], index: usize) -> Result<Offset, ErrorCode> {
        let epoch = self
            .partition
            .replica
            .admit_produce(&self.at, Acks::All, Some(self.epoch))?;
        let (id, offset) = match kind {
            BatchKind::Plain => self.append_records(epoch, None, records)?,
            BatchKind::Transactional(id, producer_epoch) => {
                let by = ProducerBatch {
                    id,
                    epoch: producer_epoch,
                    sequence: NO_SEQUENCE,
                };
                self.append_records(epoch, Some(by), records)?
            }
            BatchKind::Marker(marker) => {
                let end = EndTransaction {
                    producer: Producer {
                        id: marker.producer_id,
                        epoch: marker.producer_epoch,
                    },
                    committed: marker.marker.kind == MarkerKind::Commit,
                    coordinator_epoch: marker.marker.coordinator_epoch,
                    transaction_version: marker.transaction_version,
                };
                append_marker(self.ctx, self.log, epoch, &end)?
            }
        };
        self.has_appended = true;
        if C::is_without(self.ctx, Mutant::AnswerWhenCommitted) {
            self.premature.push(index);
            return Ok(offset);
        }
        self.partition.acks.push(Waiter {
            wait: self.wait_for(offset),
            id,
            caller: Caller::Coordinator(index),
            since: self.at.now,
        });
        Ok(offset)
    }

    fn append_state(&self, last_offset: Offset) -> AcksState {
        self.partition
            .replica
            .acks_state(&self.at, &self.wait_for(last_offset))
    }
}

/// Writes a transaction marker, unless the log has it already. Returns the id and the offset of the entry that must be
/// committed before the answer.
pub(super) fn append_marker(
    ctx: &mut NodeContext,
    log: &mut ModelLog,
    epoch: LeaderEpoch,
    end: &EndTransaction,
) -> Result<(u64, Offset), ErrorCode> {
    if log.has_marker(end)? {
        // The offset of the marker is not known. It is committed once everything here is.
        let last = log.end() - 1;
        return Ok((log.get(last).map_or(0, |entry| entry.id), last));
    }
    let (id, offset) = (ctx.number(), log.end());
    let marker = Content::Marker {
        committed: end.committed,
        coordinator_epoch: end.coordinator_epoch,
    };
    log.append(Entry {
        producer: Some(ProducerBatch {
            id: end.producer.id,
            epoch: end.producer.epoch,
            sequence: NO_SEQUENCE,
        }),
        ..Entry::new(epoch, id, marker)
    });
    Ok((id, offset))
}
