//! Requests of partition leaders, which read and write delivery states, and of administrators, who change and delete
//! the offsets of an empty group.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ErrorCode, LeaderEpoch, RequestId, TopicIdPartition};

use super::group::{DeferredReply, ShareGroup};
use super::partitions::StateChange;
use crate::appends::Waiter;
use crate::context::Context;
use crate::delivery_state::SharePartitionState;
use crate::event::ShareOffset;
use crate::record::ShareGroupRecord;
use crate::replies::Reply;
use crate::state::GroupState;

impl ShareGroup {
    pub(crate) fn on_read_states(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        partitions: &[(TopicIdPartition, LeaderEpoch)],
    ) {
        if let Err(error) = self.admit_leader(cx, partitions.len()) {
            return cx.reply(request, Reply::ShareStates(Err(error)));
        }
        let mut changes = Vec::new();
        let mut states = Vec::with_capacity(partitions.len());
        for (partition, leader) in partitions {
            let read = self.partitions.read(*partition, *leader);
            states.push(read.map(|(state, is_new_leader)| {
                if is_new_leader {
                    changes.push((*partition, Some(Arc::clone(&state))));
                }
                state
            }));
        }
        self.write_states(cx, request, changes, Reply::ShareStates(Ok(states)));
    }

    pub(crate) fn on_write_states(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        partitions: Vec<(TopicIdPartition, SharePartitionState)>,
    ) {
        if let Err(error) = self.admit_leader(cx, partitions.len()) {
            return cx.reply(request, Reply::ShareErrors(Err(error)));
        }
        let limits = &cx.config.limits;
        let is_full = cx.usage.bytes >= limits.all_members_bytes_max;
        let mut changes = Vec::new();
        let errors = partitions.into_iter().map(|(partition, state)| {
            let checked = self
                .partitions
                .check_write(partition, state, limits.share_batches_max, is_full);
            match checked {
                Ok(state) => {
                    changes.push((partition, Some(state)));
                    ErrorCode::None
                }
                Err(error) => error,
            }
        });
        let errors = errors.collect();
        self.write_states(cx, request, changes, Reply::ShareErrors(Ok(errors)));
    }

    fn admit_leader(&self, cx: &Context<'_>, records: usize) -> Result<(), ErrorCode> {
        if self.state() == GroupState::Dead {
            return Err(ErrorCode::GroupIdNotFound);
        }
        match cx.appends.records() + records > cx.config.limits.pending_records_max {
            true => Err(ErrorCode::CoordinatorNotAvailable),
            false => Ok(()),
        }
    }

    fn write_states(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        changes: Vec<StateChange>,
        reply: Reply,
    ) {
        if changes.is_empty() {
            return cx.reply(request, reply);
        }
        let records = changes.into_iter();
        let records = records.map(|(partition, value)| ShareGroupRecord::Partition { partition, value });
        self.write_records(cx, records.collect(), Waiter::Reply { request, reply });
    }

    /// The new epoch fences leaders that still have the old offsets.
    pub(crate) fn on_alter_offsets(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        offsets: &[ShareOffset],
    ) {
        if !self.latest.members.is_empty() {
            return cx.reply(request, Reply::ShareErrors(Err(ErrorCode::NonEmptyGroup)));
        }
        let state_epoch = self.latest.epoch.saturating_add(1);
        let limits = &cx.config.limits;
        let is_full = cx.usage.bytes >= limits.all_members_bytes_max;
        let mut records = Vec::new();
        let errors = offsets.iter().map(|wanted| {
            let topic = cx.topics.get(&wanted.topic);
            let Some(topic) = topic.filter(|topic| topic.has_partition(wanted.partition)) else {
                return ErrorCode::UnknownTopicOrPartition;
            };
            let mut state = SharePartitionState::starting_at(wanted.start_offset, state_epoch);
            // The records of further batches are delivered again.
            let batches = wanted.batches.iter().take(limits.share_batches_max);
            state.batches.extend(batches);
            if !state.normalize() {
                return ErrorCode::InvalidRequest;
            }
            if is_full && !state.batches.is_empty() {
                return ErrorCode::CoordinatorNotAvailable;
            }
            records.push(ShareGroupRecord::Partition {
                partition: TopicIdPartition::new(topic.id, wanted.partition),
                value: Some(Arc::new(state)),
            });
            ErrorCode::None
        });
        let reply = Reply::ShareErrors(Ok(errors.collect()));
        if !records.is_empty() {
            self.begin_epoch(cx.topics);
            self.draft_states(records);
        }
        self.draft.replies.push(DeferredReply::Ready { request, reply });
    }

    /// If the group subscribes to the topic again, it starts as in a new topic.
    pub(crate) fn on_delete_offsets(&mut self, cx: &mut Context<'_>, request: RequestId, topics: &[String]) {
        if !self.latest.members.is_empty() {
            return cx.reply(request, Reply::ShareErrors(Err(ErrorCode::NonEmptyGroup)));
        }
        let mut deleted = BTreeSet::new();
        let errors = topics.iter().map(|name| {
            let topic = cx.topics.get(name).map(|topic| topic.id);
            let mut known = topic
                .into_iter()
                .flat_map(|topic| self.partitions.of_topic(topic))
                .peekable();
            if known.peek().is_none() {
                return ErrorCode::UnknownTopicOrPartition;
            }
            deleted.extend(known);
            ErrorCode::None
        });
        let reply = Reply::ShareErrors(Ok(errors.collect()));
        let tombstones = deleted.into_iter();
        let tombstones = tombstones.map(|partition| ShareGroupRecord::Partition {
            partition,
            value: None,
        });
        self.draft_states(tombstones);
        self.draft.replies.push(DeferredReply::Ready { request, reply });
    }
}
