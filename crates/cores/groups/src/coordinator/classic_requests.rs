//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: checks that need no group, then the group's reply.

use std::collections::BTreeSet;
use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::Coordinator;
use crate::classic::join_bytes;
use crate::config::Config;
use crate::context::Step;
use crate::event::{Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
use crate::replies::{JoinGroupReply, LeaveGroupReply, Reply, SyncGroupReply};

impl Coordinator {
    pub(crate) fn on_join_group(&mut self, step: &mut Step<'_>, request: RequestId, mut join: JoinGroup) {
        if let Err(error) = check_join(&self.groups.config, &join) {
            return step.reply(request, JoinGroupReply::failed(error, &join.member_id));
        }
        if join.rebalance_timeout_ms < 0 {
            join.rebalance_timeout_ms = join.session_timeout_ms;
        }
        // Kafka indexes the protocols by name. The first one with a name counts.
        let mut names = BTreeSet::new();
        join.protocols
            .retain(|protocol| names.insert(protocol.name.clone()));

        let group_id = join.group_id.clone();
        if self.groups.is_consumer_group(&group_id) {
            return self.join_consumer_group(step, request, join);
        }
        if self.groups.is_streams_group(&group_id) {
            return self.join_streams_group(step, request, join);
        }
        if self.groups.is_share_group(&group_id) {
            let error = ErrorCode::InconsistentGroupProtocol;
            return step.reply(request, JoinGroupReply::failed(error, ""));
        }
        if !self.groups.contains(&group_id) {
            if !join.member_id.is_empty() {
                return step.reply(
                    request,
                    JoinGroupReply::failed(ErrorCode::UnknownMemberId, &join.member_id),
                );
            }
            if self.groups.is_full() {
                return step.reply(
                    request,
                    JoinGroupReply::failed(ErrorCode::GroupMaxSizeReached, ""),
                );
            }
            self.groups.get_or_new(&Arc::from(group_id.as_str()));
        }
        self.groups
            .with_classic(step, &group_id, |group, cx| group.on_join(cx, request, join));
        self.groups.drop_if_pristine(&group_id);
    }

    pub(crate) fn on_sync_group(&mut self, step: &mut Step<'_>, request: RequestId, sync: SyncGroup) {
        if sync.group_id.is_empty() {
            return step.reply(request, SyncGroupReply::failed(ErrorCode::InvalidGroupId));
        }
        let group_id = sync.group_id.clone();
        let known = self
            .groups
            .with_classic(step, &group_id, |group, cx| group.on_sync(cx, request, sync));
        if known.is_none() {
            step.reply(request, SyncGroupReply::failed(ErrorCode::UnknownMemberId));
        }
    }

    pub(crate) fn on_heartbeat(&mut self, step: &mut Step<'_>, request: RequestId, heartbeat: &Heartbeat) {
        let error = if heartbeat.group_id.is_empty() {
            ErrorCode::InvalidGroupId
        } else {
            self.groups
                .with_classic(step, &heartbeat.group_id, |group, cx| {
                    group.on_heartbeat(cx, heartbeat)
                })
                .unwrap_or(ErrorCode::UnknownMemberId)
        };
        step.reply(request, Reply::Heartbeat(error));
    }

    pub(crate) fn on_leave_group(&mut self, step: &mut Step<'_>, request: RequestId, leave: LeaveGroup) {
        let LeaveGroup { group_id, members } = leave;
        if group_id.is_empty() {
            return step.reply(request, LeaveGroupReply::failed(ErrorCode::InvalidGroupId));
        }
        let left = self
            .groups
            .with_classic(step, &group_id, |group, cx| group.on_leave(cx, &members));
        let reply = left.unwrap_or_else(|| LeaveGroupReply {
            error: ErrorCode::None,
            members: members
                .iter()
                .map(|member| member.reply(ErrorCode::UnknownMemberId))
                .collect(),
        });
        step.reply(request, Reply::LeaveGroup(reply));
    }
}

fn check_join(config: &Config, join: &JoinGroup) -> Result<(), ErrorCode> {
    if join.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let allowed = config.group_min_session_timeout_ms..=config.group_max_session_timeout_ms;
    if !allowed.contains(&join.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    if join.rebalance_timeout_ms < -1 || join_bytes(join) > config.limits.member_bytes_max {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}
