//! `strom quorum add`, `remove`, `replace` and `transfer-leader`.

use clap::Args;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::add_raft_voter_request::Listener;
use strom_kafka_codec::messages::describe_quorum_response::{PartitionData, ReplicaState};
use strom_kafka_codec::messages::elect_leaders_request::TopicPartitions;
use strom_kafka_codec::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeQuorumResponse, ElectLeadersRequest,
    ElectLeadersResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use strom_types::ErrorCode;
use uuid::Uuid;

use crate::args::Confirmation;
use crate::args::node_ids::{NodeIds, Nodes, resolve};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::admin::cluster::{METADATA_TOPIC, describe, state_of};
use crate::kafka::{Client, Deadline, KafkaError, Target};
use crate::output::Output;

const PREFERRED: i8 = 0;

#[derive(Args, Clone, Debug)]
pub(super) struct ControllerArgs {
    /// Id of the controller (node.id)
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Clone, Debug)]
pub(super) struct RemoveArgs {
    /// Controller ids: 3, a range 3-5, or 3- for all ids from 3
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    ids: Vec<NodeIds>,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The directory id of a controller in a list. If it has several, this is the last one.
fn directory(replicas: &[ReplicaState], id: i32) -> Option<Uuid> {
    let of_node = replicas.iter().filter(|replica| replica.replica_id == id);
    of_node.map(|replica| replica.replica_directory_id).next_back()
}

pub(super) async fn add(
    client: &Client,
    controller: &ControllerArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let quorum = describe(client).await?;
    let plan = format!("to make a voter: controller {}", controller.id);
    output.confirm_at_terminal(&plan, controller.confirmation.yes)?;
    let result = add_voter(client, &quorum, controller.id).await;
    report(controller.id, "votes", result, output)
}

pub(super) async fn remove(client: &Client, args: &RemoveArgs, output: &mut Output) -> Result<(), Error> {
    let state = state_of(describe(client).await?);
    let members = state.current_voters.iter().chain(&state.observers);
    let known = members.map(|member| member.replica_id).collect();
    let leaving = resolve(&args.ids, &known, Nodes::Controllers)?;
    let names: Vec<String> = leaving.iter().map(|id| format!("controller {id}")).collect();
    let plan = format!("to remove from the quorum: {}", names.join(", "));
    output.confirm_at_terminal(&plan, args.confirmation.yes)?;
    let mut outcomes = Outcomes::default();
    for id in leaving {
        let result = remove_voter(client, &state, id).await;
        outcomes.add(&format!("controller {id}"), "removed", result);
    }
    outcomes.finish(output)
}

/// Kafka's protocol needs two requests for this. If the second one fails, `strom quorum add` completes the change.
pub(super) async fn replace(
    client: &Client,
    controller: &ControllerArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let quorum = describe(client).await?;
    let state = state_of(quorum.clone());
    let id = controller.id;
    let (former, new) = (
        directory(&state.current_voters, id),
        directory(&state.observers, id),
    );
    if new.is_none() {
        return Err(Error::failed(
            format!("controller {id} has not joined with a new disk"),
            "start it with an empty data directory; `strom quorum status` then also shows it as an observer",
        ));
    }
    let plan = format!("to replace: the disk of controller {id}");
    output.confirm_at_terminal(&plan, controller.confirmation.yes)?;
    if former.is_some() {
        let voters_only = PartitionData {
            observers: Vec::new(),
            ..state
        };
        remove_voter(client, &voters_only, id).await?;
    }
    let result = add_voter(client, &quorum, id).await;
    report(id, "votes with its new disk", result, output)
}

pub(super) async fn transfer_leader(
    client: &Client,
    confirmation: &Confirmation,
    output: &mut Output,
) -> Result<(), Error> {
    let plan = "to transfer: the leadership of the controller quorum";
    output.confirm_at_terminal(plan, confirmation.yes)?;
    let subject = "transferring the leadership of the quorum";
    let build = |_: i16, deadline: Deadline| ElectLeadersRequest {
        election_type: PREFERRED,
        topic_partitions: Some(vec![TopicPartitions {
            topic: ByteStr::from_static(METADATA_TOPIC),
            partitions: vec![0],
        }]),
        timeout_ms: deadline.remaining_ms(),
    };
    let failure = |response: &ElectLeadersResponse| {
        let top = KafkaError::from_code(subject, response.error_code, None);
        top.or_else(|| {
            let topics = response.replica_election_results.iter();
            let mut results = topics.flat_map(|topic| &topic.partition_result);
            results
                .find_map(|one| KafkaError::from_code(subject, one.error_code, one.error_message.as_deref()))
        })
    };
    client.request_ok(Target::Any, subject, build, failure).await?;
    super::status::run(client, output).await
}

pub(crate) async fn add_voter(
    client: &Client,
    quorum: &DescribeQuorumResponse,
    id: i32,
) -> Result<(), KafkaError> {
    let state = state_of(quorum.clone());
    let joined = directory(&state.observers, id).or_else(|| directory(&state.current_voters, id));
    let node = quorum.nodes.iter().find(|node| node.node_id == id);
    let listener = |listener: &strom_kafka_codec::messages::describe_quorum_response::Listener| Listener {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    };
    let subject = format!("controller {id}");
    let build = |_: i16, deadline: Deadline| AddRaftVoterRequest {
        timeout_ms: deadline.remaining_ms(),
        voter_id: id,
        voter_directory_id: joined.unwrap_or_default(),
        listeners: node
            .map(|node| node.listeners.iter().map(listener).collect())
            .unwrap_or_default(),
        ..Default::default()
    };
    let failure = |response: &AddRaftVoterResponse| {
        KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref())
    };
    client.request_ok(Target::Any, &subject, build, failure).await?;
    Ok(())
}

pub(crate) async fn remove_voter(client: &Client, state: &PartitionData, id: i32) -> Result<(), KafkaError> {
    // If the controller has a new disk as an observer, remove that before the voter.
    let directory = directory(&state.observers, id).or_else(|| directory(&state.current_voters, id));
    let subject = format!("controller {id}");
    let build = |_: i16, _: Deadline| RemoveRaftVoterRequest {
        voter_id: id,
        voter_directory_id: directory.unwrap_or_default(),
        ..Default::default()
    };
    let failure = |response: &RemoveRaftVoterResponse| {
        KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref())
    };
    match client.request_ok(Target::Any, &subject, build, failure).await {
        // The request was for the leader itself. It resigned, and the next leader has already removed it.
        Err(error) if error.code() == Some(ErrorCode::VoterNotFound) && directory.is_some() => Ok(()),
        other => other.map(drop),
    }
}

fn report(id: i32, done: &str, result: Result<(), KafkaError>, output: &mut Output) -> Result<(), Error> {
    let mut outcomes = Outcomes::default();
    outcomes.add(&format!("controller {id}"), done, result);
    outcomes.finish(output)
}
