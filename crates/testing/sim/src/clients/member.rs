//! A member of a consumer group with the classic protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use strom_groups::{
    Heartbeat, JoinGroup, JoinGroupReply, JoinedMember, LeaveGroup, LeavingMember, MemberAssignment,
    OffsetCommit, OffsetCommitPartition, Protocol, Reply, RequestedOffset, SyncGroup,
};
use strom_types::{ErrorCode, LeaderEpoch, Mono, Offset};

use super::{Caller, Keys, TIMEOUT};
use crate::history::Operation;
use crate::message::{Answer, GroupRequest, Request};
use crate::node_context::NodeContext;

pub(crate) const GROUP: &str = "g";
pub(crate) const TOPIC: &str = "a";
const SESSION_MS: i32 = 900;
const REBALANCE_MS: i32 = 1500;
const BEAT_EVERY: Duration = Duration::from_millis(150);
const COMMIT_EVERY: Duration = Duration::from_millis(250);
/// Timeout of JoinGroup and SyncGroup, which wait for other members.
const PARKED_MAX: Duration = Duration::from_millis(4000);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Phase {
    Out,
    Joining,
    /// Has joined. The leader has the assignments for SyncGroup.
    Joined(Vec<MemberAssignment>),
    Syncing,
    Synced,
    Finding,
    Reading,
}

/// A commit in flight: the call, its offsets, and when it was sent.
type Committing = (u64, Vec<(i32, Offset)>, Mono);

pub(crate) struct Member {
    caller: Caller,
    keys: Keys,
    phase: Phase,
    member_id: String,
    generation: i32,
    suffix: u64,
    assigned: Vec<i32>,
    positions: BTreeMap<i32, Offset>,
    committed: BTreeMap<i32, Offset>,
    /// The call that the current phase waits for.
    asked: Option<(u64, Mono)>,
    fetching: Option<(u64, i32, Mono)>,
    beating: Option<(u64, Mono)>,
    committing: Option<Committing>,
    next_beat: Mono,
    next_commit: Mono,
    /// Rejoins the group once no commit is in flight.
    must_rejoin: bool,
    pause_until: Mono,
    turn: usize,
}

