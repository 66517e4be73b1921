//! JoinGroup: which members may join (KIP-62, KIP-345, KIP-394).

use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::group::ClassicGroup;
use super::state::ClassicState;
use crate::classic_group_member::{ClassicGroupMember, protocols_bytes};
use crate::context::Context;
use crate::event::JoinGroup;
use crate::replies::{JoinGroupReply, Reply};
use crate::timers::Timer;

pub(crate) fn join_bytes(join: &JoinGroup) -> usize {
    let id = join
        .member_id
        .len()
        .max(join.client_id.len() + 1 + join.member_id_suffix.len());
    id + join.client_id.len()
        + join.client_host.len()
        + join.group_id.len()
        + join.protocol_type.len()
        + 2 * join.group_instance_id.as_ref().map_or(0, String::len)
        + protocols_bytes(&join.protocols)
}

impl ClassicGroup {
    pub(crate) fn on_join(&mut self, cx: &mut Context<'_>, request: RequestId, join: JoinGroup) {
        let member_id = join.member_id.as_str();
        if self.state == ClassicState::Dead {
            return cx.reply(
                request,
                JoinGroupReply::failed(ErrorCode::CoordinatorNotAvailable, member_id),
            );
        }
        let replaced = self.replaced_by(&join);
        if !self.is_within_size(cx, replaced) {
            self.evict(cx, member_id);
            self.maybe_complete_join(cx);
            return cx.reply(
                request,
                JoinGroupReply::failed(ErrorCode::GroupMaxSizeReached, ""),
            );
        }
        if !self.is_within_limits(cx, &join, replaced) {
            return cx.reply(
                request,
                JoinGroupReply::failed(ErrorCode::GroupMaxSizeReached, member_id),
            );
        }
        if !self.supports(&join.protocol_type, &join.protocols) {
            return cx.reply(
                request,
                JoinGroupReply::failed(ErrorCode::InconsistentGroupProtocol, member_id),
            );
        }
        if join.member_id.is_empty() {
            self.join_new(cx, request, join);
        } else {
            self.join_known(cx, request, join);
        }
    }

    /// The member that the joining one replaces: itself, or the one with its instance id.
    fn replaced_by(&self, join: &JoinGroup) -> Option<&ClassicGroupMember> {
        self.members.get(join.member_id.as_str()).or_else(|| {
            let instance_id = join.group_instance_id.as_deref()?;
            self.members.get(self.static_members.get(instance_id)?)
        })
    }

    /// Checks `group.max.size`.
    fn is_within_size(&self, cx: &Context<'_>, replaced: Option<&ClassicGroupMember>) -> bool {
        let size_max = cx.config.group_max_size;
        match self.state {
            ClassicState::Empty | ClassicState::Dead => true,
            // Only members that have already rejoined count, so the last ones to rejoin are refused.
            ClassicState::PreparingRebalance => {
                replaced.is_some_and(|member| member.join_request.is_some()) || self.joins_parked() < size_max
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                replaced.is_some() || self.members.len() < size_max
            }
        }
    }

    /// Checks the limits of the whole coordinator.
    fn is_within_limits(
        &self,
        cx: &Context<'_>,
        join: &JoinGroup,
        replaced: Option<&ClassicGroupMember>,
    ) -> bool {
        let limits = &cx.config.limits;
        let counted = replaced.is_some() || self.pending_join.contains(join.member_id.as_str());
        let bytes =
            (cx.usage.bytes + join_bytes(join)).saturating_sub(replaced.map_or(0, ClassicGroupMember::bytes));
        (counted || cx.usage.members < limits.all_members_max) && bytes <= limits.all_members_bytes_max
    }

