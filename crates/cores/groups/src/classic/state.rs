//! The states of a classic group (Kafka's `ClassicGroupState`).

use crate::state::GroupState;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClassicState {
    /// The group has no members. It may have offsets.
    Empty,
    /// Members are joining or rejoining.
    PreparingRebalance,
    /// All members have joined. The leader's assignment is awaited or being stored.
    CompletingRebalance,
    Stable,
    /// The group's tombstone is being written.
    Dead,
}

impl ClassicState {
    /// Whether a rebalance may start from here.
    pub(crate) const fn can_rebalance(self) -> bool {
        matches!(
            self,
            ClassicState::Empty | ClassicState::CompletingRebalance | ClassicState::Stable
        )
    }
}

impl From<ClassicState> for GroupState {
    fn from(state: ClassicState) -> GroupState {
        match state {
            ClassicState::Empty => GroupState::Empty,
            ClassicState::PreparingRebalance => GroupState::PreparingRebalance,
            ClassicState::CompletingRebalance => GroupState::CompletingRebalance,
            ClassicState::Stable => GroupState::Stable,
            ClassicState::Dead => GroupState::Dead,
        }
    }
}
