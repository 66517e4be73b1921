//! The members of a share group and their assignment. Only records change this state, so that a replay results in the
//! same state.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use strom_types::{GroupSide, TopicIdPartition, WallMs};

use crate::record::{GroupEpoch, ShareAssignment, ShareGroupRecord, ShareMemberMetadata};
use crate::state::GroupState;
use crate::topics::{Topic, Topics};
use crate::usage::text_bytes;

/// The metadata hash of a group that has never had members.
const SOURCE_HASH: i64 = i64::MIN;
/// The metadata hash of a group that has had no members since it went back to the source cluster of a mirror.
pub(super) const RETURNED_HASH: i64 = i64::MIN + 1;

/// Cheap to clone, since the group keeps a copy of its committed state.
#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct ShareGroupState {
    /// Grows with each change that requires a new assignment.
    pub(crate) epoch: i32,
    pub(crate) metadata_hash: i64,
    /// The group epoch for which the members' targets were computed.
    pub(crate) assignment_epoch: i32,
    pub(crate) assignment_timestamp: WallMs,
    pub(crate) members: OrdMap<Arc<str>, ShareGroupMember>,
    /// Number of members that subscribe to each topic.
    subscribers: OrdMap<Arc<str>, usize>,
    pub(crate) bytes: usize,
}

#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct ShareGroupMember {
    pub(crate) metadata: Arc<ShareMemberMetadata>,
    pub(crate) target: Arc<BTreeSet<TopicIdPartition>>,
    pub(crate) current: Arc<ShareAssignment>,
}

impl ShareGroupState {
    pub(crate) fn group_state(&self) -> GroupState {
        match self.members.is_empty() {
            true => GroupState::Empty,
            false => GroupState::Stable,
        }
    }

    pub(crate) fn apply(&mut self, record: &ShareGroupRecord) {
        match record {
            ShareGroupRecord::Metadata(Some(GroupEpoch { epoch, metadata_hash })) => {
                self.epoch = *epoch;
                self.metadata_hash = *metadata_hash;
            }
            // The tombstone deletes the group together with its state. Delivery states are kept separately.
            ShareGroupRecord::Metadata(None) | ShareGroupRecord::Partition { .. } => {}
            ShareGroupRecord::TargetEpoch(target) => {
                self.assignment_epoch = target.map_or(0, |target| target.assignment_epoch);
                self.assignment_timestamp = target.map_or(WallMs::default(), |target| target.timestamp);
            }
            ShareGroupRecord::Member { member_id, value } => {
                let old = self
                    .members
                    .get(member_id)
                    .map(|member| Arc::clone(&member.metadata));
                self.count(member_id, old.as_deref(), value.as_deref());
                match value {
                    Some(value) => {
                        let member = self.members.entry(Arc::clone(member_id)).or_default();
                        member.metadata = Arc::clone(value);
                    }
                    None => {
                        self.members.remove(member_id);
                    }
                }
            }
            ShareGroupRecord::Target { member_id, value } => {
                let target = value.clone().unwrap_or_default();
                self.change_known(member_id, value.is_some(), |member| member.target = target);
            }
            ShareGroupRecord::Current { member_id, value } => {
                let current = value.clone().unwrap_or_default();
                self.change_known(member_id, value.is_some(), |member| member.current = current);
            }
        }
    }

    /// After compaction, a member's assignment may come before the member's own record. A tombstone of a deleted member
    /// must not create it again.
    fn change_known(
        &mut self,
        member_id: &Arc<str>,
        is_value: bool,
        change: impl FnOnce(&mut ShareGroupMember),
    ) {
        if !self.members.contains_key(member_id) {
            if !is_value {
                return;
            }
            self.count(member_id, None, Some(&ShareMemberMetadata::default()));
        }
        change(self.members.entry(Arc::clone(member_id)).or_default());
    }

    fn count(
        &mut self,
        member_id: &Arc<str>,
        old: Option<&ShareMemberMetadata>,
        new: Option<&ShareMemberMetadata>,
    ) {
        for topic in old.into_iter().flat_map(|old| &old.subscribed_topic_names) {
            match self.subscribers.get_mut(topic) {
                Some(count) if *count > 1 => *count -= 1,
                _ => {
                    self.subscribers.remove(topic);
                }
            }
        }
        for topic in new.into_iter().flat_map(|new| &new.subscribed_topic_names) {
            *self.subscribers.entry(Arc::clone(topic)).or_default() += 1;
        }
        let bytes = |member: Option<&ShareMemberMetadata>| member.map_or(0, |m| member_id.len() + m.bytes());
        self.bytes = (self.bytes + bytes(new)).saturating_sub(bytes(old));
    }

    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribers.contains_key(topic)
    }

    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscribers.keys()
    }

    /// See [`Topics::hash`]. A group without members has no topics to hash, so the value stores its side instead.
    pub(crate) fn hash_metadata(&self, topics: &Topics) -> i64 {
        match self.side() {
            GroupSide::Source => SOURCE_HASH,
            GroupSide::Returned => RETURNED_HASH,
            GroupSide::Here => topics.hash(self.subscribed_topics()),
        }
    }

    pub(crate) fn side(&self) -> GroupSide {
        match self.metadata_hash {
            _ if !self.members.is_empty() => GroupSide::Here,
            RETURNED_HASH => GroupSide::Returned,
            SOURCE_HASH => GroupSide::Source,
            _ if self.epoch == 0 => GroupSide::Source,
            _ => GroupSide::Here,
        }
    }
}

impl ShareMemberMetadata {
    /// Size of the member's data in bytes.
    fn bytes(&self) -> usize {
        let topics = self.subscribed_topic_names.iter().map(|topic| text_bytes(topic));
        let rack = self.rack_id.as_ref().map_or(0, |rack| rack.len());
        self.client_id.len() + self.client_host.len() + rack + topics.sum::<usize>()
    }

    /// The topics that the member reads, as far as they exist.
    pub(crate) fn topics<'t>(&self, topics: &'t Topics) -> Vec<&'t Topic> {
        let names = self.subscribed_topic_names.iter();
        names
            .filter_map(|name| topics.get(name))
            .map(|topic| &**topic)
            .collect()
    }
}