    fn join_new(&mut self, cx: &mut Context<'_>, request: RequestId, join: JoinGroup) {
        let stem = join.group_instance_id.as_deref().unwrap_or(&join.client_id);
        let new_id: Arc<str> = Arc::from(format!("{stem}-{}", join.member_id_suffix));
        if self.members.contains_key(&new_id) || self.pending_join.contains(&new_id) {
            // The caller has passed a suffix that was used before.
            return cx.reply(request, JoinGroupReply::failed(ErrorCode::UnknownServerError, ""));
        }
        if let Some(instance_id) = join.group_instance_id.as_deref() {
            return match self.static_members.get(instance_id).cloned() {
                Some(old_id) => self.replace_static_member(cx, request, join, (old_id, new_id)),
                None => self.join_added(cx, request, join, new_id),
            };
        }
        if !join.require_known_member_id {
            return self.join_added(cx, request, join, new_id);
        }
        self.pending_join.insert(Arc::clone(&new_id));
        let timer = Timer::Session(Arc::clone(&self.id), Arc::clone(&new_id));
        cx.schedule(timer, join.session_timeout_ms);
        cx.reply(
            request,
            JoinGroupReply::failed(ErrorCode::MemberIdRequired, &new_id),
        );
    }

    fn join_known(&mut self, cx: &mut Context<'_>, request: RequestId, join: JoinGroup) {
        let instance_id = join.group_instance_id.as_deref();
        if instance_id.is_none() && self.pending_join.contains(join.member_id.as_str()) {
            let id = Arc::from(join.member_id.as_str());
            return self.join_added(cx, request, join, id);
        }
        if let Err(error) = self.check_member(&join.member_id, instance_id) {
            return cx.reply(request, JoinGroupReply::failed(error, &join.member_id));
        }
        let unchanged = self
            .members
            .get(join.member_id.as_str())
            .is_some_and(|member| member.protocols == join.protocols);
        let leads = self.is_leader(&join.member_id);
        match self.state {
            ClassicState::PreparingRebalance => self.join_updated(cx, request, join),
            // The member missed the reply to its JoinGroup and gets it again.
            ClassicState::CompletingRebalance if unchanged => {
                let members = if leads { self.joined_members() } else { Vec::new() };
                let reply = self.join_reply(&join.member_id, members);
                cx.reply(request, Reply::JoinGroup(reply));
            }
            ClassicState::CompletingRebalance => self.join_updated(cx, request, join),
            // The leader rejoins when topics have changed, which does not show in its metadata.
            ClassicState::Stable if leads || !unchanged => self.join_updated(cx, request, join),
            ClassicState::Stable => {
                let reply = self.join_reply(&join.member_id, Vec::new());
                cx.reply(request, Reply::JoinGroup(reply));
            }
            ClassicState::Empty | ClassicState::Dead => {
                let reply = JoinGroupReply::failed(ErrorCode::UnknownMemberId, &join.member_id);
                cx.reply(request, reply);
            }
        }
    }

    fn join_added(&mut self, cx: &mut Context<'_>, request: RequestId, join: JoinGroup, id: Arc<str>) {
        let reason = format!("adding member {id}; client reason: {}", join.reason);
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::from(join.protocol_type.as_str()));
        }
        if self.state == ClassicState::PreparingRebalance && self.initial_delay.is_some() {
            self.new_member_added = true;
        }
        self.add(ClassicGroupMember::from_join(Arc::clone(&id), join));
        self.park_join(cx, &id, request);
        let timer = Timer::Session(Arc::clone(&self.id), id);
        cx.schedule(timer, cx.config.new_member_join_timeout_ms);
        self.rebalance_or_complete_join(cx, &reason);
    }

    fn join_updated(&mut self, cx: &mut Context<'_>, request: RequestId, join: JoinGroup) {
        let reason = format!(
            "member {} rejoins; client reason: {}",
            join.member_id, join.reason
        );
        self.update_protocols(&join.member_id, join.protocols);
        if let Some(member) = self.members.get_mut(join.member_id.as_str()) {
            member.rebalance_timeout_ms = join.rebalance_timeout_ms;
            member.session_timeout_ms = join.session_timeout_ms;
        }
        self.park_join(cx, &join.member_id, request);
        self.rebalance_or_complete_join(cx, &reason);
    }
}
