//! A consumer with assigned partitions. It reads them from the start, and sometimes requests the latest offset.

use std::collections::BTreeSet;

use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset, ProducerId, TopicIdPartition};

use super::{Caller, Keys, TIMEOUT};
use crate::disk::{Content, Entries};
use crate::history::Operation;
use crate::message::{Answer, Request};
use crate::node_context::NodeContext;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PendingRequest {
    Records,
    Start,
    Latest,
    Epoch,
}

/// `isolation.level`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Isolation {
    None,
    ReadCommitted,
}

struct PartitionProgress {
    key: TopicIdPartition,
    position: Offset,
    /// Leader epoch of the last record.
    last_epoch: LeaderEpoch,
    /// The newest known leader epoch.
    epoch: LeaderEpoch,
    pending: PendingRequest,
    asked: Option<(u64, Mono)>,
    pause_until: Mono,
}

pub(crate) struct Consumer {
    caller: Caller,
    isolation: Isolation,
    partitions: Vec<PartitionProgress>,
}

impl Consumer {
    pub(crate) fn new(
        ctx: &mut NodeContext,
        index: usize,
        gateways: usize,
        keys: &Keys,
        isolation: Isolation,
    ) -> Self {
        if isolation == Isolation::ReadCommitted {
            ctx.record(index, Operation::ReadCommitted);
        }
        let partition = |key: &TopicIdPartition| PartitionProgress {
            key: *key,
            position: 0,
            last_epoch: LeaderEpoch::NONE,
            epoch: LeaderEpoch::NONE,
            pending: PendingRequest::Records,
            asked: None,
            pause_until: Mono(0),
        };
        Consumer {
            caller: Caller::new(ctx, index, gateways),
            isolation,
            partitions: keys.iter().map(partition).collect(),
        }
    }

    /// The position in each partition.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (TopicIdPartition, Offset)> + '_ {
        self.partitions
            .iter()
            .map(|partition| (partition.key, partition.position))
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        let late =
            |partition: &PartitionProgress| partition.asked.is_some_and(|(_, at)| now.since(at) > TIMEOUT);
        if self.partitions.iter().any(late) {
            self.caller.reconnect(ctx);
            self.partitions
                .iter_mut()
                .for_each(|partition| partition.asked = None);
        }
        for partition in &mut self.partitions {
            if partition.asked.is_some() || now < partition.pause_until {
                continue;
            }
            if partition.pending == PendingRequest::Records && ctx.rng.one_in(12) {
                partition.pending = PendingRequest::Latest;
            }
            let key = partition.key;
            let epoch = Some(partition.epoch).filter(|epoch| *epoch != LeaderEpoch::NONE);
            let request = match partition.pending {
                PendingRequest::Records => Request::Fetch {
                    key,
                    offset: partition.position,
                    epoch,
                    last_epoch: partition.last_epoch,
                    read_committed: self.isolation == Isolation::ReadCommitted,
                },
                PendingRequest::Start => Request::Earliest { key, epoch },
                PendingRequest::Latest => Request::Latest { key, epoch },
                PendingRequest::Epoch => Request::Metadata { key },
            };
            let call = self.caller.send_request(ctx, request);
            partition.asked = Some((call, now));
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: Answer) {
        let now = ctx.mono(self.caller.addr());
        let index = self.caller.index;
        let asked =
            |partition: &&mut PartitionProgress| partition.asked.is_some_and(|(asked, _)| asked == call);
        let Some(partition) = self.partitions.iter_mut().find(asked) else {
            return;
        };
        partition.asked = None;
        partition.pause_until = now + std::time::Duration::from_millis(ctx.rng.range(1, 25));
        partition.handle_answer(ctx, index, answer);
    }
}

impl PartitionProgress {
    fn handle_answer(&mut self, ctx: &mut NodeContext, index: usize, answer: Answer) {
        let key = self.key;
        match answer {
            Answer::Fetched {
                entries,
                epoch,
                aborted,
            } => {
                self.epoch = self.epoch.max(epoch);
                let hidden = hidden(&entries, &aborted);
                for (offset, entry) in entries {
                    let id = entry.id;
                    let operation = match hidden.contains(&offset) {
                        true => Operation::Pass { key, offset, id },
                        false => Operation::Poll { key, offset, id },
                    };
                    ctx.record(index, operation);
                    self.position = offset + 1;
                    self.last_epoch = entry.epoch;
                }
            }
            Answer::Offset { offset, epoch } if self.pending == PendingRequest::Latest => {
                self.pending = PendingRequest::Records;
                self.epoch = self.epoch.max(epoch);
                ctx.record(index, Operation::Latest { key, epoch, offset });
            }
            Answer::Offset { offset, epoch } => {
                self.pending = PendingRequest::Records;
                self.epoch = self.epoch.max(epoch);
                if offset > self.position {
                    self.position = offset;
                    self.last_epoch = LeaderEpoch::NONE;
                    ctx.record(index, Operation::Seek { key, offset });
                } else {
                    let offset = self.position;
                    ctx.record(index, Operation::LostPosition { key, offset });
                }
            }
            Answer::Diverging(end) => {
                let offset = end.end_offset;
                ctx.record(index, Operation::LostPosition { key, offset });
            }
            Answer::Epoch(epoch) => {
                self.epoch = self.epoch.max(epoch);
                self.pending = PendingRequest::Records;
            }
            Answer::Error { code, .. } => {
                self.pending = match code {
                    ErrorCode::OffsetOutOfRange => PendingRequest::Start,
                    ErrorCode::FencedLeaderEpoch => PendingRequest::Epoch,
                    _ if self.pending == PendingRequest::Start => PendingRequest::Start,
                    _ => PendingRequest::Records,
                };
            }
            _ => {}
        }
    }
}

/// Offsets that a consumer skips: markers, and records of the aborted transactions that the broker lists.
fn hidden(entries: &Entries, aborted: &[(Offset, ProducerId)]) -> BTreeSet<Offset> {
    let mut aborted = aborted.iter().peekable();
    let mut aborting = BTreeSet::new();
    let mut hidden = BTreeSet::new();
    for (offset, entry) in entries {
        while let Some((_, producer)) = aborted.next_if(|(first, _)| first <= offset) {
            aborting.insert(*producer);
        }
        let producer = entry.producer.map(|batch| batch.id);
        let is_hidden = match entry.content {
            Content::Marker { committed, .. } => {
                if let Some(producer) = producer.filter(|_| !committed) {
                    aborting.remove(&producer);
                }
                true
            }
            _ => entry.in_transaction && producer.is_some_and(|producer| aborting.contains(&producer)),
        };
        if is_hidden {
            hidden.insert(*offset);
        }
    }
    hidden
}
