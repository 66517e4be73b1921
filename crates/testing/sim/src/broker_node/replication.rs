//! Replication: a leader pushes records to its followers, and followers append them.

use strom_replication::{
    Event, FetchAnswer, FetchReply, FetchedRecords, FollowerFetch, FollowerRead, Replica, ReplyBody,
    RoleKind, SendAction, SendPosition, SendProgress, Watermarks,
};
use strom_types::{BrokerId, ErrorCode, LeaderEpoch, TopicIdPartition};

use super::partition::Partition;
use super::{BrokerNode, broker_index};
use crate::disk::{Entries, ModelLog};
use crate::message::{Addr, Body};
use crate::node_context::NodeContext;

/// Records in one message, and messages to one follower in one turn.
const RECORDS_MAX: usize = 6;
const MESSAGES_MAX: usize = 3;
/// A throttled replica gets records in one of this many turns.
const THROTTLED_TURNS: u64 = 12;

impl BrokerNode {
    /// Leader: handles a follower's position.
    pub(super) fn handle_position(
        &mut self,
        ctx: &mut NodeContext,
        partition: i32,
        fetch: FollowerFetch,
        restart: bool,
    ) {
        let key = TopicIdPartition::new(fetch.topic_id, partition);
        let position = fetch.position;
        let Some(known) = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key))
        else {
            let refusal = FetchAnswer::Refuse {
                fetch_offset: position.fetch_offset,
                error: ErrorCode::UnknownTopicOrPartition,
                log_start: 0,
            };
            let reply = without_records(position.leader_epoch, refusal);
            return self.send_reply(ctx, key, fetch.follower, reply);
        };
        known.answer = None;
        self.step(ctx, key, Event::FollowerFetch(fetch));
        let Some(known) = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key))
        else {
            return;
        };
        match known.answer.take() {
            Some(FetchAnswer::Serve { from, .. }) => {
                let progress = known.followers.entry(fetch.follower).or_default();
                progress.serve(position.leader_epoch, from, restart);
                self.send_to_followers(ctx, key);
            }
            Some(answer) => {
                if let Some(progress) = known.followers.get_mut(&fetch.follower) {
                    progress.park();
                }
                let reply = without_records(position.leader_epoch, answer);
                self.send_reply(ctx, key, fetch.follower, reply);
            }
            None => {}
        }
    }

    fn send_reply(&self, ctx: &mut NodeContext, key: TopicIdPartition, follower: BrokerId, message: Message) {
        let Message { reply, entries } = message;
        let to = Addr::Broker(broker_index(follower));
        ctx.send(self.addr(), to, Body::Leader { key, reply, entries });
    }

    /// Sends each follower the records that it lacks.
    pub(super) fn send_to_followers(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        let partition = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key));
        let (Some(partition), Some(log)) = (partition, self.disk.logs.get(&key)) else {
            return;
        };
        let is_behind = |at: SendPosition| at.next < log.end();
        let reads = |progress: &SendProgress| progress.position().is_some_and(is_behind);
        let leads = partition.replica.role() == RoleKind::Leader;
        if log.rotten && leads && partition.followers.values().any(reads) {
            return self.step(ctx, key, Event::LogFailed);
        }
        let high_watermark = partition.replica.high_watermark();
        let is_held_back = |at: SendPosition| {
            ctx.throttled && !ctx.healed && at.next < high_watermark && !ctx.rng.one_in(THROTTLED_TURNS)
        };
        for (follower, message) in partition.compose(log, is_held_back) {
            self.send_reply(ctx, key, follower, message);
        }
    }

    /// Follower: handles a leader's reply or push.
    pub(super) fn handle_leader_reply(
        &mut self,
        ctx: &mut NodeContext,
        leader: BrokerId,
        key: TopicIdPartition,
        reply: FetchReply,
        entries: Entries,
    ) {
        let Some(partition) = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key))
        else {
            return;
        };
        if partition.replica.leader().0 != Some(leader) {
            return;
        }
        partition.arrived = entries;
        self.step(ctx, key, Event::FetchReply(reply));
        if let Some(partition) = self
            .process
            .as_mut()
            .and_then(|process| process.partitions.get_mut(&key))
        {
            partition.arrived.clear();
        }
    }
}

/// A leader's message. `entries` are the records of the reply.
struct Message {
    reply: FetchReply,
    entries: Entries,
}

/// An answer to a position in `leader_epoch`.
fn without_records(leader_epoch: LeaderEpoch, answer: FetchAnswer) -> Message {
    let (fetch_offset, log_start, body) = match answer {
        FetchAnswer::Serve { from, log_start, .. } => (from, log_start, ReplyBody::Empty),
        FetchAnswer::Diverging {
            fetch_offset,
            last_fetched_epoch,
            end,
        } => {
            let body = ReplyBody::Diverging {
                last_fetched_epoch,
                end,
            };
            (fetch_offset, 0, body)
        }
        FetchAnswer::Refuse {
            fetch_offset,
            error,
            log_start,
        } => (fetch_offset, log_start, ReplyBody::Error(error)),
    };
    let reply = FetchReply {
        leader_epoch,
        fetch_offset,
        high_watermark: 0,
        log_start,
        body,
    };
    let entries = Vec::new();
    Message { reply, entries }
}

fn with_watermarks(at: SendPosition, watermarks: Watermarks, body: ReplyBody) -> FetchReply {
    FetchReply {
        leader_epoch: at.epoch,
        fetch_offset: at.next,
        high_watermark: watermarks.high_watermark,
        log_start: watermarks.log_start,
        body,
    }
}

impl Partition {
    fn compose(
        &mut self,
        log: &ModelLog,
        mut is_held_back: impl FnMut(SendPosition) -> bool,
    ) -> Vec<(BrokerId, Message)> {
        let mut messages = Vec::new();
        for (follower, progress) in &mut self.followers {
            for _ in 0..MESSAGES_MAX {
                let Some(at) = progress.position().filter(|at| !is_held_back(*at)) else {
                    break;
                };
                let message = match progress.advance(at, read(&self.replica, log, at)) {
                    SendAction::Records((found, entries), watermarks) => {
                        let reply = with_watermarks(at, watermarks, ReplyBody::Records(found));
                        Message { reply, entries }
                    }
                    SendAction::Watermarks(watermarks) => Message {
                        reply: with_watermarks(at, watermarks, ReplyBody::Empty),
                        entries: Vec::new(),
                    },
                    SendAction::Refusal(refusal) => without_records(at.epoch, refusal),
                    SendAction::Ended | SendAction::Nothing => break,
                };
                messages.push((*follower, message));
            }
        }
        messages
    }
}

/// Reads the records after a follower's position.
fn read(replica: &Replica, log: &ModelLog, at: SendPosition) -> FollowerRead<(FetchedRecords, Entries)> {
    let Some((end, watermarks)) = replica.bounds_for_followers(at.epoch) else {
        return FollowerRead::NotLeader;
    };
    if at.next < log.start() {
        return FollowerRead::Refused {
            error: ErrorCode::OffsetOutOfRange,
            log_start: watermarks.log_start,
        };
    }
    let entries = log.read(at.next, end, RECORDS_MAX);
    let (Some((base_offset, first)), Some((last_offset, last))) = (entries.first(), entries.last()) else {
        return FollowerRead::Nothing(watermarks);
    };
    let found = FetchedRecords {
        base_offset: *base_offset,
        first_epoch: first.epoch,
        last_epoch: last.epoch,
    };
    FollowerRead::Records {
        next: last_offset + 1,
        records: (found, entries),
        watermarks,
    }
}
