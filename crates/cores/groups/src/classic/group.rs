//! A classic group: its members, those it waits for, and the protocols that they share (Kafka's `ClassicGroup`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_types::{AppendToken, ErrorCode, RequestId, WallMs};

use super::state::ClassicState;
use crate::classic_group_member::ClassicGroupMember;
use crate::context::Context;
use crate::effect::Effect;
use crate::record::Protocol;
use crate::replies::{JoinGroupReply, SyncGroupReply};
use crate::timers::Timer;
use crate::usage::Usage;

/// How long the first rebalance of an empty group waits for more members. It waits in steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InitialDelay {
    pub(crate) delay_ms: i32,
    pub(crate) remaining_ms: i32,
}

#[derive(Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: Arc<str>,
    pub(crate) state: ClassicState,
    pub(crate) state_since: Option<WallMs>,
    pub(crate) generation: i32,
    /// Members that come from a consumer group may be some epochs behind the generation until they join again.
    pub(crate) oldest_generation: i32,
    /// `None` = a simple group, which has offsets and no members.
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol: Option<Arc<str>>,
    pub(crate) leader: Option<Arc<str>>,
    pub(crate) members: BTreeMap<Arc<str>, ClassicGroupMember>,
    /// Member ids by instance id.
    pub(crate) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Ids returned with MEMBER_ID_REQUIRED whose members have not joined yet.
    pub(crate) pending_join: BTreeSet<Arc<str>>,
    /// Members of this generation that have not sent SyncGroup yet.
    pub(crate) pending_sync: BTreeSet<Arc<str>>,
    /// Set while the first rebalance of the empty group waits for more members.
    pub(crate) initial_delay: Option<InitialDelay>,
    pub(crate) new_member_added: bool,
    /// The pending append of this generation's assignment.
    pub(crate) assignment_append: Option<AppendToken>,
    /// Number of members that support each protocol.
    supported: BTreeMap<String, usize>,
    joins_parked: usize,
    bytes: usize,
}

