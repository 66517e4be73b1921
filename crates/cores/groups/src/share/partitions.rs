//! The delivery states of a group's partitions, which the leaders of the partitions read and write.
//!
//! Several writes of a partition can be pending. They take effect in the order of the log.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strom_types::{AppendToken, ErrorCode, LeaderEpoch, Offset, TopicId, TopicIdPartition};

use crate::delivery_state::SharePartitionState;

/// Number of pending writes of one partition. Further ones get an error that the leader retries.
const PENDING_WRITES_MAX: usize = 8;

/// `None` = the state is deleted.
pub(super) type StateChange = (TopicIdPartition, Option<Arc<SharePartitionState>>);

#[derive(Default, Debug)]
pub(crate) struct SharePartitions {
    /// Contains no entry without a state.
    partitions: BTreeMap<TopicIdPartition, SharePartition>,
    /// Memory that the committed states take.
    bytes: usize,
}

#[derive(Default, Debug)]
struct SharePartition {
    committed: Option<Arc<SharePartitionState>>,
    /// In the order of the log.
    writing: VecDeque<(AppendToken, Option<Arc<SharePartitionState>>)>,
    /// The epoch of a leader that waits until all writes are committed. Earlier leaders can no longer write.
    next_leader: Option<LeaderEpoch>,
}

impl SharePartition {
    fn latest(&self) -> Option<&Arc<SharePartitionState>> {
        match self.writing.back() {
            Some((_, state)) => state.as_ref(),
            None => self.committed.as_ref(),
        }
    }
}

impl SharePartitions {
    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.partitions.keys().copied()
    }

    /// The topic of each partition.
    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicId> + '_ {
        self.partitions.keys().map(|partition| partition.topic_id)
    }

    /// The committed states, sorted.
    pub(super) fn committed(&self) -> impl Iterator<Item = (TopicIdPartition, &Arc<SharePartitionState>)> {
        let committed = |known: &'_ SharePartition| known.committed.is_some();
        let known = self.partitions.iter().filter(move |(_, known)| committed(known));
        known.filter_map(|(key, known)| Some((*key, known.committed.as_ref()?)))
    }

    /// The partitions of the topic that have a state.
    pub(super) fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = TopicIdPartition> + '_ {
        let all = TopicIdPartition::new(topic, 0)..=TopicIdPartition::new(topic, i32::MAX);
        let known = self.partitions.range(all);
        known
            .filter(|(_, known)| known.latest().is_some())
            .map(|(key, _)| *key)
    }

    /// Returns the state for a leader. If the leader is new, the result has to be written before the leader gets it,
    /// because that fences earlier leaders.
    pub(super) fn read(
        &mut self,
        partition: TopicIdPartition,
        leader: LeaderEpoch,
    ) -> Result<(Arc<SharePartitionState>, bool), ErrorCode> {
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let known = self.partitions.get_mut(&partition).ok_or(unknown)?;
        if leader == LeaderEpoch::NONE {
            return Ok((known.committed.clone().ok_or(unknown)?, false));
        }
        let state = known.latest().cloned().ok_or(unknown)?;
        let is_fenced = Some(leader) < known.next_leader || leader < state.leader_epoch;
        if is_fenced || leader < LeaderEpoch(0) {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        known.next_leader = Some(leader);
        if !known.writing.is_empty() {
            // The state must contain what was reported to earlier leaders as committed, and nothing that was refused.
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        if state.leader_epoch == leader {
            return Ok((state, false));
        }
        let mut state = SharePartitionState::clone(&state);
        state.leader_epoch = leader;
        Ok((Arc::new(state), true))
    }

    /// Checks a write of the partition's leader, and returns what to write. `is_full` means that the coordinator has
    /// reached its memory limit, so that states may not grow.
    pub(super) fn check_write(
        &self,
        partition: TopicIdPartition,
        mut state: SharePartitionState,
        batches_max: usize,
        is_full: bool,
    ) -> Result<Arc<SharePartitionState>, ErrorCode> {
        let known = self.partitions.get(&partition);
        let Some((known, latest)) = known.and_then(|known| Some((known, known.latest()?))) else {
            // The state was deleted. The leader finds out when it reads the state again.
            return Err(ErrorCode::FencedStateEpoch);
        };
        if state.state_epoch != latest.state_epoch || latest.leader_epoch == LeaderEpoch::NONE {
            return Err(ErrorCode::FencedStateEpoch);
        }
        if state.leader_epoch != latest.leader_epoch || Some(state.leader_epoch) < known.next_leader {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if !state.normalize() || state.batches.len() > batches_max {
            return Err(ErrorCode::InvalidRequest);
        }
        // After an unclean leader election, the log may end below the start offset. Only the version shows whether a
        // write with a lower offset is late.
        let is_late = match state.version {
            0 => state.start_offset < latest.start_offset,
            version => version <= latest.version,
        };
        // A leader that has missed the reply repeats its write.
        if is_late && state != **latest {
            return Err(ErrorCode::InvalidRequest);
        }
        let exceeds_memory = is_full && state.bytes() > latest.bytes();
        if exceeds_memory || known.writing.len() >= PENDING_WRITES_MAX {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        Ok(Arc::new(state))
    }

    pub(super) fn begin_write(&mut self, token: AppendToken, changes: Vec<StateChange>) {
        for (partition, state) in changes {
            let known = self.partitions.entry(partition).or_default();
            known.writing.push_back((token, state));
        }
    }

    /// The change is committed, or was read from the log. Earlier writes of the partition have ended.
    /// Returns the state that it replaces.
    pub(crate) fn commit(
        &mut self,
        token: Option<AppendToken>,
        partition: TopicIdPartition,
        state: Option<Arc<SharePartitionState>>,
    ) -> Option<Arc<SharePartitionState>> {
        let known = self.partitions.entry(partition).or_default();
        known
            .writing
            .retain(|(writing, _)| token.is_some_and(|token| *writing > token));
        let bytes = |state: Option<&Arc<SharePartitionState>>| state.map_or(0, |state| state.bytes());
        self.bytes = (self.bytes + bytes(state.as_ref())).saturating_sub(bytes(known.committed.as_ref()));
        let replaced = std::mem::replace(&mut known.committed, state);
        self.drop_if_empty(partition);
        replaced
    }

    /// The append is definitely not in the log.
    pub(crate) fn revert(&mut self, token: AppendToken, partition: TopicIdPartition) {
        if let Some(known) = self.partitions.get_mut(&partition) {
            known.writing.retain(|(writing, _)| *writing != token);
            self.drop_if_empty(partition);
        }
    }

    fn drop_if_empty(&mut self, partition: TopicIdPartition) {
        let known = self.partitions.get(&partition);
        if known.is_some_and(|known| known.committed.is_none() && known.writing.is_empty()) {
            self.partitions.remove(&partition);
        }
    }
}

/// Where a group starts in a partition that it has not read before: the offset is determined by
/// `share.auto.offset.reset`.
pub(super) const UNSET_OFFSET: Offset = -1;
