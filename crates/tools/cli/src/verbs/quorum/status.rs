//! `strom quorum status`: shows the leader, and the lag of the controllers.

use serde::Serialize;
use strom_kafka_codec::messages::describe_quorum_response::{PartitionData as QuorumState, ReplicaState};
use strom_types::kafka_uuid;

use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::kafka::admin::cluster::describe_quorum;
use crate::kafka::{Client, KafkaError};
use crate::output::{Block, Output, Table, View, or_dash};

#[derive(Debug, Serialize)]
struct Replica {
    id: i32,
    role: &'static str,
    directory_id: Option<String>,
    log_end_offset: i64,
    lag: i64,
    /// Milliseconds since the last fetch, and since the replica was caught up; null if unknown.
    last_fetch_ms_ago: Option<i64>,
    last_caught_up_ms_ago: Option<i64>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Status {
    leader_id: Option<i32>,
    leader_epoch: i32,
    high_watermark: i64,
    replicas: Vec<Replica>,
}

impl View for Status {
    fn blocks(&self) -> Vec<Block> {
        let row = |replica: &Replica| {
            vec![
                replica.id.to_string(),
                replica.role.to_owned(),
                replica.log_end_offset.to_string(),
                replica.lag.to_string(),
                or_dash(replica.last_fetch_ms_ago),
                or_dash(replica.last_caught_up_ms_ago),
                or_dash(replica.directory_id.as_ref()),
            ]
        };
        vec![
            Block::Line(format!(
                "leader {}  epoch {}  high watermark {}",
                or_dash(self.leader_id),
                self.leader_epoch,
                self.high_watermark
            )),
            Block::Table(
                Table::new(
                    &[
                        "NODE",
                        "ROLE",
                        "LOG-END",
                        "LAG",
                        "FETCHED-MS-AGO",
                        "CAUGHT-UP-MS-AGO",
                        "DIRECTORY",
                    ],
                    self.replicas.iter().map(row).collect(),
                )
                .optional(&["DIRECTORY", "CAUGHT-UP-MS-AGO"]),
            ),
        ]
    }
}

pub(super) async fn run(client: &Client, output: &mut Output) -> Result<(), Error> {
    let status = status(client).await?;
    output.show(&status)?;
    match status.leader_id {
        Some(_) => Ok(()),
        None => Err(Error::Unhealthy(
            "the controller quorum has no leader; start a majority of the voters".to_owned(),
        )),
    }
}

pub(crate) async fn status(client: &Client) -> Result<Status, KafkaError> {
    Ok(status_of(&describe_quorum(client).await?, Timestamp::now()))
}

fn status_of(state: &QuorumState, now: Timestamp) -> Status {
    let leader_end = |replicas: &[ReplicaState]| {
        replicas
            .iter()
            .find(|replica| replica.replica_id == state.leader_id)
            .map(|leader| leader.log_end_offset)
    };
    let end = leader_end(&state.current_voters).unwrap_or(state.high_watermark);
    let row = |role: &'static str, replica: &ReplicaState| {
        // The leader does not fetch from itself, so Kafka returns no times for it.
        let ago = |ms: i64| (ms > 0).then(|| now.0.saturating_sub(ms).max(0));
        let leads = replica.replica_id == state.leader_id && role == "voter";
        Replica {
            id: replica.replica_id,
            role: if leads { "leader" } else { role },
            directory_id: (!replica.replica_directory_id.is_nil())
                .then(|| kafka_uuid(replica.replica_directory_id)),
            log_end_offset: replica.log_end_offset,
            lag: end.saturating_sub(replica.log_end_offset).max(0),
            last_fetch_ms_ago: ago(replica.last_fetch_timestamp),
            last_caught_up_ms_ago: ago(replica.last_caught_up_timestamp),
        }
    };
    let voters = state.current_voters.iter().map(|replica| row("voter", replica));
    let observers = state.observers.iter().map(|replica| row("observer", replica));
    let mut replicas: Vec<Replica> = voters.chain(observers).collect();
    replicas.sort_by_key(|replica| (replica.role == "observer", replica.id));
    Status {
        leader_id: (state.leader_id >= 0).then_some(state.leader_id),
        leader_epoch: state.leader_epoch,
        high_watermark: state.high_watermark,
        replicas,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_relative_to_the_end_of_the_leader() {
        let replica = |id, end, fetched| ReplicaState {
            replica_id: id,
            log_end_offset: end,
            last_fetch_timestamp: fetched,
            ..Default::default()
        };
        let state = QuorumState {
            leader_id: 2,
            leader_epoch: 5,
            high_watermark: 90,
            current_voters: vec![replica(3, 95, 900), replica(2, 100, -1), replica(1, 80, 400)],
            observers: vec![replica(10, 70, 990)],
            ..Default::default()
        };
        let status = status_of(&state, Timestamp(1000));
        let shown: Vec<_> = status
            .replicas
            .iter()
            .map(|r| (r.id, r.role, r.lag, r.last_fetch_ms_ago))
            .collect();
        assert_eq!(
            shown,
            [
                (1, "voter", 20, Some(600)),
                (2, "leader", 0, None),
                (3, "voter", 5, Some(100)),
                (10, "observer", 30, Some(10))
            ]
        );
    }
}
