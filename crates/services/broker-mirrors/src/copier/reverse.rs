//! Drives the reverse copies of promoted partitions, and their reverts.

use std::sync::Arc;

use strom_metadata::MirrorPartitionState;
use strom_mirror::{ReverseEnd, ReverseReply};
use strom_types::{LeaderEpoch, TopicIdPartition};
use tracing::{info, warn};

use super::{Copier, Reply};
use crate::reverse_request::ReversePartition;
use crate::reverse_writer::ReverseWriter;

/// Limit of partitions with a request in flight. Each may have a pipeline of batches in memory.
const REQUESTS_MAX: usize = 256;
/// Limits of the batches in one pipeline. The larger one applies while few are in flight.
const PIPELINE_BYTES: [usize; 2] = [512 << 10, 4 << 20];
const LARGE_PIPELINES_MAX: usize = 16;

pub(super) struct ReverseOutcome {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    reply: ReverseReply,
}

impl Copier {
    /// Partitions take turns if there are more than the limit.
    pub(super) fn send_reverse_requests(&mut self, writer: &ReverseWriter) {
        let now = self.now();
        while self.reverse_requests < REQUESTS_MAX
            && let Some(key) = self.reverse_queue.pop_front()
        {
            let Some(copy) = self.copies.get_mut(&key) else {
                continue;
            };
            copy.is_queued = false;
            let leader = self.leaders.get(copy.partition.topic(), key.partition);
            let (Some(leader), Some(position)) = (leader, copy.position()) else {
                continue;
            };
            let Some(request) =
                (copy.core.reverse()).and_then(|reverse| reverse.next_request(now, &position))
            else {
                continue;
            };
            self.reverse_requests += 1;
            let [small, large] = PIPELINE_BYTES;
            let partition = ReversePartition {
                partition: Arc::clone(&copy.partition),
                leader_epoch: copy.leader_epoch,
                source: copy.source_partition(),
                source_leader: leader.broker,
                writer: writer.clone(),
                shared_requests: Arc::clone(&self.shared_requests),
                history: Arc::clone(&copy.history),
                bytes_max: if self.reverse_requests <= LARGE_PIPELINES_MAX {
                    large
                } else {
                    small
                },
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
        if let (Some(position), Some(reverse)) = (copy.position(), copy.core.reverse()) {
            let end = reverse.on_reply(now, &position, outcome.reply);
            let confirmed_end = reverse.confirmed_end();
            copy.log().set_copied_back(confirmed_end);
            self.end_reverse_copy(outcome.key, end);
        }
        self.changed.insert(outcome.key);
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
