//! ConsumerGroupHeartbeat: the changes that a heartbeat makes to its member. The reply is completed at the end of the
//! step.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::group::{ConsumerGroup, DeferredReply};
use super::reconcile::MemberReport;
use super::topic_pattern::TopicPattern;
use crate::assignor::Partitions;
use crate::context::Context;
use crate::event::ConsumerGroupHeartbeat;
use crate::record::{ConsumerMemberMetadata, ResolvedRegex};
use crate::replies::{ConsumerGroupHeartbeatReply, Reply};

/// Member epochs with special meanings.
pub(crate) const JOIN: i32 = 0;
pub(super) const LEAVE: i32 = -1;
/// A static member leaves and may return.
pub(crate) const LEAVE_STATIC: i32 = -2;

/// A compiled regular expression and the topics that it matches.
pub(crate) type ResolvedPattern = (ResolvedRegex, TopicPattern);

/// Why a request is refused.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) error: ErrorCode,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(error: ErrorCode, message: impl Into<String>) -> Refusal {
        let message = message.into();
        Refusal { error, message }
    }

    pub(crate) fn unknown_member() -> Refusal {
        Refusal::new(
            ErrorCode::UnknownMemberId,
            "the member does not belong to the group",
        )
    }

    /// For a member that the group does not know, or no longer knows.
    pub(crate) fn not_a_member(error: ErrorCode) -> Refusal {
        match error {
            ErrorCode::FencedInstanceId => {
                Refusal::new(error, "the instance id belongs to another member now")
            }
            _ => Refusal::unknown_member(),
        }
    }

    pub(crate) fn unreleased_instance(holder: &str) -> Refusal {
        let message = format!("the instance id belongs to member {holder}, which has not left");
        Refusal::new(ErrorCode::UnreleasedInstanceId, message)
    }

    /// The member has sent another epoch than this one.
    pub(crate) fn fenced(member_epoch: i32) -> Refusal {
        let message = format!("the member's epoch is {member_epoch}");
        Refusal::new(ErrorCode::FencedMemberEpoch, message)
    }

    pub(crate) fn reply(self) -> Reply {
        ConsumerGroupHeartbeatReply::failed(self.error, Some(self.message))
    }
}

impl ConsumerGroup {
    pub(crate) fn on_heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        heartbeat: ConsumerGroupHeartbeat,
        regex: Option<ResolvedPattern>,
    ) -> Result<DeferredReply, Refusal> {
        if matches!(heartbeat.member_epoch, LEAVE | LEAVE_STATIC) {
            let reply = self.leave(cx, &heartbeat)?;
            return Ok(DeferredReply::Ready { request, reply });
        }
        let added = regex.as_ref().map_or(0, |(_, pattern)| pattern.bytes());
        if added > 0 && cx.usage.bytes.saturating_add(added) > cx.config.limits.all_members_bytes_max {
            return Err(Refusal::new(
                ErrorCode::GroupMaxSizeReached,
                "the regular expression exceeds the coordinator's memory limit",
            ));
        }
        let owned = heartbeat.owned_partitions.as_ref();
        let owned: Option<Partitions> = owned.map(|owned| owned.iter().copied().collect());
        let is_joining = heartbeat.member_epoch == JOIN;
        let member_id = match is_joining {
            true => self.admit(cx, &heartbeat)?,
            false => self.recognize(&heartbeat, owned.as_ref())?,
        };
        let current = self
            .latest
            .members
            .get(&member_id)
            .map(|member| Arc::clone(&member.current))
            .unwrap_or_default();
        let is_full = is_joining
            || heartbeat.rebalance_timeout_ms >= 0
                && owned.is_some()
                && (heartbeat.subscribed_topic_names.is_some() || heartbeat.subscribed_topic_regex.is_some());
        let has_missed_reply = !is_joining && heartbeat.member_epoch < current.member_epoch;
        let has_resubscribed = self.update_member(&member_id, heartbeat, regex);
        // The member only catches up. After another step, it would be fenced if it missed that reply as well. Its session
        // is not renewed, so a member that never receives its new epoch cannot keep its partitions.
        if has_missed_reply {
            let reply = self.heartbeat_reply(cx, member_id, &current, true);
            return Ok(DeferredReply::Ready { request, reply });
        }
        self.renew_session(cx, &member_id);
        Ok(DeferredReply::Heartbeat {
            request,
            member_id,
            current,
            report: MemberReport {
                owned,
                has_resubscribed,
            },
            is_full,
        })
    }

    /// Applies the request to the member's metadata. Returns whether the subscription has changed.
    fn update_member(
        &mut self,
        member_id: &Arc<str>,
        heartbeat: ConsumerGroupHeartbeat,
        regex: Option<ResolvedPattern>,
    ) -> bool {
        let known = self.latest.members.get(member_id);
        let old = known.map(|member| Arc::clone(&member.metadata));
        let is_new = old.is_none();
        let old = old.unwrap_or_default();
        let mut new = ConsumerMemberMetadata::clone(&old);
        let ConsumerGroupHeartbeat {
            instance_id,
            rack_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            subscribed_topic_names,
            subscribed_topic_regex,
            server_assignor,
            subscriber,
            ..
        } = heartbeat;
        new.client_id = Arc::from(client_id);
        new.client_host = Arc::from(client_host);
        new.instance_id = instance_id.map(Arc::from).or(new.instance_id);
        new.rack_id = rack_id.map(Arc::from).or(new.rack_id);
        new.server_assignor = server_assignor.map(Arc::from).or(new.server_assignor);
        new.classic = None;
        if rebalance_timeout_ms >= 0 {
            new.rebalance_timeout_ms = rebalance_timeout_ms;
        }
        if let Some(names) = subscribed_topic_names {
            let names: BTreeSet<Arc<str>> = names.into_iter().map(Arc::from).collect();
            new.subscribed_topic_names = names.into_iter().collect();
        }
        if let Some(regex) = subscribed_topic_regex {
            // An empty expression ends the subscription.
            new.subscribed_topic_regex = Some(regex).filter(|regex| !regex.is_empty()).map(Arc::from);
        }
        if let (Some(regex), Some(resolved)) = (&new.subscribed_topic_regex, regex) {
            self.set_pattern(regex, resolved, subscriber);
        }
        let has_resubscribed = new.subscribed_topic_names != old.subscribed_topic_names
            || new.subscribed_topic_regex != old.subscribed_topic_regex;
        self.draft.needs_epoch |= is_new || has_resubscribed || new.server_assignor != old.server_assignor;
        if is_new || new != *old {
            self.write_member(member_id, new);
        }
        has_resubscribed
    }
}
