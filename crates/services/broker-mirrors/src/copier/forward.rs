//! Forwards clients' writes to the source.

use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::{ForwardedBatch, MirrorLog, Partition};
use strom_mirror::{ForwardedWrite, SourceWriteError, WriteRoute};
use strom_records::{as_produced, merge_batches};
use strom_types::{ErrorCode, LeaderEpoch, Mono, TopicIdPartition};

use super::Copier;
use super::fetcher::THROTTLE_SHOWN;
use crate::forwarder::{ForwardTicket, SourceWrite};
use crate::produce_request::WriteResult;

/// Limit of the decompressed records of a merged batch. Beyond it, the writes are sent in smaller batches.
const MERGED_RECORDS_BYTES_MAX: usize = 4 << 20;

/// A batch that is in flight.
pub(super) struct Ticket {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    forwarded: ForwardedWrite,
    records: i64,
    expires_at: Option<Mono>,
    throttle: Duration,
}

impl ForwardTicket for Ticket {
    fn may_be_sent(&self) -> bool {
        let log = MirrorLog {
            partition: &self.partition,
            leader_epoch: self.leader_epoch,
        };
        self.expires_at
            .is_none_or(|at| self.partition.clock().mono() < at)
            && log.may_write().is_ok()
    }

    fn set_throttle(&mut self, throttle: Duration) {
        self.throttle = throttle;
    }
}

impl Copier {
    /// Forwards or refuses the writes that wait, unless they have to wait longer.
    pub(super) fn forward_writes(&mut self, key: TopicIdPartition) -> Option<()> {
        let (now, copy) = (self.now(), self.copies.get_mut(&key)?);
        let leader = self.leaders.get(copy.partition.topic(), key.partition);
        let (source, leader) = match (copy.core.write_route(now), &mut self.source, leader) {
            (WriteRoute::Forward, Some(source), Some(leader)) => (source, leader),
            (WriteRoute::Hold, ..) => return None,
            _ => {
                copy.log().refuse_writes();
                return None;
            }
        };
        for ForwardedBatch {
            id,
            parts,
            expires_at,
        } in copy.log().take_writes()
        {
            let producer = parts.first()?.header.producer_batch().map(|batch| batch.id);
            let batch = match parts.as_slice() {
                [only] => Ok(as_produced(only)),
                parts => merge_batches(parts, MERGED_RECORDS_BYTES_MAX),
            };
            let Ok(batch) = batch else {
                let too_large = SourceWriteError::Invalid(ErrorCode::MessageTooLarge);
                copy.log().complete_write(id, Err(too_large));
                self.changed.insert(key);
                continue;
            };
            let ticket = Ticket {
                partition: Arc::clone(&copy.partition),
                leader_epoch: copy.leader_epoch,
                expires_at,
                throttle: Duration::ZERO,
                forwarded: copy.core.copy()?.begin_forward(id, leader, producer.is_some()),
                records: parts.iter().map(|part| i64::from(part.header.record_count)).sum(),
            };
            let write = SourceWrite {
                key: copy.source_partition(),
                producer,
                batch,
                ticket,
            };
            source.forwarder.send(leader.broker, write);
        }
        Some(())
    }

    /// If the copy has ended meanwhile, the gate has failed the writes.
    pub(super) fn take_forwarded(&mut self, ticket: &Ticket, result: WriteResult) -> Option<()> {
        let (now, key) = (self.now(), ticket.partition.key());
        let copy = self.copies.get_mut(&key);
        let copy = copy.filter(|copy| copy.leader_epoch == ticket.leader_epoch)?;
        if !ticket.throttle.is_zero() {
            copy.throttle_shown_until = now + ticket.throttle + THROTTLE_SHOWN;
        }
        copy.write_problem = match &result {
            Ok(_) | Err(SourceWriteError::Invalid(_)) => None,
            Err(error) => {
                self.leaders.forget(copy.partition.topic());
                Some(error.to_string())
            }
        };
        let time = result.as_ref().ok().and_then(|(_, time)| *time);
        let offsets = result.map(|(offset, _)| offset..offset + ticket.records);
        let written = copy.core.copy()?.end_forward(now, ticket.forwarded, offsets);
        copy.log()
            .complete_write(ticket.forwarded.id, written.map(|offset| (offset, time)));
        self.changed.insert(key);
        Some(())
    }
}
