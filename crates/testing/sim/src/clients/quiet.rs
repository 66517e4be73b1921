//! The only member of a group whose topic has no records, but is deleted and created again. It commits one offset for
//! each partition. When it returns after an absence, it must find its own offsets, and none of an earlier topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_groups::{OffsetCommit, OffsetCommitPartition, Reply, RequestedOffset};
use strom_types::{LeaderEpoch, Mono, Offset, TopicIdPartition};

use super::membership::Membership;
use super::renewer::TOPIC;
use super::{Caller, Connection, TIMEOUT};
use crate::history::Operation;
use crate::message::{Answer, GroupRequest, Request};
use crate::node_context::NodeContext;

pub(crate) const QUIET_GROUP: &str = "quiet";
/// Offsets must not expire if the group was empty for less than this. It is less than the retention, because the
/// brokers' clocks differ.
const KEPT_FOR: Duration = Duration::from_millis(2_500);

/// The state of a committed offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OffsetState {
    /// There is no offset, or it may have expired.
    Absent,
    /// The offset was read, or the commit was acknowledged.
    Committed,
}

pub(crate) struct QuietReader {
    caller: Caller,
    membership: Membership,
    /// The state of the offsets that it has requested.
    known: BTreeMap<TopicIdPartition, OffsetState>,
    /// The offset that it commits for each partition. It is always the same one.
    offsets: BTreeMap<TopicIdPartition, Offset>,
    asked: Option<(u64, TopicIdPartition, Mono)>,
    connection: Connection,
    /// The last time at which it was certainly a member.
    last_beat: Option<Mono>,
    /// Commits that may have expired, because the group may have been empty for too long.
    expired: BTreeSet<TopicIdPartition>,
    /// When it leaves or returns.
    turns_at: Mono,
    is_away: bool,
    pub load: bool,
}

