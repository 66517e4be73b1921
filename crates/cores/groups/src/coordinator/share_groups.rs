//! Requests to share groups (KIP-932).

use std::sync::Arc;

use strom_types::{ErrorCode, RequestId};

use super::Coordinator;
use crate::config::Limits;
use crate::consumer::Refusal;
use crate::context::Step;
use crate::event::{ShareGroupHeartbeat, ShareGroupRequest};
use crate::group::GroupKind;
use crate::replies::Reply;
use crate::share::{JOIN, LEAVE, ShareGroup, ShareGroupDescription, SharePartitionOffset};
use crate::state::GroupState;

impl Coordinator {
    pub(crate) fn on_share_group_request(
        &mut self,
        step: &mut Step<'_>,
        request: RequestId,
        group_id: &str,
        action: ShareGroupRequest,
    ) {
        if !self.groups.has_topics && action.member_id().is_some() {
            return step.reply(request, action.refused(ErrorCode::CoordinatorLoadInProgress));
        }
        if let Err(refusal) = self.find_share_group(group_id, &action) {
            return step.reply(request, refuse(&action, refusal));
        }
        self.groups
            .with_share_group(step, group_id, |group, cx| match action {
                ShareGroupRequest::Heartbeat(heartbeat) => group.on_heartbeat(cx, request, heartbeat),
                ShareGroupRequest::ReadStates(partitions) => group.on_read_states(cx, request, &partitions),
                ShareGroupRequest::WriteStates(partitions) => group.on_write_states(cx, request, partitions),
                ShareGroupRequest::AlterOffsets(offsets) => group.on_alter_offsets(cx, request, &offsets),
                ShareGroupRequest::DeleteOffsets(topics) => group.on_delete_offsets(cx, request, &topics),
            });
        self.groups.drop_if_pristine(group_id);
    }

    /// Checks the request and makes sure that the group exists. A joining member creates it, and so does a change of
    /// its offsets.
    fn find_share_group(&mut self, group_id: &str, action: &ShareGroupRequest) -> Result<(), Refusal> {
        let creates_group = match action {
            _ if group_id.is_empty() => {
                return Err(Refusal::new(ErrorCode::InvalidGroupId, "the group has no id"));
            }
            ShareGroupRequest::Heartbeat(heartbeat) => {
                check_heartbeat(&self.groups.config.limits, heartbeat)?;
                heartbeat.member_epoch == JOIN
            }
            ShareGroupRequest::AlterOffsets(_) => true,
            _ => false,
        };
        match self.groups.get(group_id).map(|group| &group.kind) {
            Some(GroupKind::Share(_)) => Ok(()),
            Some(_) => Err(Refusal::new(
                ErrorCode::GroupIdNotFound,
                format!("Group {group_id} is not a share group."),
            )),
            None if creates_group && self.groups.is_full() => Err(Refusal::new(
                ErrorCode::GroupMaxSizeReached,
                "the coordinator has reached its maximum number of groups",
            )),
            None if creates_group => {
                let id: Arc<str> = Arc::from(group_id);
                let group = ShareGroup::new(Arc::clone(&id));
                self.groups.get_or_new(&id).kind = GroupKind::Share(Box::new(group));
                Ok(())
            }
            // The member was away for a long time. Kafka returns GROUP_ID_NOT_FOUND, on which its consumers give up.
            // With this error they join again.
            None if matches!(action, ShareGroupRequest::Heartbeat(heartbeat) if heartbeat.member_epoch != LEAVE) => {
                Err(Refusal::new(
                    ErrorCode::UnknownMemberId,
                    format!("there is no share group {group_id}"),
                ))
            }
            None => Err(Refusal::new(
                ErrorCode::GroupIdNotFound,
                format!("Group {group_id} not found."),
            )),
        }
    }

    pub fn describe_share_group(&self, group_id: &str) -> ShareGroupDescription {
        match self.living_share_group(group_id) {
            Ok(group) => group.describe(&self.groups.topics),
            Err(message) => ShareGroupDescription::not_found(group_id, message),
        }
    }

    /// The offsets of all partitions that the group has a state for. GROUP_ID_NOT_FOUND for other kinds of groups.
    pub fn describe_share_offsets(&self, group_id: &str) -> Result<Vec<SharePartitionOffset>, ErrorCode> {
        let group = self.living_share_group(group_id);
        let group = group.map_err(|_| ErrorCode::GroupIdNotFound)?;
        Ok(group.describe_offsets(&self.groups.topics))
    }

    fn living_share_group(&self, group_id: &str) -> Result<&ShareGroup, String> {
        match self.groups.get(group_id).map(|group| &group.kind) {
            Some(GroupKind::Share(group)) if group.state() != GroupState::Dead => Ok(group),
            Some(GroupKind::Share(_)) | None => Err(format!("Group {group_id} not found.")),
            Some(_) => Err(format!("Group {group_id} is not a share group.")),
        }
    }
}

fn refuse(action: &ShareGroupRequest, refusal: Refusal) -> Reply {
    match action {
        ShareGroupRequest::Heartbeat(_) => refusal.reply(),
        action => action.refused(refusal.error),
    }
}

fn check_heartbeat(limits: &Limits, heartbeat: &ShareGroupHeartbeat) -> Result<(), Refusal> {
    let subscribes = heartbeat
        .subscribed_topic_names
        .as_ref()
        .is_some_and(|names| !names.is_empty());
    let faults = [
        (heartbeat.member_id.is_empty(), "the member has no id"),
        (heartbeat.rack_id.as_deref() == Some(""), "the rack id is empty"),
        (heartbeat.member_epoch < LEAVE, "the member epoch is invalid"),
        (
            heartbeat.member_epoch == JOIN && !subscribes,
            "a joining member must subscribe",
        ),
        (
            heartbeat.bytes() > limits.member_bytes_max,
            "the request is too large",
        ),
    ];
    match faults.into_iter().find(|(is_fault, _)| *is_fault) {
        Some((_, message)) => Err(Refusal::new(ErrorCode::InvalidRequest, message)),
        None => Ok(()),
    }
}
