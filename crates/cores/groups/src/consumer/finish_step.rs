//! The end of a step: a new epoch and assignment if something has changed, then the next move of every member that
//! waits for a reply. One append contains all of this.

use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::group::{ConsumerGroup, DeferredReply};
use super::reconcile::MemberReport;
use crate::context::Context;
use crate::event::Event;
use crate::modern_group::{Answers, GroupTransition, ParkedEvent};
use crate::record::{CurrentAssignment, MemberState};
use crate::replies::{ConsumerGroupHeartbeatReply, Reply};
use crate::timers::Timer;

/// Heartbeat interval of a member that waits for partitions. Nobody reads them until the member asks again.
/// librdkafka also uses the interval as the timeout of its request, so a short stall makes it miss a reply.
pub(crate) const WAITING_HEARTBEAT_MS: i32 = 1_000;

impl ConsumerGroup {
    pub(crate) fn finish_step(&mut self, cx: &mut Context<'_>) {
        if self.queue.is_writing() {
            return;
        }
        if std::mem::take(&mut self.may_have_missed_topics) {
            self.on_topics_changed(cx, None);
        }
        // This comes before a new epoch, which the classic members would not know as their generation.
        if let Some(downgrade) = self.downgrade(cx) {
            return self.append_downgrade(cx, downgrade);
        }
        if self.draft.needs_epoch {
            self.begin_epoch(cx);
        }
        let deferred = std::mem::take(&mut self.draft.replies);
        self.assign_if_due(cx);
        let answers: Answers = deferred
            .into_iter()
            .map(|deferred| self.answer(cx, deferred))
            .collect();
        self.append(cx, answers, GroupTransition::Unchanged);
    }

    /// Members that are joining will join the classic group.
    fn append_downgrade(&mut self, cx: &mut Context<'_>, transition: GroupTransition) {
        let mut answers = Answers::new();
        for deferred in std::mem::take(&mut self.draft.replies) {
            match deferred {
                DeferredReply::Join { request, join, .. } => {
                    let event = Event::JoinGroup(request, *join);
                    self.queue.park(ParkedEvent::Request(Box::new(event)));
                }
                deferred => answers.push(self.answer(cx, deferred)),
            }
        }
        self.append(cx, answers, transition);
    }

    pub(super) fn append(&mut self, cx: &mut Context<'_>, answers: Answers, transition: GroupTransition) {
        let draft = std::mem::take(&mut self.draft);
        self.queue.append(cx, &self.id, draft, answers, transition);
    }

    fn answer(&mut self, cx: &mut Context<'_>, deferred: DeferredReply) -> (RequestId, Reply) {
        match deferred {
            DeferredReply::Ready { request, reply } => (request, reply),
            DeferredReply::Join {
                request,
                join,
                report,
            } => (request, self.answer_join(cx, &join, &report)),
            DeferredReply::Heartbeat {
                request,
                member_id,
                current,
                report,
                is_full,
            } => {
                let reply = match self.advance(cx, &member_id, &report) {
                    Some(now) => {
                        let may_differ = self.may_have_other_partitions(&member_id, &report, &current, &now);
                        self.heartbeat_reply(cx, member_id, &now, is_full || may_differ)
                    }
                    None => ConsumerGroupHeartbeatReply::failed(ErrorCode::UnknownMemberId, None),
                };
                (request, reply)
            }
        }
    }

    /// Whether a member needs its assignment, which its heartbeat has changed from `before` to `now`.
    fn may_have_other_partitions(
        &mut self,
        member_id: &Arc<str>,
        report: &MemberReport,
        before: &CurrentAssignment,
        now: &CurrentAssignment,
    ) -> bool {
        let has_changed = !now.assigned.keys().eq(before.assigned.keys());
        if has_changed && now.member_epoch == before.member_epoch {
            self.unacknowledged.insert(Arc::clone(member_id));
        } else if (report.owned.as_ref()).is_some_and(|owned| owned.iter().eq(now.assigned.keys())) {
            self.unacknowledged.remove(member_id);
        }
        has_changed || self.unacknowledged.contains(member_id)
    }

    pub(super) fn heartbeat_reply(
        &self,
        cx: &Context<'_>,
        member_id: Arc<str>,
        current: &CurrentAssignment,
        with_assignment: bool,
    ) -> Reply {
        let interval_ms = cx.heartbeat_interval_ms(&self.id);
        let has_reached_target =
            current.state == MemberState::Stable && current.member_epoch == self.latest.epoch;
        Reply::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatReply {
            error: ErrorCode::None,
            error_message: None,
            member_id: Some(member_id),
            member_epoch: current.member_epoch,
            heartbeat_interval_ms: match has_reached_target {
                true => interval_ms,
                false => interval_ms.min(WAITING_HEARTBEAT_MS),
            },
            assignment: with_assignment.then(|| current.assigned.keys().copied().collect()),
        })
    }

    /// Moves a member as close to its target as it can get now. `None` if the member no longer exists.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        member_id: &Arc<str>,
        report: &MemberReport,
    ) -> Option<Arc<CurrentAssignment>> {
        let member = self.latest.members.get(member_id)?;
        let Some(next) = self.latest.reconcile(member_id, member, report, cx.topics) else {
            return Some(Arc::clone(&member.current));
        };
        let must_revoke = next.state == MemberState::UnrevokedPartitions;
        self.write_current(member_id, next);
        if must_revoke {
            self.expect_progress(cx, member_id);
        } else {
            let timer = Timer::Rebalance(Arc::clone(&self.id), Arc::clone(member_id));
            cx.timers.cancel(&timer);
        }
        self.member(member_id)
            .map(|(_, member)| Arc::clone(&member.current))
    }
}
