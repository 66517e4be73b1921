//! `strom cluster scale`: prepares the cluster for a different number of brokers and controllers, and completes the
//! change afterwards.

mod brokers;
mod controllers;
mod target_ids;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{ArgGroup, Args, ValueEnum};
use serde::Serialize;
use tokio::time::sleep;

use self::target_ids::TargetIds;
use crate::args::{ByteSize, ConnectionArgs};
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::Client;
use crate::output::{Block, Output, View, joined};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const EXAMPLES: &str = "\
Examples:
  strom cluster scale --brokers 3 --scale-in drain   before you stop the others: moves replicas
  strom cluster scale --brokers 3 --wait             after you stopped them: unregisters them
  strom cluster scale --controllers 5 --wait         after you started two: makes them voters";

/// Change the number of nodes: run this before you stop nodes, and with --wait after you stopped or started nodes
///
/// The nodes with the lowest ids stay. If an earlier run began to remove a node that now stays, the removal is
/// undone. You can safely run the command again.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("numbers").required(true).multiple(true).args(["brokers", "controllers"]))]
pub(crate) struct ScaleArgs {
    /// Number of brokers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    brokers: Option<i32>,
    /// Number of controllers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    controllers: Option<i32>,
    /// Id of the first broker, followed by the others [default: the lowest id in the cluster]
    #[arg(long, value_name = "ID", requires = "brokers", value_parser = clap::value_parser!(i32).range(0..))]
    first_broker: Option<i32>,
    /// Id of the first controller, followed by the others [default: the lowest id in the quorum]
    #[arg(long, value_name = "ID", requires = "controllers", value_parser = clap::value_parser!(i32).range(0..))]
    first_controller: Option<i32>,
    /// Action for the replicas of brokers that are removed
    #[arg(long, value_enum, default_value_t)]
    scale_in: ScaleIn,
    /// Bytes per second that each broker may send and receive for the moves, such as 50m
    #[arg(long, value_name = "BYTES")]
    throttle: Option<ByteSize>,
    /// Wait until removed nodes have stopped and new nodes have joined
    #[arg(long, short)]
    wait: bool,
    /// Then move replicas to brokers that have none
    #[arg(long, requires = "wait")]
    rebalance: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum ScaleIn {
    /// Fail if there are any
    #[default]
    Guard,
    /// Move them to the other brokers
    Drain,
    /// Leave them where they are
    Force,
}

#[derive(Debug, Serialize)]
struct Change {
    node: String,
    change: &'static str,
}

#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
struct Changes(Vec<Change>);

impl View for Changes {
    fn blocks(&self) -> Vec<Block> {
        if self.0.is_empty() {
            return vec![Block::Line("nothing had to be changed".to_owned())];
        }
        let row = |change: &Change| vec![change.node.clone(), change.change.to_owned()];
        vec![Block::table(
            &["NODE", "CHANGE"],
            self.0.iter().map(row).collect(),
        )]
    }
}

/// One run of the command.
struct Scaling<'a> {
    args: &'a ScaleArgs,
    client: &'a Client,
    brokers: Option<TargetIds>,
    controllers: Option<TargetIds>,
    changes: Changes,
    /// Brokers for which [`Scaling::keep_brokers`] is complete.
    kept: BTreeSet<i32>,
}

pub(super) async fn run(
    args: &ScaleArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let client = connect.client();
    let mut scaling = Scaling {
        brokers: brokers::wanted(args, &client).await?,
        controllers: controllers::wanted(args, &client).await?,
        args,
        client: &client,
        changes: Changes::default(),
        kept: BTreeSet::new(),
    };
    if args.wait {
        scaling.finish(output).await?;
    } else {
        scaling.prepare(output).await?;
    }
    output.show(&scaling.changes)?;
    if args.rebalance && scaling.has_empty_broker().await? {
        return super::rebalance::run_without_prompt(args.throttle, connect, output).await;
    }
    Ok(())
}

impl Scaling<'_> {
    /// Prepares the nodes to remove, so that they can be stopped.
    async fn prepare(&mut self, output: &mut Output) -> Result<(), Error> {
        let brokers = self.leaving_brokers().await?;
        let controllers = self.leaving_controllers().await?;
        if !brokers.is_empty() || !controllers.is_empty() {
            output.note(&format!(
                "to be removed: brokers {}, controllers {}",
                joined(&brokers),
                joined(&controllers)
            ));
            output.ask("Continue?", self.args.yes, "add --yes to remove them")?;
        }
        if let Some(wanted) = self.brokers {
            self.keep_brokers(wanted).await?;
        }
        self.empty_brokers(brokers, output).await?;
        for id in controllers {
            self.remove_controller(id).await?;
        }
        Ok(())
    }

    /// Waits until the cluster has exactly the requested nodes.
    async fn finish(&mut self, output: &mut Output) -> Result<(), Error> {
        let mut interrupts = Interrupts::listen()?;
        let mut noted = String::new();
        loop {
            let found = tokio::select! {
                found = self.reconcile() => found,
                () = interrupts.recv() => return Err(interrupted()),
            };
            let missing = match found {
                // Gateways may be restarting, so try again.
                Err(Error::Kafka(error)) if error.is_retriable() || error.is_timeout() => error.to_string(),
                found => found?.join("; "),
            };
            if missing.is_empty() {
                return Ok(());
            }
            if missing != noted {
                output.note(&format!("waiting: {missing}"));
                noted = missing;
            }
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                () = interrupts.recv() => return Err(interrupted()),
            }
        }
    }

    /// Makes the changes that are possible now, and returns what is still missing.
    async fn reconcile(&mut self) -> Result<Vec<String>, Error> {
        let mut missing = Vec::new();
        if let Some(wanted) = self.brokers {
            missing.extend(self.reconcile_brokers(wanted).await?);
        }
        if let Some(wanted) = self.controllers {
            missing.extend(self.reconcile_controllers(wanted).await?);
        }
        Ok(missing)
    }

    fn changed(&mut self, node: impl Into<String>, change: &'static str) {
        self.changes.0.push(Change {
            node: node.into(),
            change,
        });
    }
}

fn interrupted() -> Error {
    Error::failed("interrupted", "run the same command again to continue")
}
