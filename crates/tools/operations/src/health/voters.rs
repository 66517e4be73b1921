//! Which voters of the controller quorum are down.

use std::collections::BTreeSet;

use strom_kafka_codec::messages::describe_quorum_response::{PartitionData as QuorumState, ReplicaState};

/// Voters fetch from the leader several times a second.
const SILENT_MS: i64 = 3_000;

/// The voters that have not fetched from the leader for `SILENT_MS` by the leader's clock, or not since it was
/// elected.
pub fn silent_voters(state: &QuorumState) -> Vec<i32> {
    let last_fetch = |voter: &&ReplicaState| voter.last_fetch_timestamp;
    let now = state.current_voters.iter().map(|voter| last_fetch(&voter)).max();
    let silent = state.current_voters.iter().filter(|voter| {
        voter.replica_id != state.leader_id && last_fetch(voter) < now.unwrap_or(0).saturating_sub(SILENT_MS)
    });
    silent.map(|voter| voter.replica_id).collect()
}

/// The observers that fetch from the leader. The new disk of a voter is left out: it needs that voter's place.
pub(crate) fn running_observers(state: &QuorumState) -> BTreeSet<i32> {
    let members = state.current_voters.iter().chain(&state.observers);
    let now = members
        .map(|member| member.last_fetch_timestamp)
        .max()
        .unwrap_or(0);
    let runs = |one: &&ReplicaState| one.last_fetch_timestamp >= now.saturating_sub(SILENT_MS).max(0);
    let is_voter = |id: &i32| state.current_voters.iter().any(|voter| voter.replica_id == *id);
    let running = state.observers.iter().filter(runs).map(|one| one.replica_id);
    running.filter(|id| !is_voter(id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_observers_and_new_disks_of_voters_are_left_out() {
        let heard = |(replica_id, last_fetch_timestamp)| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..Default::default()
        };
        let state = QuorumState {
            current_voters: [(0, 90_000), (1, -1)].map(heard).into(),
            observers: [(1, 90_000), (2, 89_000), (3, 80_000), (4, -1)].map(heard).into(),
            ..Default::default()
        };
        assert_eq!(running_observers(&state), [2].into());
    }

    #[test]
    fn voters_that_stopped_fetching_are_silent() {
        let heard = |replica_id, last_fetch_timestamp| ReplicaState {
            replica_id,
            last_fetch_timestamp,
            ..Default::default()
        };
        let silent = |voters| {
            silent_voters(&QuorumState {
                leader_id: 1,
                current_voters: voters,
                ..Default::default()
            })
        };
        assert_eq!(
            silent(vec![heard(1, -1), heard(2, 90_000), heard(3, 89_000)]),
            Vec::<i32>::new()
        );
        assert_eq!(
            silent(vec![heard(1, -1), heard(2, 90_000), heard(3, 80_000)]),
            [3]
        );
        assert_eq!(
            silent(vec![heard(1, 90_000), heard(2, 90_000), heard(3, -1)]),
            [3]
        );
    }
}