impl Member {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, gateways: usize, keys: &Keys) -> Self {
        Member {
            caller: Caller::new(ctx, index, gateways),
            keys: keys.clone(),
            phase: Phase::Out,
            member_id: String::new(),
            generation: -1,
            suffix: 0,
            assigned: Vec::new(),
            positions: BTreeMap::new(),
            committed: BTreeMap::new(),
            asked: None,
            fetching: None,
            beating: None,
            committing: None,
            next_beat: Mono(0),
            next_commit: Mono(0),
            must_rejoin: false,
            pause_until: Mono(0),
            turn: 0,
        }
    }

    pub(crate) fn generation(&self) -> Option<i32> {
        (self.phase == Phase::Reading).then_some(self.generation)
    }

    /// Committed offsets of the assigned partitions.
    pub(crate) fn progress(&self) -> impl Iterator<Item = (i32, Offset)> + '_ {
        self.assigned
            .iter()
            .map(|partition| (*partition, self.committed.get(partition).copied().unwrap_or(0)))
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "\nmember {} {:?} {} generation {} assigned {:?} committed {:?} asked {:?} committing {:?}",
            self.caller.index,
            self.phase,
            self.member_id,
            self.generation,
            self.assigned,
            self.committed,
            self.asked,
            self.committing
        )
    }

    /// The process ends without leaving the group.
    pub(crate) fn crash(&mut self) {
        self.forget();
    }

    fn forget(&mut self) {
        self.member_id.clear();
        self.rejoin();
    }

    fn rejoin(&mut self) {
        self.phase = Phase::Out;
        self.asked = None;
        self.fetching = None;
        self.beating = None;
        self.committing = None;
        self.must_rejoin = false;
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.caller.addr());
        self.expire_requests(ctx, now);
        if now < self.pause_until || self.asked.is_some() {
            return;
        }
        match std::mem::replace(&mut self.phase, Phase::Out) {
            Phase::Out => self.join(ctx, now),
            Phase::Joined(assignments) => self.sync(ctx, now, assignments),
            Phase::Synced => self.find(ctx, now),
            Phase::Reading => {
                self.phase = Phase::Reading;
                self.read(ctx, now);
            }
            other => self.phase = other,
        }
    }

    fn expire_requests(&mut self, ctx: &mut NodeContext, now: Mono) {
        let parked = matches!(self.phase, Phase::Joining | Phase::Syncing);
        let limit = if parked { PARKED_MAX } else { TIMEOUT };
        if self.asked.is_some_and(|(_, at)| now.since(at) > limit) {
            self.caller.reconnect(ctx);
            self.forget();
        }
        if self
            .committing
            .as_ref()
            .is_some_and(|(_, _, at)| now.since(*at) > TIMEOUT)
        {
            // The offsets may still be written later. A new member id, and so a new generation, prevents that.
            self.caller.reconnect(ctx);
            self.forget();
        }
        if self.fetching.is_some_and(|(_, _, at)| now.since(at) > TIMEOUT) {
            self.fetching = None;
            self.caller.reconnect(ctx);
        }
        if self.beating.is_some_and(|(_, at)| now.since(at) > TIMEOUT) {
            self.beating = None;
        }
    }

    fn send_request(&mut self, ctx: &mut NodeContext, request: GroupRequest) -> u64 {
        let group = GROUP.to_owned();
        self.caller.send_request(ctx, Request::Group { group, request })
    }

    fn join(&mut self, ctx: &mut NodeContext, now: Mono) {
        self.suffix += 1;
        let name = format!("c{}", self.caller.index);
        let join = JoinGroup {
            group_id: GROUP.to_owned(),
            member_id: self.member_id.clone(),
            client_id: name,
            client_host: "/host".to_owned(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol {
                name: "range".to_owned(),
                metadata: Bytes::new(),
            }],
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            require_known_member_id: true,
            supports_skipping_assignment: true,
            member_id_suffix: self.suffix.to_string(),
            ..JoinGroup::default()
        };
        self.phase = Phase::Joining;
        let call = self.send_request(ctx, GroupRequest::Join(join));
        self.asked = Some((call, now));
    }

    fn sync(&mut self, ctx: &mut NodeContext, now: Mono, assignments: Vec<MemberAssignment>) {
        let sync = SyncGroup {
            group_id: GROUP.to_owned(),
            member_id: self.member_id.clone(),
            generation: self.generation,
            protocol_type: Some("consumer".to_owned()),
            assignments,
            ..SyncGroup::default()
        };
        self.phase = Phase::Syncing;
        let call = self.send_request(ctx, GroupRequest::Sync(sync));
        self.asked = Some((call, now));
    }

    fn find(&mut self, ctx: &mut NodeContext, now: Mono) {
        let partitions = self.assigned.iter().map(|partition| RequestedOffset {
            topic: TOPIC.to_owned(),
            topic_id: strom_types::TopicId::ZERO,
            partition: *partition,
        });
        let partitions = partitions.collect();
        self.phase = Phase::Finding;
        let call = self.send_request(ctx, GroupRequest::Offsets(partitions));
        self.asked = Some((call, now));
        ctx.record(self.caller.index, Operation::AskCommitted { asked: call });
    }

    fn read(&mut self, ctx: &mut NodeContext, now: Mono) {
        if self.must_rejoin && self.committing.is_none() {
            return self.rejoin();
        }
        if self.beating.is_none() && now >= self.next_beat {
            self.next_beat = now + BEAT_EVERY;
            let heartbeat = Heartbeat {
                group_id: GROUP.to_owned(),
                member_id: self.member_id.clone(),
                generation: self.generation,
                ..Heartbeat::default()
            };
            let call = self.send_request(ctx, GroupRequest::Heartbeat(heartbeat));
            self.beating = Some((call, now));
        }
        if self.committing.is_none() && now >= self.next_commit && !self.must_rejoin {
            self.next_commit = now + COMMIT_EVERY;
            self.commit(ctx, now);
        }
        if self.fetching.is_none() && !self.assigned.is_empty() && !self.must_rejoin {
            self.turn += 1;
            let partition = self
                .assigned
                .get(self.turn % self.assigned.len())
                .copied()
                .unwrap_or(0);
            let key = usize::try_from(partition)
                .ok()
                .and_then(|at| self.keys.get(at))
                .copied();
            if let Some(key) = key {
                let request = Request::Fetch {
                    key,
                    offset: self.positions.get(&partition).copied().unwrap_or(0),
                    epoch: None,
                    last_epoch: LeaderEpoch::NONE,
                    read_committed: false,
                };
                let call = self.caller.send_request(ctx, request);
                self.fetching = Some((call, partition, now));
            }
        }
    }

    fn commit(&mut self, ctx: &mut NodeContext, now: Mono) {
        let news = self.positions.iter().filter(|(partition, position)| {
            self.committed
                .get(partition)
                .is_none_or(|committed| committed < position)
        });
        let news: Vec<(i32, Offset)> = news
            .map(|(partition, position)| (*partition, *position))
            .collect();
        if news.is_empty() {
            return;
        }
        let partition = |(partition, offset): &(i32, Offset)| OffsetCommitPartition {
            topic: TOPIC.to_owned(),
            topic_id: strom_types::TopicId::ZERO,
            partition: *partition,
            offset: *offset,
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
        };
        for (partition, offset) in &news {
            let operation = Operation::Commit {
                group: GROUP.to_owned(),
                partition: *partition,
                offset: *offset,
            };
            ctx.record(self.caller.index, operation);
        }
        let commit = OffsetCommit {
            group_id: GROUP.to_owned(),
            member_id: self.member_id.clone(),
            generation: self.generation,
            partitions: news.iter().map(partition).collect(),
            retention_ms: -1,
            ..OffsetCommit::default()
        };
        let call = self.send_request(ctx, GroupRequest::Commit(commit));
        self.committing = Some((call, news, now));
    }

    /// Leaves the group.
    pub(crate) fn leave(&mut self, ctx: &mut NodeContext) {
        if self.phase != Phase::Reading || self.committing.is_some() {
            return;
        }
        let leave = LeaveGroup {
            group_id: GROUP.to_owned(),
            members: vec![LeavingMember {
                member_id: self.member_id.clone(),
                ..LeavingMember::default()
            }],
        };
        self.send_request(ctx, GroupRequest::Leave(leave));
        self.forget();
    }

    pub(super) fn handle_answer(&mut self, ctx: &mut NodeContext, call: u64, answer: Answer) {
        if self.asked.take_if(|(asked, _)| *asked == call).is_some() {
            self.handle_awaited(ctx, call, answer);
        } else if self.beating.take_if(|(asked, _)| *asked == call).is_some() {
            if let Answer::Group(Reply::Heartbeat(code)) = answer {
                self.handle_code(code);
            }
        } else if let Some((_, news, _)) = self.committing.take_if(|(asked, _, _)| *asked == call) {
            self.handle_commit(ctx, news, &answer);
        } else if let Some((_, partition, _)) = self.fetching.take_if(|(asked, _, _)| *asked == call) {
            self.handle_records(ctx, partition, answer);
        }
    }

    fn handle_awaited(&mut self, ctx: &mut NodeContext, call: u64, answer: Answer) {
        let now = ctx.mono(self.caller.addr());
        match (self.phase.clone(), answer) {
            (Phase::Joining, Answer::Group(Reply::JoinGroup(join))) => self.handle_join(&join),
            (Phase::Syncing, Answer::Group(Reply::SyncGroup(sync))) if sync.error.is_none() => {
                self.assigned = sync
                    .assignment
                    .iter()
                    .map(|partition| i32::from(*partition))
                    .collect();
                self.phase = Phase::Synced;
            }
            (Phase::Syncing, Answer::Group(Reply::SyncGroup(sync))) => {
                self.phase = Phase::Out;
                if sync.error == ErrorCode::UnknownMemberId {
                    self.forget();
                }
            }
            (Phase::Finding, Answer::Offsets(found)) => self.handle_offsets(ctx, call, &found),
            (Phase::Finding, _) => self.phase = Phase::Synced,
            // The coordinator may know this member. It joins again with the same id.
            _ => self.phase = Phase::Out,
        }
        self.pause_until = now + Duration::from_millis(ctx.rng.range(5, 60));
        self.next_beat = now;
    }

    fn handle_join(&mut self, join: &JoinGroupReply) {
        match join.error {
            ErrorCode::None => {
                self.member_id = join.member_id.to_string();
                self.generation = join.generation;
                self.phase = Phase::Joined(self.assign(&join.members));
            }
            ErrorCode::MemberIdRequired => {
                self.member_id = join.member_id.to_string();
                self.phase = Phase::Out;
            }
            ErrorCode::UnknownMemberId => self.forget(),
            _ => self.phase = Phase::Out,
        }
    }

    /// The leader assigns the partitions to the members.
    fn assign(&self, members: &[JoinedMember]) -> Vec<MemberAssignment> {
        let dealt = |at: usize| -> Bytes {
            let own = (0..self.keys.len()).filter(|partition| partition % members.len().max(1) == at);
            own.filter_map(|partition| u8::try_from(partition).ok()).collect()
        };
        let one = |(at, member): (usize, &JoinedMember)| MemberAssignment {
            member_id: member.member_id.to_string(),
            assignment: dealt(at),
        };
        members.iter().enumerate().map(one).collect()
    }

    fn handle_offsets(&mut self, ctx: &mut NodeContext, asked: u64, found: &[(i32, Offset)]) {
        self.positions.clear();
        self.committed.clear();
        for (partition, offset) in found {
            let operation = Operation::FoundCommitted {
                asked,
                group: GROUP.to_owned(),
                partition: *partition,
                offset: *offset,
            };
            ctx.record(self.caller.index, operation);
            let offset = (*offset).max(0);
            self.positions.insert(*partition, offset);
            self.committed.insert(*partition, offset);
            let key = usize::try_from(*partition)
                .ok()
                .and_then(|at| self.keys.get(at))
                .copied();
            if let Some(key) = key {
                ctx.record(self.caller.index, Operation::Seek { key, offset });
            }
        }
        self.phase = Phase::Reading;
    }

    fn handle_records(&mut self, ctx: &mut NodeContext, partition: i32, answer: Answer) {
        let key = usize::try_from(partition)
            .ok()
            .and_then(|at| self.keys.get(at))
            .copied();
        if let (Answer::Fetched { entries, .. }, Some(key)) = (answer, key) {
            for (offset, entry) in entries {
                let id = entry.id;
                ctx.record(self.caller.index, Operation::Poll { key, offset, id });
                self.positions.insert(partition, offset + 1);
            }
        }
    }

    fn handle_commit(&mut self, ctx: &mut NodeContext, news: Vec<(i32, Offset)>, answer: &Answer) {
        let codes = match answer {
            Answer::Group(Reply::OffsetCommit(codes)) => codes.as_slice(),
            _ => return self.forget(),
        };
        for ((partition, offset), code) in news.into_iter().zip(codes) {
            if code.is_none() {
                self.committed.insert(partition, offset);
                let operation = Operation::Committed {
                    group: GROUP.to_owned(),
                    partition,
                    offset,
                };
                ctx.record(self.caller.index, operation);
            } else {
                self.handle_code(*code);
            }
        }
    }

    fn handle_code(&mut self, code: ErrorCode) {
        match code {
            ErrorCode::None => {}
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => self.must_rejoin = true,
            ErrorCode::UnknownMemberId => self.forget(),
            // Without a commit in flight it can rejoin at once. Otherwise it waits for the outcome of the commit.
            _ if self.phase == Phase::Reading && self.committing.is_none() => self.forget(),
            _ => {}
        }
    }
}
