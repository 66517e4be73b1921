//! Drives the reverse copies of promoted partitions, and their reverts.

use std::sync::Arc;

use strom_metadata::MirrorPartitionState;
use strom_mirror::{ReverseEnd, ReverseReply};
use strom_types::{LeaderEpoch, TopicIdPartition};
use tracing::{info, warn};

use super::super::producer::SourceProducer;
use super::super::reverse_request::ReversePartition;
use super::{Copier, Reply};

/// Limit of partitions with a request in flight. Each may have a pipeline of batches in memory.
const REQUESTS_MAX: usize = 256;

pub(super) struct ReverseOutcome {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    reply: ReverseReply,
}

impl Copier {
    pub(super) fn send_reverse_requests(&mut self, producer: &SourceProducer) {
        let now = self.now();
        // Partitions take turns if there are more than the limit.
        let (earlier, later): (Vec<_>, Vec<_>) = self
            .copies
            .iter_mut()
            .filter(|(_, copy)| copy.reverse.is_some())
            .partition(|(key, _)| Some(**key) <= self.last_reversed);
        for (&key, copy) in later.into_iter().chain(earlier) {
            if self.reverse_requests >= REQUESTS_MAX {
                return;
            }
            let leader = self.leaders.get(copy.partition.topic(), key.partition);
            let (Some(leader), Some(position)) = (leader, copy.position()) else {
                continue;
            };
            let reverse = copy.reverse.as_mut();
            let Some(request) = reverse.and_then(|reverse| reverse.next_request(now, &position)) else {
                continue;
            };
            (self.reverse_requests, self.last_reversed) = (self.reverse_requests + 1, Some(key));
            let partition = ReversePartition {
                partition: Arc::clone(&copy.partition),
                leader_epoch: copy.leader_epoch,
                source: copy.source_partition(),
                source_leader: leader.broker,
                producer: producer.clone(),
                shared_requests: Arc::clone(&self.shared_requests),
                sequences: Arc::clone(&copy.sequences),
            };
            self.in_flight.push(Box::pin(async move {
                Reply::Reversed(ReverseOutcome {
                    key,
                    leader_epoch: partition.leader_epoch,
                    reply: partition.carry_out(request).await,
                })
            }));
        }
    }

    pub(super) fn take_reversed(&mut self, outcome: ReverseOutcome) {
        self.reverse_requests -= 1;
        let now = self.now();
        let copy = self.copies.get_mut(&outcome.key);
        let Some(copy) = copy.filter(|copy| copy.leader_epoch == outcome.leader_epoch) else {
            return;
        };
        if let ReverseReply::Failed { .. } = outcome.reply {
            self.leaders.forget(copy.partition.topic());
        }
        if let (Some(position), Some(reverse)) = (copy.position(), &mut copy.reverse) {
            let end = reverse.on_reply(now, &position, outcome.reply);
            self.end_reverse_copy(outcome.key, end);
        }
    }

    /// Continues reverts, and measures the lag.
    pub(super) fn advance_reverse_copies(&mut self) {
        let (now, mut ended) = (self.now(), Vec::new());
        for (key, copy) in self.copies.iter_mut().filter(|(_, copy)| copy.reverse.is_some()) {
            if let (Some(position), Some(reverse)) = (copy.position(), &mut copy.reverse) {
                let end = reverse.on_progress(now, &position);
                ended.extend(end.map(|end| (*key, end)));
                copy.apply_hold();
            }
        }
        for (key, end) in ended {
            self.end_reverse_copy(key, Some(end));
        }
    }

    pub(super) fn end_reverse_copy(&mut self, key: TopicIdPartition, end: Option<ReverseEnd>) {
        let (Some(end), Some(copy)) = (end, self.copies.get(&key)) else {
            return;
        };
        let (topic, partition) = (copy.partition.topic(), key.partition);
        let state = match end {
            ReverseEnd::Reverted => {
                info!(%topic, partition, "the source has all records of a partition");
                MirrorPartitionState::Copying
            }
            ReverseEnd::Diverged(offset, failure) => {
                warn!(%topic, partition, %failure, "a partition can no longer be copied back");
                MirrorPartitionState::Diverged(offset, failure.to_string().into())
            }
        };
        self.report(key, &state);
    }
}
