//! Forwards clients' writes to the source.

use strom_log::AppendInfo;
use strom_replication::{ForwardOutcome, ForwardedWrite, OUTCOME_UNKNOWN, WriteRoute};
use strom_types::{ErrorCode, LeaderEpoch, TopicIdPartition};

use super::super::producer::{SourceAppend, SourceProducer, SourceWriteError};
use super::{Copier, Reply};
use crate::partition::WaitingWrite;

pub(super) struct ForwardReply {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    forwarded: ForwardedWrite,
    write: WaitingWrite,
    written: Result<SourceAppend, SourceWriteError>,
}

impl Copier {
    /// Forwards or refuses the writes that wait, unless they have to wait longer.
    pub(super) fn forward_writes(&mut self, producer: Option<&SourceProducer>) {
        let now = self.now();
        for (&key, copy) in self.copies.iter_mut().filter(|(_, copy)| !copy.is_beginning) {
            let leader = self.leaders.get(copy.partition.topic(), key.partition);
            let (producer, leader) = match (copy.core.write_route(now), producer, leader) {
                (WriteRoute::Forward, Some(producer), Some(leader)) => (producer, leader),
                (WriteRoute::Hold, ..) => continue,
                _ => {
                    copy.log().refuse_writes();
                    continue;
                }
            };
            for write in copy.log().take_writes() {
                let (forwarded, leader_epoch) = (copy.core.begin_forward(), copy.leader_epoch);
                let (producer, partition) = (producer.clone(), copy.source_partition());
                self.in_flight.push(Box::pin(async move {
                    let written = producer.write(leader.broker, partition, write.records()).await;
                    Reply::Forwarded(Box::new(ForwardReply {
                        key,
                        leader_epoch,
                        forwarded,
                        write,
                        written,
                    }))
                }));
            }
        }
    }

    pub(super) fn take_forwarded(&mut self, reply: ForwardReply) {
        let now = self.now();
        let copy = self.copies.get_mut(&reply.key);
        let Some(copy) = copy.filter(|copy| copy.leader_epoch == reply.leader_epoch) else {
            return reply.write.abandon();
        };
        let (outcome, written) = match &reply.written {
            Ok(append) => {
                let end = append.base_offset + reply.write.record_count();
                let info = AppendInfo {
                    base_offset: append.base_offset,
                    last_offset: end - 1,
                    duplicate: false,
                    log_append_time: append.log_append_time,
                    log_start: append.log_start,
                };
                (ForwardOutcome::Written(append.base_offset..end), Ok(info))
            }
            Err(SourceWriteError::Invalid(code)) => (ForwardOutcome::Refused, Err(*code)),
            Err(SourceWriteError::Unavailable(_)) => {
                (ForwardOutcome::Refused, Err(ErrorCode::NotEnoughReplicas))
            }
            Err(SourceWriteError::Indeterminate(_)) => (ForwardOutcome::Unknown, Err(OUTCOME_UNKNOWN)),
        };
        copy.write_problem = match reply.written {
            Ok(_) | Err(SourceWriteError::Invalid(_)) => None,
            Err(error) => {
                self.leaders.forget(copy.partition.topic());
                Some(error.to_string())
            }
        };
        let may_acknowledge = copy.core.end_forward(now, reply.forwarded, outcome);
        let written = written.and_then(|info| may_acknowledge.then_some(info).ok_or(OUTCOME_UNKNOWN));
        copy.log().complete_write(reply.write, written);
    }
}
