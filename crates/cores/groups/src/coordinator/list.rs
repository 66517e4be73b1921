//! ListGroups: groups of all protocols.

use std::sync::Arc;

use super::Coordinator;
use crate::classic::CONSUMER_PROTOCOL_TYPE;
use crate::group::{Group, GroupKind};
use crate::state::GroupState;

/// The group type and protocol type of share groups.
const SHARE: &str = "share";
/// The group type and protocol type of Streams groups.
const STREAMS: &str = "streams";

/// Names are not case-sensitive. An empty list matches all groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupFilter {
    pub states: Vec<String>,
    pub types: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedGroup {
    pub group_id: Arc<str>,
    /// Empty for a simple group.
    pub protocol_type: Arc<str>,
    pub state: GroupState,
    /// The type as ListGroups v5 returns it.
    pub group_type: &'static str,
}

impl GroupFilter {
    fn matches_group(&self, group: &Group) -> bool {
        let named = |names: &[String], name: &str| {
            names.is_empty() || names.iter().any(|n| n.eq_ignore_ascii_case(name))
        };
        named(&self.states, group.state().name()) && named(&self.types, group.group_type())
    }
}

impl Coordinator {
    /// Lists the groups in the order of their ids.
    pub fn list(&self, filter: &GroupFilter) -> Vec<ListedGroup> {
        self.groups
            .iter()
            .filter(|group| filter.matches_group(group))
            .map(|group| ListedGroup {
                group_id: Arc::clone(&group.id),
                protocol_type: group.protocol_type(),
                state: group.state(),
                group_type: group.group_type(),
            })
            .collect()
    }
}

impl Group {
    fn group_type(&self) -> &'static str {
        match &self.kind {
            GroupKind::Classic(_) => "classic",
            GroupKind::Consumer(_) => "consumer",
            GroupKind::Share(_) => SHARE,
            GroupKind::Streams(_) => STREAMS,
        }
    }

    fn protocol_type(&self) -> Arc<str> {
        match &self.kind {
            GroupKind::Classic(group) => group.protocol_type.clone().unwrap_or_else(|| Arc::from("")),
            GroupKind::Consumer(_) => Arc::from(CONSUMER_PROTOCOL_TYPE),
            GroupKind::Share(_) => Arc::from(SHARE),
            GroupKind::Streams(_) => Arc::from(STREAMS),
        }
    }
}