impl ClassicGroup {
    pub(crate) fn new(id: Arc<str>) -> ClassicGroup {
        ClassicGroup {
            id,
            state: ClassicState::Empty,
            state_since: None,
            generation: 0,
            oldest_generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_join: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            initial_delay: None,
            new_member_added: false,
            assignment_append: None,
            supported: BTreeMap::new(),
            joins_parked: 0,
            bytes: 0,
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        Usage {
            members: self.members.len() + self.pending_join.len(),
            bytes: self.bytes,
        }
    }

    /// Whether the group has no state besides its id.
    pub(crate) fn is_pristine(&self) -> bool {
        self.state == ClassicState::Empty
            && self.generation == 0
            && self.protocol_type.is_none()
            && self.pending_join.is_empty()
    }

    /// Whether a request with this generation comes from a current member.
    pub(crate) fn is_current(&self, generation: i32) -> bool {
        (self.oldest_generation..=self.generation).contains(&generation)
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn joins_parked(&self) -> usize {
        self.joins_parked
    }

    pub(crate) fn all_members_joined(&self) -> bool {
        self.joins_parked == self.members.len() && self.pending_join.is_empty()
    }

    /// The longest rebalance timeout among the members.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members
            .values()
            .map(|member| member.rebalance_timeout_ms)
            .max()
            .unwrap_or(0)
            .max(0)
    }

    pub(crate) fn transition(&mut self, cx: &mut Context<'_>, to: ClassicState, reason: &str) {
        let from = std::mem::replace(&mut self.state, to);
        self.state_since = Some(cx.wall);
        if to != ClassicState::CompletingRebalance {
            self.assignment_append = None;
        }
        cx.effects.push(Effect::Transition {
            group: Arc::clone(&self.id),
            from: from.into(),
            to: to.into(),
            generation: self.generation,
            reason: reason.to_owned(),
        });
    }

    pub(crate) fn add(&mut self, member: ClassicGroupMember) {
        if let Some(instance_id) = &member.instance_id {
            self.static_members
                .insert(Arc::clone(instance_id), Arc::clone(&member.id));
        }
        if self.leader.is_none() {
            self.leader = Some(Arc::clone(&member.id));
        }
        self.pending_join.remove(&member.id);
        self.count_protocols(&member.protocols);
        self.bytes += member.bytes();
        self.joins_parked += usize::from(member.join_request.is_some());
        self.members.insert(Arc::clone(&member.id), member);
    }

    /// Removes the member. The caller has to handle its timers and parked requests.
    pub(crate) fn take(&mut self, member_id: &str) -> Option<ClassicGroupMember> {
        let member = self.members.remove(member_id);
        if let Some(member) = &member {
            self.uncount_protocols(&member.protocols);
            self.bytes = self.bytes.saturating_sub(member.bytes());
            self.joins_parked -= usize::from(member.join_request.is_some());
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
        member
    }

    /// Removes a member permanently. Its session timer is cancelled, and its parked requests get UNKNOWN_MEMBER_ID, so
    /// that a client that is still alive joins again.
    pub(crate) fn evict(&mut self, cx: &mut Context<'_>, member_id: &str) {
        cx.timers
            .cancel(&Timer::Session(Arc::clone(&self.id), Arc::from(member_id)));
        if let Some(member) = self.take(member_id) {
            refuse_parked(cx, &member, ErrorCode::UnknownMemberId, "");
        }
    }

    pub(crate) fn update_protocols(&mut self, member_id: &str, protocols: Vec<Protocol>) {
        self.count_protocols(&protocols);
        let Some(member) = self.members.get_mut(member_id) else {
            return self.uncount_protocols(&protocols);
        };
        self.bytes = self.bytes.saturating_sub(member.bytes());
        let old = std::mem::replace(&mut member.protocols, protocols);
        self.bytes += member.bytes();
        self.uncount_protocols(&old);
    }

    pub(crate) fn set_assignment(&mut self, member_id: &str, assignment: Bytes) {
        if let Some(member) = self.members.get_mut(member_id) {
            self.bytes = self.bytes.saturating_sub(member.assignment.len()) + assignment.len();
            member.assignment = assignment;
        }
    }

    /// Parks a JoinGroup. If one is parked already, the client has given up on it and sent this one.
    pub(crate) fn park_join(&mut self, cx: &mut Context<'_>, member_id: &str, request: RequestId) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        match member.join_request.replace(request) {
            Some(old) => cx.reply(
                old,
                JoinGroupReply::failed(ErrorCode::RebalanceInProgress, member_id),
            ),
            None => self.joins_parked += 1,
        }
    }

    pub(crate) fn take_join(&mut self, member_id: &str) -> Option<RequestId> {
        let request = self.members.get_mut(member_id)?.join_request.take()?;
        self.joins_parked -= 1;
        Some(request)
    }

    pub(crate) fn take_sync(&mut self, member_id: &str) -> Option<RequestId> {
        self.members.get_mut(member_id)?.sync_request.take()
    }

    /// Starts or restarts the member's session.
    pub(crate) fn renew_session(&self, cx: &mut Context<'_>, member_id: &str) {
        if let Some(member) = self.members.get(member_id) {
            let timer = Timer::Session(Arc::clone(&self.id), Arc::clone(&member.id));
            cx.schedule(timer, member.session_timeout_ms);
        }
    }

    /// Checks that the member belongs to the group, and that a static member still has its instance id.
    pub(crate) fn check_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(holder) if &**holder != member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Whether a member with these protocols may join.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.state == ClassicState::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|protocol| {
                self.supported.get(&protocol.name).copied().unwrap_or(0) == self.members.len()
            })
    }

    /// The protocol with the most votes among those that all members support. In a tie, the first one by name.
    pub(crate) fn select_protocol(&self) -> Option<Arc<str>> {
        let size = self.members.len();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for name in self
            .members
            .values()
            .filter_map(|member| member.vote(&self.supported, size))
        {
            *votes.entry(name).or_default() += 1;
        }
        votes
            .into_iter()
            .max_by(|(a_name, a), (b_name, b)| a.cmp(b).then_with(|| b_name.cmp(a_name)))
            .map(|(name, _)| Arc::from(name))
    }

    fn count_protocols(&mut self, protocols: &[Protocol]) {
        for protocol in protocols {
            *self.supported.entry(protocol.name.clone()).or_default() += 1;
        }
    }

    fn uncount_protocols(&mut self, protocols: &[Protocol]) {
        for protocol in protocols {
            if let Some(count) = self.supported.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(&protocol.name);
                }
            }
        }
    }
}

/// Replies to the parked requests of a member that has left the group.
pub(crate) fn refuse_parked(
    cx: &mut Context<'_>,
    member: &ClassicGroupMember,
    error: ErrorCode,
    join_member_id: &str,
) {
    if let Some(request) = member.join_request {
        cx.reply(request, JoinGroupReply::failed(error, join_member_id));
    }
    if let Some(request) = member.sync_request {
        cx.reply(request, SyncGroupReply::failed(error));
    }
}
