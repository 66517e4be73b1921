//! Numbers for metrics: groups by state, their offsets and their progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_types::{Offset, TopicIdPartition, WallMs};

use super::Coordinator;
use crate::classic::{decode_partitions, decode_topics};
use crate::departures::Departure;
use crate::group::{Group, GroupKind};
use crate::state::GroupState;
use crate::topics::Topics;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupCounts {
    pub empty: usize,
    pub preparing_rebalance: usize,
    pub completing_rebalance: usize,
    pub stable: usize,
    pub assigning: usize,
    pub reconciling: usize,
    pub not_ready: usize,
    pub dead: usize,
    /// Share groups in all states.
    pub share: usize,
    /// Streams groups in all states.
    pub streams: usize,
    /// Number of committed offsets in all groups.
    pub offsets: usize,
    /// Number of members removed because their sessions expired, since the coordinator was created.
    pub expired_sessions: u64,
}

/// A group's members and committed offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupProgress {
    pub group_id: Arc<str>,
    pub is_share_group: bool,
    pub members: usize,
    /// The generation of a classic group.
    pub epoch: i32,
    /// Topic, partition and committed offset, sorted. In a share group, the first offset that is not finished.
    pub committed: Vec<(Arc<str>, i32, Offset)>,
}

/// A group's progress, and what its members read. Its methods parse the data of every classic member, so call them
/// outside the coordinator's task.
#[derive(Debug)]
pub struct GroupSnapshot {
    pub progress: GroupProgress,
    /// The latest is last.
    pub departures: Vec<Arc<Departure>>,
    pub last_commit: Option<WallMs>,
    subscriptions: Option<SubscribedTopics>,
    assignments: Option<(Vec<Bytes>, Topics)>,
}

#[derive(Debug)]
enum SubscribedTopics {
    Names(BTreeSet<Arc<str>>),
    Encoded(Vec<Bytes>),
}

impl GroupSnapshot {
    /// `None` = the subscriptions cannot be read.
    pub fn subscribed_topics(&self) -> Option<BTreeSet<Arc<str>>> {
        match self.subscriptions.as_ref()? {
            SubscribedTopics::Names(names) => Some(names.clone()),
            SubscribedTopics::Encoded(subscriptions) => decode_topics(subscriptions),
        }
    }

    /// Only of a stable classic group of consumers. In the other protocols, the coordinator assigns every partition.
    pub fn assigned_partitions(&self) -> Option<BTreeSet<TopicIdPartition>> {
        let (assignments, topics) = self.assignments.as_ref()?;
        let mut all = BTreeSet::new();
        for assignment in assignments {
            all.extend(decode_partitions(assignment, topics)?);
        }
        Some(all)
    }
}

impl GroupCounts {
    /// Number of groups in all states.
    pub fn groups(&self) -> usize {
        let classic = self.preparing_rebalance + self.completing_rebalance;
        let consumer = self.assigning + self.reconciling + self.not_ready;
        self.empty + classic + consumer + self.stable + self.dead
    }

    fn add(&mut self, group: &Group) {
        let of_state = match group.state() {
            GroupState::Empty => &mut self.empty,
            GroupState::PreparingRebalance => &mut self.preparing_rebalance,
            GroupState::CompletingRebalance => &mut self.completing_rebalance,
            GroupState::Stable => &mut self.stable,
            GroupState::Assigning => &mut self.assigning,
            GroupState::Reconciling => &mut self.reconciling,
            GroupState::NotReady => &mut self.not_ready,
            GroupState::Dead => &mut self.dead,
        };
        *of_state += 1;
        self.share += usize::from(matches!(group.kind, GroupKind::Share(_)));
        self.streams += usize::from(matches!(group.kind, GroupKind::Streams(_)));
        self.offsets += group.offsets.len();
    }
}

impl Coordinator {
    /// Counts the groups and their offsets. This visits every group.
    pub fn counts(&self) -> GroupCounts {
        let mut counts = GroupCounts {
            expired_sessions: self.expired_sessions,
            ..GroupCounts::default()
        };
        for group in self.groups.iter() {
            counts.add(group);
        }
        counts
    }

    /// The members and committed offsets of all groups except deleted ones, sorted by group id.
    pub fn progress(&self) -> Vec<GroupProgress> {
        self.living_groups()
            .map(|group| self.progress_of(group))
            .collect()
    }