impl QuietReader {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, gateways: usize) -> Self {
        QuietReader {
            caller: Caller::new(ctx, index, gateways),
            membership: Membership::new(ctx, QUIET_GROUP, TOPIC),
            known: BTreeMap::new(),
            offsets: BTreeMap::new(),
            asked: None,
            connection: Connection::default(),
            last_beat: None,
            expired: BTreeSet::new(),
            turns_at: Mono(0),
            is_away: true,
            load: true,
        }
    }

    pub(crate) fn is_away(&self) -> bool {
        self.is_away
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "\nquiet reader {} {} epoch {} away {} knows {:?} of {:?}",
            self.caller.index,
            self.membership.member_id,
            self.membership.epoch,
            self.is_away,
            self.known,
            self.membership.owned
        )
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        if now >= self.turns_at && (self.load || !self.is_away) {
            self.turn(ctx, now);
        }
        if self.is_away {
            return;
        }
        if self.asked.is_some_and(|(.., at)| now.since(at) > TIMEOUT) {
            self.caller.reconnect(ctx);
        }
        if self.caller.connection(ctx) != self.connection {
            self.connection = self.caller.connection(ctx);
            self.asked = None;
            self.membership.lost_connection();
        }
        self.membership.advance(ctx, &mut self.caller);
        self.known.retain(|key, _| self.membership.owned.contains(key));
        if self.asked.is_none() && self.membership.epoch > 0 {
            self.send_request(ctx, now);
        }
    }

    /// Leaves or returns.
    fn turn(&mut self, ctx: &mut NodeContext, now: Mono) {
        self.is_away = !self.is_away;
        let stay_ms = if self.is_away { (50, 1_800) } else { (300, 6_000) };
        self.turns_at = now + Duration::from_millis(ctx.rng.range(stay_ms.0, stay_ms.1));
        self.asked = None;
        if self.is_away {
            if ctx.rng.one_in(2) {
                self.membership.leave(ctx, &self.caller);
            }
            self.known.clear();
            self.membership = Membership::new(ctx, QUIET_GROUP, TOPIC);
        }
    }

    fn send_request(&mut self, ctx: &mut NodeContext, now: Mono) {
        let owned = self.membership.owned.iter();
        let next = owned.map(|key| (*key, self.known.get(key).copied()));
        let mut open = next.filter(|(_, known)| *known != Some(OffsetState::Committed));
        let Some((key, known)) = open.next() else { return };
        let request = match known {
            None => GroupRequest::StableOffsets {
                partitions: vec![RequestedOffset {
                    topic: TOPIC.to_owned(),
                    topic_id: key.topic_id,
                    partition: key.partition,
                }],
                member: (self.membership.member_id.clone(), self.membership.epoch),
            },
            Some(_) => GroupRequest::Commit(self.commit(ctx, key)),
        };
        let group = QUIET_GROUP.to_owned();
        let call = self.caller.send_request(ctx, Request::Group { group, request });
        self.asked = Some((call, key, now));
        if known.is_none() {
            ctx.record(self.caller.index, Operation::AskCommitted { asked: call });
        }
    }

    fn commit(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) -> OffsetCommit {
        let number = Offset::try_from(ctx.number()).unwrap_or(Offset::MAX);
        let offset = *self.offsets.entry(key).or_insert(number);
        OffsetCommit {
            group_id: QUIET_GROUP.to_owned(),
            member_id: self.membership.member_id.clone(),
            generation: self.membership.epoch,
            partitions: vec![OffsetCommitPartition {
                topic: TOPIC.to_owned(),
                topic_id: key.topic_id,
                partition: key.partition,
                offset,
                leader_epoch: LeaderEpoch::NONE,
                metadata: String::new(),
            }],
            retention_ms: -1,
            ..OffsetCommit::default()
        }
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: &Answer) {
        if self.membership.handle_answer(ctx, &self.caller, call, answer) {
            let now = ctx.mono(self.caller.addr());
            let last = self.last_beat;
            self.last_beat = self.membership.last_beat.or(last);
            if self.last_beat != last && last.is_some_and(|last| now.since(last) >= KEPT_FOR) {
                self.expired.extend(self.offsets.keys());
            }
        } else if let Some((_, key, _)) = self.asked.take_if(|(asked, ..)| *asked == call) {
            match answer {
                Answer::Offsets(found) => {
                    let offset = found.first().map_or(-1, |(_, offset)| *offset);
                    self.found(ctx, call, key, offset);
                }
                Answer::Group(Reply::OffsetCommit(codes)) if codes.iter().all(|code| code.is_none()) => {
                    self.record(ctx, key, |group, partition, offset| Operation::Committed {
                        group,
                        partition,
                        offset,
                    });
                }
                _ => {}
            }
        }
        self.wake(ctx);
    }

    fn found(&mut self, ctx: &mut NodeContext, asked: u64, key: TopicIdPartition, offset: Offset) {
        let own = self.offsets.get(&key).copied();
        if offset >= 0 && Some(offset) != own {
            let what = format!("{key}: the group finds {offset}, which it has not committed there");
            return ctx.invariants.fail(format!("ForeignOffset: {what}"));
        }
        // The offsets of a deleted topic are deleted too, which the member may not know yet.
        let is_deleted = ctx.invariants.image.topic(key.topic_id).is_none();
        if offset < 0 && (is_deleted || self.expired.contains(&key)) {
            self.known.insert(key, OffsetState::Absent);
            return;
        }
        self.expired.remove(&key);
        let known = if offset < 0 {
            OffsetState::Absent
        } else {
            OffsetState::Committed
        };
        self.known.insert(key, known);
        let operation = Operation::FoundCommitted {
            asked,
            group: history_name(key),
            partition: key.partition,
            offset,
        };
        ctx.record(self.caller.index, operation);
    }

    fn record(
        &mut self,
        ctx: &mut NodeContext,
        key: TopicIdPartition,
        operation: impl Fn(String, i32, Offset) -> Operation,
    ) {
        self.known.insert(key, OffsetState::Committed);
        self.expired.remove(&key);
        if let Some(offset) = self.offsets.get(&key) {
            ctx.record(
                self.caller.index,
                operation(history_name(key), key.partition, *offset),
            );
        }
    }
}

/// The group's name in the history. It contains the topic id, since the offsets of each topic are checked separately.
fn history_name(key: TopicIdPartition) -> String {
    format!("{QUIET_GROUP} of {}", key.topic_id)
}
