//! ConsumerGroupHeartbeat: checks that need no group, and finding or creating the group.

use std::sync::Arc;

use strom_types::{ErrorCode, RequestId, WallMs};

use super::Coordinator;
use crate::assignor::Assignor;
use crate::config::Config;
use crate::consumer::{ConsumerGroup, JOIN, LEAVE_STATIC, Refusal, ResolvedPattern, TopicPattern};
use crate::context::Step;
use crate::event::ConsumerGroupHeartbeat;
use crate::group::GroupKind;
use crate::record::ResolvedRegex;
use crate::replies::ConsumerGroupHeartbeatReply;

impl Coordinator {
    pub(crate) fn on_consumer_group_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        heartbeat: ConsumerGroupHeartbeat,
    ) {
        if !self.groups.has_topics {
            let reply = ConsumerGroupHeartbeatReply::failed(ErrorCode::CoordinatorLoadInProgress, None);
            return step.reply(request, reply);
        }
        let admitted = check_request(&self.groups.config, &heartbeat).and_then(|()| {
            let regex = self.resolve_regex(step.wall, &heartbeat)?;
            self.find_consumer_group(step, &heartbeat)?;
            Ok(regex)
        });
        let regex = match admitted {
            Ok(regex) => regex,
            Err(refusal) => return step.reply(request, refusal.reply()),
        };
        let group_id = heartbeat.group_id.clone();
        self.groups.with_consumer_group(step, &group_id, |group, cx| {
            match group.on_heartbeat(cx, request, heartbeat, regex) {
                Ok(reply) => group.draft.replies.push(reply),
                Err(refusal) => cx.reply(request, refusal.reply()),
            }
        });
        self.groups.drop_if_pristine(&group_id);
    }

    /// Makes sure that the consumer group exists. A joining member creates or upgrades it.
    fn find_consumer_group(
        &mut self,
        step: &mut Step<'_>,
        heartbeat: &ConsumerGroupHeartbeat,
    ) -> Result<(), Refusal> {
        let group_id = heartbeat.group_id.as_str();
        let is_joining = heartbeat.member_epoch == JOIN;
        match self.groups.get(group_id).map(|group| &group.kind) {
            Some(GroupKind::Consumer(_)) => Ok(()),
            Some(GroupKind::Classic(_)) if is_joining => self.upgrade(step, group_id),
            Some(GroupKind::Share(_) | GroupKind::Streams(_)) => Err(Refusal::new(
                ErrorCode::GroupIdNotFound,
                format!("Group {group_id} is not a consumer group."),
            )),
            None if is_joining && self.groups.is_full() => Err(Refusal::new(
                ErrorCode::GroupMaxSizeReached,
                "the coordinator has reached its maximum number of groups",
            )),
            None if is_joining => {
                let id: Arc<str> = Arc::from(group_id);
                let group = ConsumerGroup::new(Arc::clone(&id));
                self.groups.get_or_new(&id).kind = GroupKind::Consumer(Box::new(group));
                Ok(())
            }
            // The member was away for a long time. Kafka returns GROUP_ID_NOT_FOUND, on which its consumers give up.
            // With this error they join again.
            _ => Err(Refusal::new(
                ErrorCode::UnknownMemberId,
                format!("there is no consumer group {group_id}"),
            )),
        }
    }

    /// Evaluates the member's regular expression, unless the group already has the result for this client.
    fn resolve_regex(
        &self,
        now: WallMs,
        heartbeat: &ConsumerGroupHeartbeat,
    ) -> Result<Option<ResolvedPattern>, Refusal> {
        let group = match self.groups.get(&heartbeat.group_id).map(|group| &group.kind) {
            Some(GroupKind::Consumer(group)) => Some(group),
            _ => None,
        };
        let known = group.and_then(|group| group.regex_of(&heartbeat.member_id));
        let regex = heartbeat.subscribed_topic_regex.as_deref().or(known);
        let Some(regex) = regex.filter(|regex| !regex.is_empty()) else {
            return Ok(None);
        };
        if group.is_some_and(|group| group.has_resolved(regex)) {
            return Ok(None);
        }
        let pattern = TopicPattern::new(regex, &self.groups.config.limits)
            .map_err(|message| Refusal::new(ErrorCode::InvalidRegularExpression, message))?;
        let resolved = ResolvedRegex {
            topics: pattern.matching(&self.groups.topics, heartbeat.subscriber.as_ref()),
            timestamp: now,
        };
        Ok(Some((resolved, pattern)))
    }

    /// Turns a classic group into a consumer group, for a member that is about to join it.
    pub(super) fn upgrade(&mut self, step: &mut Step<'_>, group_id: &str) -> Result<(), Refusal> {
        let upgraded = self
            .groups
            .with_group(step, group_id, |group, cx| group.upgrade(cx));
        upgraded.unwrap_or(Ok(()))
    }
}

fn check_request(config: &Config, heartbeat: &ConsumerGroupHeartbeat) -> Result<(), Refusal> {
    let is_empty = |text: &Option<String>| text.as_ref().is_some_and(String::is_empty);
    let is_joining = heartbeat.member_epoch == JOIN;
    let has_subscription =
        heartbeat.subscribed_topic_names.is_some() || heartbeat.subscribed_topic_regex.is_some();
    let owns_nothing = heartbeat.owned_partitions.as_ref().is_some_and(Vec::is_empty);
    let faults = [
        (heartbeat.group_id.is_empty(), "the group has no id"),
        (is_empty(&heartbeat.instance_id), "the instance id is empty"),
        (is_empty(&heartbeat.rack_id), "the rack id is empty"),
        (
            heartbeat.member_epoch < LEAVE_STATIC,
            "the member epoch is invalid",
        ),
        (
            !is_joining && heartbeat.member_id.is_empty(),
            "the member has no id",
        ),
        (
            heartbeat.member_epoch == LEAVE_STATIC && heartbeat.instance_id.is_none(),
            "only a static member can leave temporarily",
        ),
        (
            heartbeat.rebalance_timeout_ms < if is_joining { 0 } else { -1 },
            "the rebalance timeout is missing",
        ),
        (is_joining && !has_subscription, "a joining member must subscribe"),
        (
            is_joining && !owns_nothing,
            "a joining member cannot have partitions",
        ),
        (
            heartbeat.bytes() > config.limits.member_bytes_max,
            "the request is too large",
        ),
    ];
    if let Some((_, message)) = faults.into_iter().find(|(is_fault, _)| *is_fault) {
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let assignors = &config.consumer.assignors;
    match &heartbeat.server_assignor {
        Some(name) if !assignors.iter().any(|assignor| assignor.name() == name) => {
            let names: Vec<&str> = assignors.iter().copied().map(Assignor::name).collect();
            Err(Refusal::new(
                ErrorCode::UnsupportedAssignor,
                format!("the supported assignors are {}", names.join(", ")),
            ))
        }
        _ => Ok(()),
    }
}
