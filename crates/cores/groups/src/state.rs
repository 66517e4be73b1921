//! The states of groups as tools show them (Kafka's `GroupState`).

use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum GroupState {
    /// The group has no members. It may have offsets.
    Empty,
    /// Members are joining or rejoining.
    PreparingRebalance,
    /// All members have joined. The leader's assignment is awaited or being stored.
    CompletingRebalance,
    Stable,
    /// The group's tombstone is being written.
    Dead,
    /// Consumer groups: a change requires a new assignment.
    Assigning,
    /// Consumer groups: members are moving to the new assignment.
    Reconciling,
    /// Streams groups: some topics of the topology are missing or have the wrong number of partitions.
    NotReady,
}

impl GroupState {
    /// The name that Kafka's tools print.
    pub const fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::Dead => "Dead",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::NotReady => "NotReady",
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
