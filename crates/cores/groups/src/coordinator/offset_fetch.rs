//! OffsetFetch: the committed offsets of a group, and those that open transactions may still change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_types::{ErrorCode, LeaderEpoch, Offset, TopicId};

use super::Coordinator;
use crate::group::GroupKind;
use crate::offsets::Offsets;
use crate::record::{OffsetCommitValue, OffsetKey};
use crate::state::GroupState;

/// One partition of an OffsetFetch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestedOffset {
    pub topic: String,
    /// Offsets of an earlier topic with the same name are left out. [`TopicId::ZERO`] if unknown: then they are
    /// included.
    pub topic_id: TopicId,
    pub partition: i32,
}

/// The reply for one partition of an OffsetFetch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedOffset {
    /// UNSTABLE_OFFSET_COMMIT = an open transaction may change the offset.
    pub error: ErrorCode,
    pub topic: Arc<str>,
    pub partition: i32,
    /// -1 = no offset is committed.
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
}

impl Coordinator {
    /// The offsets of the partitions, in the same order. Partitions without an offset have -1, as do those of an
    /// unknown group. With `require_stable`, offsets that an open transaction may change are returned as errors
    /// (KIP-447).
    ///
    /// Fails with COORDINATOR_LOAD_IN_PROGRESS if a topic was deleted and created again, and either the caller or the
    /// coordinator does not know it yet, or if an offset is about to return from the trash. A reply without an offset
    /// would make the consumer start over.
    pub fn fetch_offsets(
        &self,
        group_id: &str,
        partitions: &[RequestedOffset],
        require_stable: bool,
    ) -> Result<Vec<FetchedOffset>, ErrorCode> {
        let group: Arc<str> = Arc::from(group_id);
        let offsets = self.readable_offsets(group_id);
        let unstable = match require_stable {
            true => self.unstable_offsets(&group),
            false => BTreeSet::new(),
        };
        let fetched = partitions.iter().map(|wanted| {
            let key = OffsetKey {
                group: Arc::clone(&group),
                topic: Arc::from(wanted.topic.as_str()),
                partition: wanted.partition,
            };
            if unstable.contains(&key) {
                return Ok(without_offset(key, ErrorCode::UnstableOffsetCommit));
            }
            let committed = offsets.and_then(|offsets| offsets.get(&wanted.topic, wanted.partition));
            if let Some(value) = committed.filter(|value| !self.groups.topics.is_trashed(value.topic_id)) {
                let is_same = [wanted.topic_id, TopicId::ZERO].contains(&value.topic_id);
                if is_same || wanted.topic_id.is_zero() {
                    return Ok(fetched(key.topic, wanted.partition, value));
                }
                if self.groups.topics.name_of(value.topic_id).is_some() {
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
            }
            match self.groups.may_restore(&key, wanted.topic_id) {
                true => Err(ErrorCode::CoordinatorLoadInProgress),
                false => Ok(without_offset(key, ErrorCode::None)),
            }
        });
        fetched.collect()
    }

    /// All offsets of the group, sorted by topic and partition. With `require_stable`, offsets that an open transaction
    /// may change or add are returned as errors.
    pub fn fetch_all_offsets(&self, group_id: &str, require_stable: bool) -> Vec<FetchedOffset> {
        let offsets = self.readable_offsets(group_id).into_iter();
        let offsets = offsets.flat_map(Offsets::iter);
        let offsets = offsets.filter(|(topic, _, value)| self.is_of_present_topic(topic, value));
        let offsets = offsets.map(|(topic, partition, value)| {
            let partition_key = (Arc::clone(topic), partition);
            (partition_key, fetched(Arc::clone(topic), partition, value))
        });
        let mut offsets: BTreeMap<_, _> = offsets.collect();
        if require_stable {
            for key in self.unstable_offsets(&Arc::from(group_id)) {
                let partition_key = (Arc::clone(&key.topic), key.partition);
                offsets.insert(
                    partition_key,
                    without_offset(key, ErrorCode::UnstableOffsetCommit),
                );
            }
        }
        offsets.into_values().collect()
    }

    /// Whether the offset belongs to the current topic, not to a deleted one with the same name.
    pub(crate) fn is_of_present_topic(&self, topic: &str, value: &OffsetCommitValue) -> bool {
        let topics = &self.groups.topics;
        !topics.is_under_another_id(topic, value.topic_id) && !topics.is_trashed(value.topic_id)
    }

    /// Whether a member may fetch offsets. Admin clients and simple consumers, which have no id and epoch -1, may do
    /// so.
    pub fn check_offset_fetch(
        &self,
        group_id: &str,
        member_id: Option<&str>,
        member_epoch: i32,
    ) -> Result<(), ErrorCode> {
        let kind = self.groups.get(group_id).map(|group| &group.kind);
        if let Some(GroupKind::Share(_)) = kind {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let Some(member_id) = member_id.filter(|id| !id.is_empty() || member_epoch >= 0) else {
            return Ok(());
        };
        let group = match kind {
            Some(GroupKind::Consumer(group)) => group,
            Some(GroupKind::Streams(group)) => return group.check_fetch(member_id, member_epoch),
            _ => return Ok(()),
        };
        let member = group.committed.members.get(member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        match member.current.member_epoch == member_epoch {
            true => Ok(()),
            false if member.is_classic() => Err(ErrorCode::IllegalGeneration),
            false => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    fn readable_offsets(&self, group_id: &str) -> Option<&Offsets> {
        self.groups
            .get(group_id)
            .filter(|group| group.state() != GroupState::Dead)
            .map(|group| &group.offsets)
    }
}

fn without_offset(key: OffsetKey, error: ErrorCode) -> FetchedOffset {
    FetchedOffset {
        error,
        topic: key.topic,
        partition: key.partition,
        offset: -1,
        leader_epoch: LeaderEpoch::NONE,
        metadata: Arc::from(""),
    }
}

fn fetched(topic: Arc<str>, partition: i32, value: &OffsetCommitValue) -> FetchedOffset {
    FetchedOffset {
        error: ErrorCode::None,
        topic,
        partition,
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: Arc::clone(&value.metadata),
    }
}
