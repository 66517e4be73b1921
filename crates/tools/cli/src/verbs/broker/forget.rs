//! `strom broker forget`: unregisters brokers that were removed permanently.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use strom_kafka_codec::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use strom_operations::partition_names::{counted, named};
use strom_types::ErrorCode;
use tokio::time::sleep;

use super::{assigned, named_brokers, registered};
use crate::args::node_ids::{NodeIds, Nodes, resolve};
use crate::args::{Confirmation, ConnectionArgs};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::{Client, Deadline, KafkaError, Target};
use crate::output::Output;

const PAUSE: Duration = Duration::from_millis(500);

#[derive(Args, Clone, Debug)]
pub struct ForgetArgs {
    /// Broker ids: 3, a range 3-5, or 3- for all ids from 3
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    ids: Vec<NodeIds>,
    /// Wait up to --timeout for running brokers to stop
    #[arg(long, short)]
    wait: bool,
    /// Only check whether the brokers have replicas
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    connect: ConnectionArgs,
}

/// A message for each of these brokers that has replicas.
pub(crate) fn with_replicas(ids: &BTreeSet<i32>, assigned: &BTreeMap<i32, Vec<String>>) -> Vec<String> {
    let holding = ids.iter().filter_map(|id| Some((id, assigned.get(id)?)));
    let lines = holding.map(|(id, partitions)| {
        format!(
            "broker {id} has replicas of {}: {}",
            counted(partitions.len()),
            named(partitions)
        )
    });
    lines.collect()
}

pub(super) async fn run(args: &ForgetArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let (registered, assigned) = (registered(&client).await?, assigned(&client).await?);
    let known = assigned.keys().chain(&registered).copied().collect();
    let leaving = resolve(&args.ids, &known, Nodes::Brokers)?;
    let left = with_replicas(&leaving, &assigned);
    if !left.is_empty() {
        let ids: Vec<String> = leaving.iter().map(i32::to_string).collect();
        return Err(Error::failed(
            left.join("; "),
            format!(
                "`strom broker drain {} --wait` moves them to other brokers",
                ids.join(",")
            ),
        ));
    }
    if !args.dry_run && !leaving.is_empty() {
        let plan = format!("to unregister: {}", named_brokers(&leaving));
        output.confirm_at_terminal(&plan, args.confirmation.yes)?;
    }
    let mut outcomes = Outcomes::default();
    for id in leaving {
        let name = format!("broker {id}");
        if args.dry_run {
            outcomes.add(&name, "has no replicas", Ok(()));
        } else {
            outcomes.add(&name, "forgotten", forget(&client, id, args.wait).await);
        }
    }
    outcomes.finish(output)
}

async fn forget(client: &Client, id: i32, wait: bool) -> Result<(), KafkaError> {
    let deadline = client.deadline();
    loop {
        match unregister(client, id).await {
            // The broker is still running.
            Err(error)
                if wait
                    && error.code() == Some(ErrorCode::InvalidRequest)
                    && deadline.remaining() > PAUSE =>
            {
                sleep(PAUSE).await;
            }
            other => return other,
        }
    }
}

pub(crate) async fn unregister(client: &Client, broker_id: i32) -> Result<(), KafkaError> {
    let subject = format!("broker {broker_id}");
    let build = |_: i16, _: Deadline| UnregisterBrokerRequest { broker_id };
    let failure = |response: &UnregisterBrokerResponse| {
        KafkaError::from_code(
            subject.as_str(),
            response.error_code,
            response.error_message.as_deref(),
        )
    };
    client.request_ok(Target::Any, &subject, build, failure).await?;
    Ok(())
}
