//! A member of a share group (KIP-932). It fetches from all partitions, since leaders do not check the assignment.

use std::time::Duration;

use strom_groups::{Reply, ShareGroupHeartbeat, ShareGroupRequest};
use strom_types::{ErrorCode, Mono, Offset, TopicIdPartition};

use super::{Caller, Keys, TIMEOUT};
use crate::message::{Answer, GroupRequest, Request, SHARE_GROUP, ShareRequest};
use crate::node_context::NodeContext;

/// The member crashes in one of this many turns, which take about 11 ms.
const CRASH_EVERY: u64 = 400;

pub(crate) struct ShareMember {
    caller: Caller,
    topics: Vec<String>,
    /// Identifies the member and its share sessions.
    id: u64,
    epoch: i32,
    beating: Option<(u64, Mono)>,
    next_beat: Mono,
    partitions: Vec<SharedPartition>,
}

struct SharedPartition {
    key: TopicIdPartition,
    /// Records that the member has got and not acknowledged.
    held: Vec<Offset>,
    asked: Option<(u64, Mono)>,
}

impl ShareMember {
    pub(crate) fn new(
        ctx: &mut NodeContext,
        index: usize,
        gateways: usize,
        topics: &[&str],
        keys: &Keys,
    ) -> Self {
        let partition = |key: &TopicIdPartition| SharedPartition {
            key: *key,
            held: Vec::new(),
            asked: None,
        };
        ShareMember {
            caller: Caller::new(ctx, index, gateways),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            id: ctx.number(),
            epoch: 0,
            beating: None,
            next_beat: Mono(0),
            partitions: keys.iter().map(partition).collect(),
        }
    }

    pub(super) fn describe(&self) -> String {
        let held = self.partitions.iter().map(|partition| partition.held.len());
        let (index, id, epoch) = (self.caller.index, self.id, self.epoch);
        format!(
            "\nshare member {index} {id} epoch {epoch} holds {:?}",
            held.collect::<Vec<_>>()
        )
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        if ctx.rng.one_in(CRASH_EVERY) {
            self.restart(ctx);
        }
        let is_late = |asked: &Option<(u64, Mono)>| asked.is_some_and(|(_, at)| now.since(at) > TIMEOUT);
        if is_late(&self.beating) || self.partitions.iter().any(|partition| is_late(&partition.asked)) {
            self.caller.reconnect(ctx);
            self.beating = None;
            for partition in &mut self.partitions {
                partition.asked = None;
            }
        }
        if self.beating.is_none() && now >= self.next_beat {
            let call = self.caller.send_request(ctx, self.heartbeat());
            self.beating = Some((call, now));
        }
        for partition in &mut self.partitions {
            if partition.asked.is_none() {
                let request = partition.next_request(ctx);
                let (key, member) = (partition.key, self.id);
                let call = self
                    .caller
                    .send_request(ctx, Request::Share { key, member, request });
                partition.asked = Some((call, now));
            }
        }
    }

    /// A new process. The gateway sometimes reports that the connection of the old one is gone.
    fn restart(&mut self, ctx: &mut NodeContext) {
        for partition in &mut self.partitions {
            if ctx.rng.one_in(2) {
                let (key, member, request) = (partition.key, self.id, ShareRequest::EndSession);
                self.caller
                    .send_request(ctx, Request::Share { key, member, request });
            }
            partition.held.clear();
            partition.asked = None;
        }
        self.id = ctx.number();
        self.epoch = 0;
        self.beating = None;
        self.next_beat = Mono(0);
    }

    fn heartbeat(&self) -> Request {
        let beat = ShareGroupHeartbeat {
            member_id: format!("s{}", self.id),
            member_epoch: self.epoch,
            client_id: "c".to_owned(),
            client_host: "/host".to_owned(),
            subscribed_topic_names: Some(self.topics.clone()),
            ..ShareGroupHeartbeat::default()
        };
        Request::Group {
            group: SHARE_GROUP.to_owned(),
            request: GroupRequest::Share(ShareGroupRequest::Heartbeat(beat)),
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &NodeContext, call: u64, answer: Answer) {
        let now = ctx.mono(self.caller.addr());
        if self.beating.take_if(|(asked, _)| *asked == call).is_some() {
            self.next_beat = now + Duration::from_millis(100);
            if let Answer::Group(Reply::ConsumerGroupHeartbeat(reply)) = answer {
                match reply.error {
                    ErrorCode::None => self.epoch = reply.member_epoch,
                    ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => self.epoch = 0,
                    _ => {}
                }
            }
            return;
        }
        let asked =
            |partition: &&mut SharedPartition| partition.asked.is_some_and(|(asked, _)| asked == call);
        if let Some(partition) = self.partitions.iter_mut().find(asked) {
            partition.asked = None;
            if let Answer::Shared(records) = answer {
                partition.held = records;
            }
        }
    }
}

impl SharedPartition {
    /// Acknowledges what it holds, or fetches. It forgets some records, whose locks expire.
    fn next_request(&mut self, ctx: &mut NodeContext) -> ShareRequest {
        let held = std::mem::take(&mut self.held);
        let records = held.into_iter().filter_map(|offset| match ctx.rng.index(20) {
            0 => None,
            1 | 2 => Some((offset, ShareRequest::RELEASE)),
            3 => Some((offset, ShareRequest::REJECT)),
            _ => Some((offset, ShareRequest::ACCEPT)),
        });
        let records: Vec<_> = records.collect();
        match records.is_empty() {
            true => ShareRequest::Fetch,
            false => ShareRequest::Acknowledge(records),
        }
    }
}
