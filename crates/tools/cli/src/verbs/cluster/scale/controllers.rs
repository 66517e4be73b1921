//! Removes the votes of controllers before they stop, and adds new controllers as voters.

use std::collections::BTreeSet;

use strom_kafka_codec::messages::describe_quorum_response::ReplicaState;
use strom_types::ErrorCode;

use super::{ScaleArgs, Scaling, TargetIds};
use crate::exit::Error;
use crate::kafka::admin::cluster::{describe, describe_quorum, state_of};
use crate::kafka::{Client, KafkaError};
use crate::verbs::broker::registered;
use crate::verbs::quorum::{add_voter, remove_voter};

fn ids(replicas: &[ReplicaState]) -> BTreeSet<i32> {
    replicas.iter().map(|replica| replica.replica_id).collect()
}

pub(super) async fn wanted(args: &ScaleArgs, client: &Client) -> Result<Option<TargetIds>, Error> {
    let Some(count) = args.controllers else {
        return Ok(None);
    };
    let voters = ids(&describe_quorum(client).await?.current_voters);
    TargetIds::new(count, args.first_controller, &voters, "controller").map(Some)
}

impl Scaling<'_> {
    /// The voters to remove, from the highest id to the lowest.
    pub(super) async fn leaving_controllers(&self) -> Result<Vec<i32>, Error> {
        let Some(wanted) = self.controllers else {
            return Ok(Vec::new());
        };
        let voters = ids(&describe_quorum(self.client).await?.current_voters);
        Ok(voters
            .into_iter()
            .rev()
            .filter(|id| wanted.is_removed(*id))
            .collect())
    }

    pub(super) async fn remove_controller(&mut self, id: i32) -> Result<(), Error> {
        loop {
            let state = describe_quorum(self.client).await?;
            if !ids(&state.current_voters).contains(&id) {
                break;
            }
            // This removes one disk at a time. A controller can have a second one if it joined again with an empty
            // disk.
            remove_voter(self.client, &state, id).await?;
        }
        self.changed(format!("controller {id}"), "has no vote, can be stopped");
        Ok(())
    }

    /// Makes the changes that are possible now. Returns why other changes are still missing.
    pub(super) async fn reconcile_controllers(&mut self, wanted: TargetIds) -> Result<Vec<String>, Error> {
        let quorum = describe(self.client).await?;
        let state = state_of(quorum.clone());
        let voters = ids(&state.current_voters);
        let mut missing = Vec::new();
        for id in wanted.ids().filter(|id| !voters.contains(id)) {
            match add_voter(self.client, &quorum, id).await {
                Ok(()) => self.changed(format!("controller {id}"), "votes"),
                Err(error) if is_final(&error) => return Err(error.into()),
                Err(error) => missing.push(error.to_string()),
            }
        }
        // A controller that kept running after it lost its vote has joined again as an observer. In Kafka, brokers
        // are observers, too.
        let brokers = registered(self.client).await?;
        let observers = ids(&state.observers)
            .into_iter()
            .filter(|id| !brokers.contains(id));
        for id in voters
            .into_iter()
            .chain(observers)
            .filter(|id| wanted.is_removed(*id))
        {
            match remove_voter(self.client, &state, id).await {
                Ok(()) => self.changed(format!("controller {id}"), "is no longer a member of the quorum"),
                Err(error) => missing.push(error.to_string()),
            }
        }
        Ok(missing)
    }
}

/// Whether a retry cannot succeed, because the feature level does not support quorum changes or the user has no
/// permission.
fn is_final(error: &KafkaError) -> bool {
    matches!(error, KafkaError::Unsupported { .. })
        || error.code() == Some(ErrorCode::UnsupportedVersion)
        || error.is_denied()
}
