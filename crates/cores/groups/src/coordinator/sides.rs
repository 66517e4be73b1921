//! Stores whether a group runs here or in the source cluster of a mirror. This needs no record of its own: a group that
//! has gone back becomes a simple group that keeps its generation, and a share group has a special metadata hash.

use std::sync::Arc;

use strom_types::{GroupSide, Mono};

use super::Coordinator;
use super::groups::Groups;
use crate::classic::ClassicGroup;
use crate::context::{Context, Step};
use crate::event::{Event, LeavingMember};
use crate::group::{Group, GroupKind};
use crate::timers::Timer;

impl Coordinator {
    pub fn side(&self, group_id: &str) -> GroupSide {
        match self.groups.get(group_id).map(|group| &group.kind) {
            _ if self.has_members(group_id) => GroupSide::Here,
            None => GroupSide::Source,
            Some(GroupKind::Classic(group)) => match (&group.protocol_type, group.generation) {
                (Some(_), _) => GroupSide::Here,
                (None, 0) => GroupSide::Source,
                (None, _) => GroupSide::Returned,
            },
            Some(GroupKind::Share(group)) => group.latest.side(),
            Some(GroupKind::Consumer(_) | GroupKind::Streams(_)) => GroupSide::Here,
        }
    }

    /// Members that are joining count, too.
    pub fn has_members(&self, group_id: &str) -> bool {
        let group = self.groups.get(group_id);
        group.is_some_and(|group| group.usage().members > 0)
    }

    /// Whether the member has joined the group, or is joining it.
    pub fn has_session(&self, group_id: &str, member_id: &str) -> bool {
        self.groups.has_session(group_id, member_id)
    }

    /// When a member last sent a heartbeat, or a request to join. Loading a group does not count.
    pub fn last_heartbeat(&self, group_id: &str) -> Option<Mono> {
        self.groups.get(group_id)?.last_heartbeat
    }

    pub(crate) fn on_hand_back(&mut self, step: &mut Step<'_>, group_id: &str) {
        let is_empty = self.groups.get(group_id).is_some_and(Group::is_empty);
        if !is_empty || !self.groups.has_topics || self.side(group_id) != GroupSide::Here {
            return;
        }
        self.groups
            .with_group(step, group_id, |group, cx| match &mut group.kind {
                GroupKind::Classic(group) => group.hand_back(cx),
                GroupKind::Consumer(group) => group.hand_back(cx),
                GroupKind::Share(group) => group.hand_back(cx),
                GroupKind::Streams(group) => group.become_classic(cx),
            });
    }
}

impl Groups {
    fn has_session(&self, group_id: &str, member_id: &str) -> bool {
        let session = Timer::Session(Arc::from(group_id), Arc::from(member_id));
        self.timers.is_scheduled(&session)
    }

    pub(super) fn record_heartbeat(&mut self, now: Mono, event: &Event) {
        if let Some((group_id, member_id)) = event.member()
            && self.has_session(group_id, member_id)
            && let Some(group) = self.get_mut(group_id)
        {
            group.last_heartbeat = Some(now);
        }
    }

    pub(super) fn remove_members(&mut self, step: &mut Step<'_>, group_id: &str) {
        let Some(group) = self.get(group_id).filter(|_| self.has_topics) else {
            return;
        };
        if group.kind.modern().is_some_and(|group| !group.is_idle()) {
            return;
        }
        let members: Vec<Arc<str>> = match &group.kind {
            GroupKind::Classic(group) => group.members.keys().chain(&group.pending_join).cloned().collect(),
            GroupKind::Consumer(group) => group.latest.members.keys().cloned().collect(),
            GroupKind::Share(group) => group.latest.members.keys().cloned().collect(),
            GroupKind::Streams(group) => group.latest.members.keys().cloned().collect(),
        };
        self.with_classic(step, group_id, |group, cx| remove_classic(group, cx, &members));
        self.with_modern_group(step, group_id, |group, cx| {
            for member in &members {
                group.on_session_timer(cx, member);
            }
        });
        self.drop_if_pristine(group_id);
    }
}

/// The end of a session would spare the members that wait for a rebalance.
fn remove_classic(group: &mut ClassicGroup, cx: &mut Context<'_>, members: &[Arc<str>]) {
    let leaving = members.iter().map(|member| LeavingMember {
        member_id: member.to_string(),
        group_instance_id: None,
        reason: "the group runs in the source cluster of a mirror".to_owned(),
    });
    group.on_leave(cx, &Vec::from_iter(leaving));
}
