//! Membership: joining, returning with an instance id (KIP-345), leaving, and expired sessions.

use std::cmp::Ordering;
use std::sync::Arc;

use strom_types::ErrorCode;

use super::group::ConsumerGroup;
use super::heartbeat::{JOIN, LEAVE_STATIC, Refusal};
use crate::assignor::Partitions;
use crate::context::Context;
use crate::departures::{Departure, DepartureCause};
use crate::event::ConsumerGroupHeartbeat;
use crate::record::{ConsumerGroupRecord, ConsumerMemberMetadata, CurrentAssignment, MemberState};
use crate::replies::{ConsumerGroupHeartbeatReply, Reply};

impl ConsumerGroup {
    /// Returns the id of a joining member. A known member that joins again has given up all its partitions.
    pub(super) fn admit(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &ConsumerGroupHeartbeat,
    ) -> Result<Arc<str>, Refusal> {
        let id: Arc<str> = if heartbeat.member_id.is_empty() {
            Arc::from(heartbeat.new_member_id.as_str())
        } else {
            Arc::from(heartbeat.member_id.as_str())
        };
        let instance_id = heartbeat.instance_id.as_deref();
        let holder = self.latest.static_members.holder(instance_id);
        if let Some(holder) = holder.filter(|holder| **holder != id).cloned() {
            let is_released = self
                .member(&holder)
                .is_none_or(|(_, member)| member.is_classic() || member.current.member_epoch == LEAVE_STATIC);
            if !is_released {
                return Err(Refusal::unreleased_instance(&holder));
            }
            self.replace_member(cx, &holder, &id);
        } else if !self.latest.members.contains_key(&id) {
            cx.check_capacity(self.latest.members.len(), cx.config.consumer.max_size)?;
        }
        Ok(id)
    }

    /// Checks that the request comes from a current member.
    pub(super) fn recognize(
        &self,
        heartbeat: &ConsumerGroupHeartbeat,
        owned: Option<&Partitions>,
    ) -> Result<Arc<str>, Refusal> {
        let (id, member) = self
            .check_member(&heartbeat.member_id, heartbeat.instance_id.as_deref())
            .map_err(Refusal::not_a_member)?;
        let current = &member.current;
        // The reply with the new epoch may have been lost. The member can then have only partitions that are
        // still its own. If it omits them, they are unchanged since its last report.
        let missed_answer = || {
            heartbeat.member_epoch == current.previous_member_epoch
                && owned.is_none_or(|owned| owned.iter().all(|p| current.held_since(p).is_some()))
        };
        match heartbeat.member_epoch.cmp(&current.member_epoch) {
            Ordering::Equal => Ok(Arc::clone(id)),
            Ordering::Less if missed_answer() => Ok(Arc::clone(id)),
            _ => Err(Refusal::fenced(current.member_epoch)),
        }
    }

    /// Returns the member. If the request names an instance id, it must be the member's.
    pub(super) fn check_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(&Arc<str>, &super::state::ConsumerGroupMember), ErrorCode> {
        self.latest.static_members.check(member_id, instance_id)?;
        self.member(member_id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// The new member inherits the old one's assignment, so that a restart moves no partitions.
    pub(super) fn replace_member(&mut self, cx: &mut Context<'_>, old_id: &Arc<str>, new_id: &Arc<str>) {
        let Some(old) = self.latest.members.get(old_id).cloned() else {
            return;
        };
        let cause = match old.current.member_epoch {
            LEAVE_STATIC => DepartureCause::Left,
            _ => DepartureCause::Fenced,
        };
        self.record_departure(cx, old_id, cause, "");
        self.write_removal(cx, old_id);
        self.write_member(new_id, ConsumerMemberMetadata::clone(&old.metadata));
        self.write(ConsumerGroupRecord::Target {
            member_id: Arc::clone(new_id),
            value: Some(old.target),
        });
        // The old process has ended, so it no longer has to revoke partitions.
        let current = CurrentAssignment {
            member_epoch: JOIN,
            previous_member_epoch: JOIN,
            state: MemberState::Stable,
            assigned: old.current.assigned.clone(),
            ..CurrentAssignment::default()
        };
        self.write_current(new_id, current);
    }

    pub(super) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &ConsumerGroupHeartbeat,
    ) -> Result<Reply, Refusal> {
        let (id, member) = self
            .check_member(&heartbeat.member_id, heartbeat.instance_id.as_deref())
            .map_err(Refusal::not_a_member)?;
        let (id, current) = (Arc::clone(id), Arc::clone(&member.current));
        if heartbeat.member_epoch == LEAVE_STATIC {
            // The member keeps its partitions until it returns or its session expires.
            let current = CurrentAssignment {
                member_epoch: LEAVE_STATIC,
                previous_member_epoch: current.member_epoch,
                state: MemberState::Stable,
                pending_revocation: [].into(),
                ..CurrentAssignment::clone(&current)
            };
            self.write_current(&id, current);
        } else {
            self.remove_member(cx, &id, DepartureCause::Left, "");
        }
        Ok(ConsumerGroupHeartbeatReply::left(id, heartbeat.member_epoch))
    }

    fn record_departure(&self, cx: &mut Context<'_>, member_id: &str, cause: DepartureCause, reason: &str) {
        if let Some((_, member)) = self.member(member_id) {
            let (metadata, current) = (&member.metadata, &member.current);
            let partitions = current.assigned.keys().chain(current.pending_revocation.keys());
            let departure = Departure::new(cx.now, cause, &metadata.client_id, &metadata.client_host);
            cx.departures.record(
                &self.id,
                departure.with_reason(reason).with_partitions(partitions.copied()),
            );
        }
    }

    pub(super) fn remove_member(
        &mut self,
        cx: &mut Context<'_>,
        member_id: &Arc<str>,
        cause: DepartureCause,
        reason: &str,
    ) {
        self.record_departure(cx, member_id, cause, reason);
        self.write_removal(cx, member_id);
        self.draft.needs_epoch = true;
    }

    /// Returns whether a member was removed.
    pub(crate) fn on_session_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) -> bool {
        let is_member = self.latest.members.contains_key(member_id);
        if is_member {
            self.remove_member(cx, member_id, DepartureCause::SessionTimeout, "");
        }
        is_member
    }

    /// Removes a member that delays the others for too long.
    pub(crate) fn on_rebalance_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        let is_late = self.member(member_id).is_some_and(|(_, member)| {
            member.is_classic() || member.current.state == MemberState::UnrevokedPartitions
        });
        if is_late {
            self.remove_member(cx, member_id, DepartureCause::RebalanceTimeout, "");
        }
    }
}