    /// Of the same groups as [`Coordinator::progress`].
    pub fn snapshots(&self) -> Vec<GroupSnapshot> {
        let mut departures: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (group_id, departure) in self.groups.departures.iter() {
            departures
                .entry(group_id)
                .or_default()
                .push(Arc::clone(departure));
        }
        let snapshots = self.living_groups().map(|group| GroupSnapshot {
            progress: self.progress_of(group),
            departures: departures.remove(&*group.id).unwrap_or_default(),
            last_commit: group
                .offsets
                .iter()
                .map(|(.., value)| value.commit_timestamp)
                .max(),
            subscriptions: match &group.kind {
                GroupKind::Classic(classic) => classic.encoded_subscriptions().map(SubscribedTopics::Encoded),
                _ => group.subscribed_topics().map(SubscribedTopics::Names),
            },
            assignments: match &group.kind {
                GroupKind::Classic(classic) if self.groups.has_topics => {
                    let assignments = classic.encoded_assignments();
                    assignments.map(|assignments| (assignments, self.groups.topics.clone()))
                }
                _ => None,
            },
        });
        snapshots.collect()
    }

    fn living_groups(&self) -> impl Iterator<Item = &Group> {
        self.groups
            .iter()
            .filter(|group| group.state() != GroupState::Dead)
    }

    fn progress_of(&self, group: &Group) -> GroupProgress {
        GroupProgress {
            group_id: Arc::clone(&group.id),
            is_share_group: matches!(group.kind, GroupKind::Share(_)),
            members: group.members(),
            epoch: group.epoch(),
            committed: match &group.kind {
                GroupKind::Share(share) => share.start_offsets(&self.groups.topics),
                _ => self.committed_offsets(group),
            },
        }
    }

    fn committed_offsets(&self, group: &Group) -> Vec<(Arc<str>, i32, Offset)> {
        let offsets = group.offsets.iter();
        let present = offsets.filter(|(topic, _, value)| self.is_of_present_topic(topic, value));
        let committed = present.map(|(topic, partition, value)| (Arc::clone(topic), partition, value.offset));
        committed.collect()
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{LeaderEpoch, Mono, TopicId, WallMs};

    use super::*;
    use crate::config::Config;
    use crate::departures::DepartureCause;
    use crate::event::Event;
    use crate::record::{GroupMetadataValue, MemberMetadata, OffsetCommitValue, OffsetKey, Record};

    fn name(text: &str) -> Arc<str> {
        Arc::from(text)
    }

    #[test]
    fn expired_sessions_are_counted() {
        let mut coordinator = Coordinator::new(Config::default());
        let member = MemberMetadata {
            member_id: name("m"),
            group_instance_id: None,
            client_id: name("c"),
            client_host: name("h"),
            rebalance_timeout_ms: 1000,
            session_timeout_ms: 1000,
            subscription: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t"),
            assignment: Bytes::new(),
        };
        coordinator.replay(&Record::GroupMetadata {
            group: name("g"),
            value: GroupMetadataValue {
                protocol_type: name("consumer"),
                generation: 1,
                protocol: Some(name("range")),
                leader: Some(name("m")),
                current_state_timestamp: None,
                members: vec![member],
            },
        });
        for partition in 0..2 {
            let key = OffsetKey {
                group: name("simple"),
                topic: name("t"),
                partition,
            };
            let value = OffsetCommitValue {
                offset: 7,
                leader_epoch: LeaderEpoch::NONE,
                metadata: name(""),
                commit_timestamp: WallMs(0),
                expire_timestamp: None,
                topic_id: TopicId::ZERO,
            };
            coordinator.replay(&Record::OffsetCommit { key, value });
        }
        let mut effects = Vec::new();
        coordinator.loaded(Mono(0), WallMs(0), &mut effects);
        let loaded = GroupCounts {
            empty: 1,
            stable: 1,
            offsets: 2,
            ..GroupCounts::default()
        };
        assert_eq!(coordinator.counts(), loaded);
        let progress = |group, members, epoch, committed: &[i32]| GroupProgress {
            group_id: name(group),
            is_share_group: false,
            members,
            epoch,
            committed: committed
                .iter()
                .map(|partition| (name("t"), *partition, 7))
                .collect(),
        };
        assert_eq!(
            coordinator.progress(),
            [progress("g", 1, 1, &[]), progress("simple", 0, 0, &[0, 1])]
        );
        let topics = coordinator.snapshots()[0].subscribed_topics();
        assert_eq!(topics, Some(BTreeSet::from([name("t")])));
        let due = coordinator.next_deadline().unwrap();
        coordinator.step(due, WallMs(0), Event::Tick, &mut effects);
        let after = coordinator.counts();
        assert_eq!((after.groups(), after.stable, after.expired_sessions), (2, 0, 1));
        let departure = Departure::new(due, DepartureCause::SessionTimeout, "c", "h");
        assert_eq!(coordinator.snapshots()[0].departures, [Arc::new(departure)]);
    }
}
