//! The end of a step: a new epoch and assignment if something has changed, and delivery states for partitions that are
//! assigned for the first time. Members get their new partitions at once. One append contains all of this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId, TopicId};

use super::group::{DeferredReply, ShareGroup};
use super::partitions::UNSET_OFFSET;
use super::state::RETURNED_HASH;
use crate::assignor::{GroupSpec, MemberSpec, Partitions, assign_shared};
use crate::consumer::WAITING_HEARTBEAT_MS;
use crate::context::Context;
use crate::delivery_state::SharePartitionState;
use crate::modern_group::{Answers, ModernGroup};
use crate::record::{GroupEpoch, ShareAssignment, ShareGroupRecord, TargetEpoch};
use crate::replies::{ConsumerGroupHeartbeatReply, Reply};
use crate::timers::Timer;
use crate::topics::Topics;

impl ShareGroup {
    /// Writes the changes of the step, and replies. Call it only if no append is pending.
    pub(super) fn write_step(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.may_have_missed_topics) {
            self.on_topics_changed(cx, None);
        }
        if self.draft.needs_epoch {
            self.begin_epoch(cx.topics);
        }
        let deferred = std::mem::take(&mut self.draft.replies);
        self.assign_if_due(cx);
        let answers: Answers = deferred
            .into_iter()
            .map(|deferred| self.answer(cx, deferred))
            .collect();
        self.append(cx, answers);
    }

    pub(super) fn begin_epoch(&mut self, topics: &Topics) {
        self.write(ShareGroupRecord::Metadata(Some(GroupEpoch {
            epoch: self.latest.epoch.saturating_add(1),
            metadata_hash: self.latest.hash_metadata(topics),
        })));
    }

    /// Stores that the empty group has gone back to the source cluster of a mirror.
    pub(crate) fn hand_back(&mut self, cx: &mut Context<'_>) {
        self.write(ShareGroupRecord::Metadata(Some(GroupEpoch {
            epoch: self.latest.epoch,
            metadata_hash: RETURNED_HASH,
        })));
        self.append(cx, Vec::new());
    }

    /// Computes a new assignment if one is needed and the last one is old enough.
    fn assign_if_due(&mut self, cx: &mut Context<'_>) {
        let state = &self.latest;
        if state.epoch <= state.assignment_epoch {
            return;
        }
        if !state.members.is_empty() {
            let age_ms = cx.wall.0.saturating_sub(state.assignment_timestamp.0);
            let interval_ms = i64::from(cx.share_assignment_interval_ms(&self.id));
            // The first members of an empty group need not wait. A negative age means that the clock was set back.
            let was_assigned = state.assignment_epoch > 0 && !self.committed.members.is_empty();
            if was_assigned && (0..interval_ms).contains(&age_ms) {
                let timer = Timer::Assignment(Arc::clone(&self.id));
                return cx.schedule(timer, interval_ms - age_ms);
            }
            self.initialize_partitions(cx.topics);
            for (member_id, target) in self.changed_targets(cx.topics) {
                self.write(ShareGroupRecord::Target {
                    member_id,
                    value: Some(Arc::new(target)),
                });
            }
        }
        // For an empty group, this records since when it has been empty.
        self.write(ShareGroupRecord::TargetEpoch(Some(TargetEpoch {
            assignment_epoch: self.latest.epoch,
            timestamp: cx.wall,
        })));
    }

    /// Writes a delivery state for every partition that has none. In a partition that is added to a known topic, the
    /// group starts with the first record, so that it misses none. In other partitions, `share.auto.offset.reset`
    /// decides.
    fn initialize_partitions(&mut self, topics: &Topics) {
        let state_epoch = self.latest.epoch;
        let mut records = Vec::new();
        for topic in self
            .latest
            .subscribed_topics()
            .filter_map(|name| topics.get(name))
        {
            let known: BTreeSet<_> = self.partitions.of_topic(topic.id).collect();
            let start_offset = if known.is_empty() { UNSET_OFFSET } else { 0 };
            let state = Arc::new(SharePartitionState::starting_at(start_offset, state_epoch));
            let missing = topic.partitions().filter(|partition| !known.contains(partition));
            records.extend(missing.map(|partition| ShareGroupRecord::Partition {
                partition,
                value: Some(Arc::clone(&state)),
            }));
        }
        self.draft_states(records);
    }

    fn changed_targets(&self, topics: &Topics) -> Vec<(Arc<str>, Partitions)> {
        let mut spec = GroupSpec::default();
        // Most members of a group have the same subscription.
        let mut subscriptions = BTreeMap::new();
        for (member_id, member) in &self.latest.members {
            let names = &member.metadata.subscribed_topic_names;
            let subscription = *subscriptions.entry(names).or_insert_with(|| {
                spec.subscriptions.push(member.metadata.topics(topics));
                spec.subscriptions.len() - 1
            });
            spec.members.push(MemberSpec {
                member_id,
                instance_id: None,
                rack_id: member.metadata.rack_id.as_deref(),
                subscription,
                previous: &member.target,
            });
        }
        let targets = assign_shared(&spec);
        let members = self.latest.members.iter().zip(targets);
        members
            .filter(|((_, member), target)| *member.target != *target)
            .map(|((member_id, _), target)| (Arc::clone(member_id), target))
            .collect()
    }

    fn answer(&mut self, cx: &Context<'_>, deferred: DeferredReply) -> (RequestId, Reply) {
        match deferred {
            DeferredReply::Ready { request, reply } => (request, reply),
            DeferredReply::Heartbeat {
                request,
                member_id,
                is_full,
            } => (request, self.answer_heartbeat(cx, member_id, is_full)),
        }
    }

    /// Moves the member to its target, and returns the reply.
    fn answer_heartbeat(&mut self, cx: &Context<'_>, member_id: Arc<str>, is_full: bool) -> Reply {
        let Some(member) = self.latest.members.get(&member_id) else {
            return ConsumerGroupHeartbeatReply::failed(ErrorCode::UnknownMemberId, None);
        };
        let (current, target) = (Arc::clone(&member.current), Arc::clone(&member.target));
        let member_epoch = self.latest.assignment_epoch;
        let has_changed = current.partitions != target;
        if has_changed || current.member_epoch != member_epoch {
            let previous_member_epoch = match current.member_epoch == member_epoch {
                true => current.previous_member_epoch,
                false => current.member_epoch,
            };
            self.write(ShareGroupRecord::Current {
                member_id: Arc::clone(&member_id),
                value: Some(Arc::new(ShareAssignment {
                    member_epoch,
                    previous_member_epoch,
                    partitions: Arc::clone(&target),
                })),
            });
        }
        let interval_ms = cx.share_heartbeat_interval_ms(&self.id);
        Reply::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatReply {
            error: ErrorCode::None,
            error_message: None,
            member_id: Some(member_id),
            member_epoch,
            heartbeat_interval_ms: match self.latest.epoch == member_epoch {
                true => interval_ms,
                false => interval_ms.min(WAITING_HEARTBEAT_MS),
            },
            assignment: (is_full || has_changed).then(|| target.iter().copied().collect()),
        })
    }

    /// Deletes the states of deleted topics.
    pub(crate) fn on_topics_deleted(&mut self, cx: &mut Context<'_>, topics: &BTreeSet<TopicId>) {
        let deleted = topics.iter().flat_map(|topic| self.partitions.of_topic(*topic));
        let records = deleted.map(|partition| ShareGroupRecord::Partition {
            partition,
            value: None,
        });
        let records: Vec<_> = records.collect();
        if !records.is_empty() {
            self.write_records(cx, records, crate::appends::Waiter::Nobody);
        }
    }
}
