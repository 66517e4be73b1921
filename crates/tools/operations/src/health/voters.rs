//! Which voters of the controller quorum are down.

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

#[cfg(test)]
mod tests {
    use super::*;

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
