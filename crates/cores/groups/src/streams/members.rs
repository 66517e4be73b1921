//! Membership: joining, leaving and expired sessions, and how the coordinator drives the group.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::{StreamsGroup, member_tombstones};
use crate::consumer::Refusal;
use crate::context::Context;
use crate::event::StreamsGroupHeartbeat;
use crate::modern_group::{AppendQueue, ModernGroup, ParkedEvent};
use crate::record::{MemberState, StreamsTask};
use crate::replies::{Reply, StreamsGroupHeartbeatReply};
use crate::timers::Timer;

impl StreamsGroup {
    /// Returns the id of a joining member. A known member that joins again has given up all its tasks.
    pub(super) fn admit(&self, cx: &Context<'_>, member_id: &str) -> Result<Arc<str>, Refusal> {
        if let Some((id, _)) = self.member(member_id) {
            return Ok(Arc::clone(id));
        }
        cx.check_capacity(self.latest.members.len(), cx.config.streams.max_size)?;
        Ok(Arc::from(member_id))
    }

    /// Checks that the request comes from a current member.
    pub(super) fn recognize(
        &self,
        heartbeat: &StreamsGroupHeartbeat,
        owned: Option<&BTreeSet<StreamsTask>>,
    ) -> Result<Arc<str>, Refusal> {
        let (id, member) = self
            .member(&heartbeat.member_id)
            .ok_or_else(Refusal::unknown_member)?;
        let current = &member.current;
        // The reply with the new epoch may have been lost. The member can then have only tasks that it was assigned.
        let missed_answer = || {
            heartbeat.member_epoch == current.previous_member_epoch
                && owned.is_some_and(|owned| owned.iter().all(|task| current.assigned.contains_key(task)))
        };
        match heartbeat.member_epoch.cmp(&current.member_epoch) {
            Ordering::Equal => Ok(Arc::clone(id)),
            Ordering::Less if missed_answer() => Ok(Arc::clone(id)),
            _ => Err(Refusal::fenced(current.member_epoch)),
        }
    }

    pub(super) fn leave(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &StreamsGroupHeartbeat,
    ) -> Result<Reply, Refusal> {
        let (id, _) = self
            .member(&heartbeat.member_id)
            .ok_or_else(Refusal::unknown_member)?;
        let id = Arc::clone(id);
        if heartbeat.shuts_down_application {
            self.shutdown_requested_by.get_or_insert_with(|| Arc::clone(&id));
        }
        self.remove_member(cx, &id);
        let reply = StreamsGroupHeartbeatReply {
            member_id: id.to_string(),
            member_epoch: heartbeat.member_epoch,
            ..StreamsGroupHeartbeatReply::default()
        };
        Ok(Reply::StreamsGroupHeartbeat(Box::new(reply)))
    }

    fn remove_member(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        for record in member_tombstones(member_id) {
            self.write(record);
        }
        cx.timers.cancel_member(&self.id, member_id);
        self.draft.needs_epoch = true;
        self.bump_endpoint_epoch();
        if self.latest.members.is_empty() {
            self.shutdown_requested_by = None;
            self.first_assignment_at = None;
        }
    }
}

impl ModernGroup for StreamsGroup {
    fn queue(&self) -> &AppendQueue {
        &self.queue
    }

    fn queue_mut(&mut self) -> &mut AppendQueue {
        &mut self.queue
    }

    fn is_touched(&self) -> bool {
        !self.draft.is_empty()
    }

    fn renew_session(&self, cx: &mut Context<'_>, member_id: &str) {
        if let Some((id, _)) = self.member(member_id) {
            let timer = Timer::Session(Arc::clone(&self.id), Arc::clone(id));
            let timeout_ms = cx.streams_session_timeout_ms(&self.id);
            cx.schedule(timer, timeout_ms);
        }
    }

    fn on_session_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) -> bool {
        let is_member = self.latest.members.contains_key(member_id);
        if is_member {
            self.remove_member(cx, member_id);
        }
        is_member
    }

    /// Removes a member that delays the others for too long.
    fn on_rebalance_timer(&mut self, cx: &mut Context<'_>, member_id: &Arc<str>) {
        let member = self.latest.members.get(member_id);
        if member.is_some_and(|member| member.current.state == MemberState::UnrevokedPartitions) {
            self.remove_member(cx, member_id);
        }
    }

    fn on_topics_changed(&mut self, cx: &mut Context<'_>, changed: Option<&BTreeSet<&str>>) {
        if self.queue.is_writing() {
            return self.queue.park(ParkedEvent::Topics);
        }
        let topology = self.latest.topology.as_ref();
        let topics = topology.map_or_else(BTreeSet::new, |topology| topology.topics());
        let is_affected =
            changed.is_none_or(|changed| topics.iter().any(|topic| changed.contains(&***topic)));
        if is_affected {
            self.configured = None;
            self.draft.needs_epoch |= self.needs_new_epoch(cx);
        }
    }

    fn finish_step(&mut self, cx: &mut Context<'_>) {
        self.write_changes(cx);
    }
}
