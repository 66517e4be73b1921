//! Creates a classic group from its record, and changes it from and to a consumer group.

use std::sync::Arc;

use strom_types::ErrorCode;

use super::group::ClassicGroup;
use super::state::ClassicState;
use crate::appends::Waiter;
use crate::classic_group_member::ClassicGroupMember;
use crate::context::Context;
use crate::record::{GroupMetadataValue, Protocol};
use crate::replies::{JoinGroupReply, SyncGroupReply};
use crate::timers::Timer;

impl ClassicGroup {
    /// The group as of its last stable or empty generation. Later membership changes are not in the log.
    pub(crate) fn from_record(id: Arc<str>, value: &GroupMetadataValue) -> ClassicGroup {
        let mut group = ClassicGroup::new(id);
        group.generation = value.generation;
        group.oldest_generation = value.generation;
        group.protocol_type = Some(&value.protocol_type)
            .filter(|name| !name.is_empty())
            .cloned();
        group.protocol = value.protocol.clone();
        group.state_since = value.current_state_timestamp;
        for member in &value.members {
            group.add(ClassicGroupMember {
                id: Arc::clone(&member.member_id),
                instance_id: member.group_instance_id.clone(),
                client_id: Arc::clone(&member.client_id),
                client_host: Arc::clone(&member.client_host),
                rebalance_timeout_ms: if member.rebalance_timeout_ms < 0 {
                    member.session_timeout_ms
                } else {
                    member.rebalance_timeout_ms
                },
                session_timeout_ms: member.session_timeout_ms,
                // The log contains only the group's protocol. The next JoinGroup lists the others again.
                protocols: vec![Protocol {
                    name: value.protocol.as_deref().unwrap_or("").to_owned(),
                    metadata: member.subscription.clone(),
                }],
                assignment: member.assignment.clone(),
                join_request: None,
                sync_request: None,
                is_new: false,
            });
        }
        if let Some(leader) = &value.leader
            && group.members.contains_key(leader)
        {
            group.leader = Some(Arc::clone(leader));
        }
        if !group.members.is_empty() {
            group.state = ClassicState::Stable;
        }
        group
    }

    pub(crate) fn on_loaded(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in &ids {
            self.renew_session(cx, id);
        }
        if ids.len() > cx.config.group_max_size {
            self.prepare_rebalance(cx, "the loaded group is larger than group.max.size");
        }
    }

    /// The empty group becomes a simple one. If the record is lost, the mirror hands the group back again.
    pub(crate) fn hand_back(&mut self, cx: &mut Context<'_>) {
        self.protocol_type = None;
        self.generation = self.generation.max(1);
        cx.append(vec![self.metadata_record(None)], Waiter::Nobody);
    }

    /// The group is about to become a consumer group. Members with parked requests have to join again.
    pub(crate) fn suspend(&mut self, cx: &mut Context<'_>) {
        let error = ErrorCode::RebalanceInProgress;
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            if let Some(request) = self.take_join(&id) {
                cx.reply(request, JoinGroupReply::failed(error, &id));
            }
            if let Some(request) = self.take_sync(&id) {
                cx.reply(request, SyncGroupReply::failed(error));
            }
            // The session may have expired while a request was parked.
            self.renew_session(cx, &id);
        }
        for id in std::mem::take(&mut self.pending_join) {
            cx.timers.cancel(&Timer::Session(Arc::clone(&self.id), id));
        }
        self.initial_delay = None;
        cx.timers.cancel(&Timer::Join(Arc::clone(&self.id)));
        cx.timers.cancel(&Timer::Sync(Arc::clone(&self.id)));
    }

    /// The group was a consumer group. Its members have to rebalance.
    pub(crate) fn resume(&mut self, cx: &mut Context<'_>, reason: &str) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in &ids {
            self.renew_session(cx, id);
        }
        if !ids.is_empty() {
            self.prepare_rebalance(cx, reason);
        }
    }
}
