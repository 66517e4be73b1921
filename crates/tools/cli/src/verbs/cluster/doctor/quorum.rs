//! Checks whether there are enough controllers to tolerate a failure.

use std::time::Duration;

use strom_kafka_codec::messages::DescribeClusterResponse;
use strom_kafka_codec::messages::describe_quorum_response::PartitionData;

use super::clocks::Clock;
use super::{Findings, Verdict};
use crate::args::ConnectionArgs;
use crate::datetime::Timestamp;
use crate::verbs::quorum::{describe_quorum, silent_voters};

const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

const VOTERS: &str = "three controllers tolerate one failure: add another one with `strom quorum add ID`";

impl Findings {
    /// Checks the quorum. Returns the clock of the server, which adds timestamps to its reply.
    pub(super) async fn quorum(
        &mut self,
        cluster: &DescribeClusterResponse,
        connect: &ConnectionArgs,
    ) -> Option<Clock> {
        let (check, subject) = ("quorum", "controllers");
        let state = match describe_quorum(&connect.client_within(QUORUM_TIMEOUT)).await {
            Ok(state) => state,
            Err(error) => {
                self.request_failed(check, subject, &error);
                return None;
            }
        };
        let now = Timestamp::now().0;
        self.voters(cluster, &state);
        // Times of the leader itself, or of replicas that fetch from it several times a second.
        let heard = state.current_voters.iter().chain(&state.observers);
        let stamp = heard
            .map(|one| one.last_fetch_timestamp)
            .max()
            .filter(|stamp| *stamp > 0)?;
        Some(Clock {
            whose: connect.servers(),
            ahead_ms: stamp.saturating_sub(now),
        })
    }

    fn voters(&mut self, cluster: &DescribeClusterResponse, state: &PartitionData) {
        let (check, subject) = ("quorum", "controllers");
        let voters = state.current_voters.len();
        // The diagnosis reports these.
        if state.leader_id < 0 || !silent_voters(state).is_empty() {
            return;
        }
        if voters > 0 && voters.is_multiple_of(2) {
            let detail = format!(
                "{voters} voters tolerate no more failures than {}: use an odd number",
                voters - 1
            );
            self.add(Verdict::Warning, check, subject, detail);
            self.advise(VOTERS);
        } else if voters == 1 && cluster.brokers.len() > 1 {
            self.add(
                Verdict::Warning,
                check,
                subject,
                "a single voter: if it is down, the cluster cannot make changes",
            );
            self.advise(VOTERS);
        } else {
            let tolerated = voters.saturating_sub(1) / 2;
            let detail = format!(
                "leader {}; voters: {voters}, tolerated failures: {tolerated}",
                state.leader_id
            );
            self.add(Verdict::Ok, check, subject, detail);
        }
    }
}
