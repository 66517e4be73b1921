//! Forwards clients' writes to the source.

use strom_broker_core::partition::{AckResult, WaitingWrite};
use strom_log::AppendInfo;
use strom_mirror::{ForwardOutcome, ForwardedWrite, WriteRoute};
use strom_types::{ErrorCode, LeaderEpoch, OUTCOME_UNKNOWN, TopicIdPartition};

use super::super::producer::{SourceAppend, SourceProducer, SourceWriteError};
use super::{Copier, Reply};

/// The answers to a pipeline of writes.
pub(super) struct ForwardReply {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    writes: Vec<(WaitingWrite, ForwardedWrite)>,
    outcomes: Vec<Result<SourceAppend, SourceWriteError>>,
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
            for pipeline in copy.log().take_writes() {
                let begin = |write: WaitingWrite| {
                    let forwarded = copy.core.begin_forward(write.producer().is_some());
                    (write, forwarded)
                };
                let writes = Vec::from_iter(pipeline.into_iter().map(begin));
                let (producer, partition) = (producer.clone(), copy.source_partition());
                let leader_epoch = copy.leader_epoch;
                self.in_flight.push(Box::pin(async move {
                    let batches = writes.iter().map(|(write, _)| write.records()).collect();
                    Reply::Forwarded(ForwardReply {
                        key,
                        leader_epoch,
                        outcomes: producer.write(leader.broker, partition, batches).await,
                        writes,
                    })
                }));
            }
        }
    }

    pub(super) fn take_forwarded(&mut self, reply: ForwardReply) {
        let now = self.now();
        let copy = self.copies.get_mut(&reply.key);
        let Some(copy) = copy.filter(|copy| copy.leader_epoch == reply.leader_epoch) else {
            return reply.writes.into_iter().for_each(|(write, _)| write.abandon());
        };
        for ((write, forwarded), answer) in reply.writes.into_iter().zip(reply.outcomes) {
            let (outcome, written) = outcome_of(&answer, write.record_count());
            copy.write_problem = match answer {
                Ok(_) | Err(SourceWriteError::Invalid(_)) => None,
                Err(error) => {
                    self.leaders.forget(copy.partition.topic());
                    Some(error.to_string())
                }
            };
            let may_acknowledge = copy.core.end_forward(now, forwarded, outcome);
            let written = written.and_then(|info| may_acknowledge.then_some(info).ok_or(OUTCOME_UNKNOWN));
            copy.log().complete_write(write, written);
        }
    }
}

/// What the source's answer means for the copy and for the client.
fn outcome_of(answer: &Result<SourceAppend, SourceWriteError>, records: i64) -> (ForwardOutcome, AckResult) {
    match answer {
        Ok(append) => {
            let end = append.base_offset + records;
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
        Err(SourceWriteError::Unavailable(_)) => (ForwardOutcome::Refused, Err(ErrorCode::NotEnoughReplicas)),
        Err(SourceWriteError::Indeterminate(_)) => (ForwardOutcome::Unknown, Err(OUTCOME_UNKNOWN)),
    }
}
