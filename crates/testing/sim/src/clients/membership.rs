//! The membership in a group with the consumer protocol (KIP-848), in which the coordinator assigns partitions.

use std::collections::BTreeSet;
use std::time::Duration;

use strom_groups::{ConsumerGroupHeartbeat, ConsumerGroupHeartbeatReply, Reply};
use strom_types::{ErrorCode, Mono, TopicIdPartition};

use super::{Caller, TIMEOUT};
use crate::message::{Answer, GroupRequest, Request};
use crate::node_context::NodeContext;

const REBALANCE_MS: i32 = 1500;
/// `member_epoch` of a member that joins, and of one that leaves.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;

pub(super) struct Membership {
    group: &'static str,
    topic: &'static str,
    pub(super) member_id: String,
    pub(super) epoch: i32,
    /// Assigned partitions.
    pub(super) owned: BTreeSet<TopicIdPartition>,
    /// When it sent the last heartbeat that succeeded. It was a member after that time.
    pub(super) last_beat: Option<Mono>,
    beating: Option<(u64, Mono)>,
    next_beat: Mono,
}

impl Membership {
    pub(super) fn new(ctx: &mut NodeContext, group: &'static str, topic: &'static str) -> Self {
        Membership {
            group,
            topic,
            member_id: format!("m{}", ctx.number()),
            epoch: JOIN,
            owned: BTreeSet::new(),
            last_beat: None,
            beating: None,
            next_beat: Mono(0),
        }
    }

    /// Forgets the requests on a broken connection.
    pub(super) fn lost_connection(&mut self) {
        self.beating = None;
        self.next_beat = Mono(0);
    }

    fn heartbeat(&self, epoch: i32) -> Request {
        let beat = ConsumerGroupHeartbeat {
            group_id: self.group.to_owned(),
            member_id: self.member_id.clone(),
            member_epoch: epoch,
            client_id: "c".to_owned(),
            client_host: "/host".to_owned(),
            rebalance_timeout_ms: REBALANCE_MS,
            subscribed_topic_names: Some(vec![self.topic.to_owned()]),
            owned_partitions: Some(self.owned.iter().copied().collect()),
            ..ConsumerGroupHeartbeat::default()
        };
        Request::Group {
            group: self.group.to_owned(),
            request: GroupRequest::ConsumerHeartbeat(beat),
        }
    }

    pub(super) fn advance(&mut self, ctx: &mut NodeContext, caller: &mut Caller) {
        let now = ctx.mono(caller.addr());
        if self.beating.is_some_and(|(_, at)| now.since(at) > TIMEOUT) {
            self.beating = None;
            caller.reconnect(ctx);
        }
        if self.beating.is_none() && now >= self.next_beat {
            let call = caller.send_request(ctx, self.heartbeat(self.epoch));
            self.beating = Some((call, now));
        }
    }

    pub(super) fn leave(&mut self, ctx: &mut NodeContext, caller: &Caller) {
        caller.send_request(ctx, self.heartbeat(LEAVE));
    }

    /// Handles an answer to its heartbeat. Returns false for other answers.
    pub(super) fn handle_answer(
        &mut self,
        ctx: &NodeContext,
        caller: &Caller,
        call: u64,
        answer: &Answer,
    ) -> bool {
        let Some((_, sent)) = self.beating.take_if(|(asked, _)| *asked == call) else {
            return false;
        };
        let now = ctx.mono(caller.addr());
        self.next_beat = now + Duration::from_millis(50);
        if let Answer::Group(Reply::ConsumerGroupHeartbeat(reply)) = answer {
            if reply.error.is_none() {
                self.last_beat = Some(sent);
            }
            self.handle_reply(now, reply);
        }
        true
    }

    fn handle_reply(&mut self, now: Mono, reply: &ConsumerGroupHeartbeatReply) {
        match reply.error {
            ErrorCode::None => {
                self.epoch = reply.member_epoch;
                let interval = u64::try_from(reply.heartbeat_interval_ms).unwrap_or(0);
                self.next_beat = now + Duration::from_millis(interval);
                let assigned: BTreeSet<_> = reply.assignment.iter().flatten().copied().collect();
                if reply.assignment.is_some() && self.owned != assigned {
                    self.owned = assigned;
                    // Other members get revoked partitions after the next heartbeat, so it is sent at once.
                    self.next_beat = now;
                }
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                self.owned.clear();
                self.epoch = JOIN;
            }
            _ => {}
        }
    }
}
