//! The description of a classic group for DescribeGroups.

use std::sync::Arc;

use bytes::Bytes;
use strom_types::ErrorCode;

use super::group::ClassicGroup;
use super::state::ClassicState;
use crate::state::GroupState;

/// The reply to DescribeGroups for one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDescription {
    /// GROUP_ID_NOT_FOUND, with state Dead, for unknown groups and consumer groups. DescribeGroups below v6 omits the
    /// error.
    pub error: ErrorCode,
    pub error_message: String,
    pub group_id: String,
    pub state: GroupState,
    pub protocol_type: Arc<str>,
    /// Set only in the state Stable, as are the members' metadata and assignments.
    pub protocol: Arc<str>,
    pub members: Vec<GroupMemberDescription>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMemberDescription {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

impl ClassicGroup {
    pub(crate) fn describe(&self) -> GroupDescription {
        let stable = self.state == ClassicState::Stable;
        let protocol = self.protocol.clone().filter(|_| stable);
        let members = self.members.values().map(|member| GroupMemberDescription {
            member_id: Arc::clone(&member.id),
            group_instance_id: member.instance_id.clone(),
            client_id: Arc::clone(&member.client_id),
            client_host: Arc::clone(&member.client_host),
            metadata: protocol
                .as_deref()
                .and_then(|protocol| member.metadata(protocol).cloned())
                .unwrap_or_default(),
            assignment: if stable {
                member.assignment.clone()
            } else {
                Bytes::new()
            },
        });
        GroupDescription {
            error: ErrorCode::None,
            error_message: String::new(),
            group_id: self.id.to_string(),
            state: self.state.into(),
            protocol_type: self.protocol_type.clone().unwrap_or_else(|| Arc::from("")),
            members: members.collect(),
            protocol: protocol.unwrap_or_else(|| Arc::from("")),
        }
    }
}
