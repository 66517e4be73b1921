//! `strom broker drain`: moves all replicas of brokers to other brokers.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;
use strom_operations::partition_names::counted;
use strom_operations::reassign::{BrokerDrain, DrainState, cordon, stuck_reasons};

use super::{assigned, registered};
use crate::args::node_ids::{NodeIds, Nodes, resolve};
use crate::args::{ByteSize, Confirmation, ConnectionArgs};
use crate::changes::outcome::report_failures;
use crate::changes::reassign::{MoveWait, PlannedMove, confirm_moves, drain, survey};
use crate::exit::Error;
use crate::kafka::{Client, TopicPartition};
use crate::output::{Block, Output, View, joined};

#[derive(Args, Clone, Debug)]
pub struct DrainArgs {
    /// Broker ids: 3, a range 3-5, or 3- for all ids from 3
    #[arg(value_name = "ID", required = true, value_delimiter = ',')]
    ids: Vec<NodeIds>,
    /// Show the moves without making them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Wait until the brokers have no replicas, without a time limit
    #[arg(long, short)]
    wait: bool,
    /// Bytes per second that each broker may send and receive for the moves, such as 50m
    #[arg(long, value_name = "BYTES", requires = "wait")]
    throttle: Option<ByteSize>,
    #[command(flatten)]
    connect: ConnectionArgs,
}

/// The progress of a drain.
#[derive(Debug, Default, Serialize)]
pub(crate) struct DrainProgress {
    brokers: Vec<i32>,
    /// The numbers of partitions that are moving now and in a later round.
    moving: usize,
    waiting: usize,
    /// Partitions that cannot move.
    stuck: Vec<StuckPartition>,
    /// Includes those that are not listed.
    #[serde(skip)]
    stuck_total: usize,
}

#[derive(Debug, Serialize)]
struct StuckPartition {
    partition: String,
    reason: String,
}

impl StuckPartition {
    fn all_of(reasons: BTreeMap<TopicPartition, String>) -> Vec<Self> {
        let stuck = reasons.into_iter().map(|(key, reason)| Self {
            partition: key.to_string(),
            reason,
        });
        stuck.collect()
    }

    fn table(stuck: &[Self]) -> Block {
        let row = |stuck: &Self| vec![stuck.partition.clone(), stuck.reason.clone()];
        Block::table(&["STUCK", "REASON"], stuck.iter().map(row).collect())
    }
}

/// The moves that a drain would make.
#[derive(Debug, Serialize)]
struct DrainPlan {
    brokers: Vec<i32>,
    moves: Vec<PlannedMove>,
    stuck: Vec<StuckPartition>,
}

impl View for DrainPlan {
    fn blocks(&self) -> Vec<Block> {
        if self.moves.is_empty() && self.stuck.is_empty() {
            let line = format!("broker {} has no replicas to move", joined(&self.brokers));
            return vec![Block::Line(line)];
        }
        let mut blocks = Vec::new();
        if !self.moves.is_empty() {
            blocks.push(PlannedMove::table(&self.moves));
        }
        if !self.stuck.is_empty() {
            blocks.push(StuckPartition::table(&self.stuck));
        }
        blocks
    }
}

impl View for DrainProgress {
    fn blocks(&self) -> Vec<Block> {
        let brokers = joined(&self.brokers);
        let mut blocks = Vec::new();
        if self.moving + self.waiting + self.stuck.len() == 0 {
            let line =
                format!("no replicas are left on broker {brokers}; stop it, then run `strom broker forget`");
            blocks.push(Block::Line(line));
        }
        if self.moving + self.waiting > 0 {
            blocks.push(Block::Line(format!(
                "{} moving away from broker {brokers}, {} waiting for the next round",
                counted(self.moving),
                self.waiting,
            )));
        }
        if !self.stuck.is_empty() {
            blocks.push(StuckPartition::table(&self.stuck));
        }
        blocks
    }
}

impl DrainProgress {
    fn new(leaving: &BTreeSet<i32>, state: DrainState) -> Self {
        Self {
            brokers: leaving.iter().copied().collect(),
            moving: state.moving,
            waiting: state.waiting,
            stuck_total: state.stuck,
            stuck: StuckPartition::all_of(state.reasons),
        }
    }

    /// Shows the result and fails only if partitions cannot move.
    pub(crate) fn check(self, output: &mut Output) -> Result<(), Error> {
        if self.stuck.is_empty() {
            return Ok(());
        }
        self.show(output)
    }

    fn show(self, output: &mut Output) -> Result<(), Error> {
        output.show(&self)?;
        match self.stuck_total {
            0 => Ok(()),
            stuck => Err(Error::failed(
                format!("{} cannot move", counted(stuck)),
                "start, uncordon or add brokers, then run this command again",
            )),
        }
    }
}

pub(super) async fn run(args: &DrainArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let registered = registered(&client).await?;
    let known = assigned(&client)
        .await?
        .into_keys()
        .chain(registered.iter().copied());
    let leaving = resolve(&args.ids, &known.collect(), Nodes::Brokers)?;
    if args.dry_run || output.is_attended() {
        let found = survey(&client, &leaving).await?;
        let plan = drain(&found.brokers, &found.partitions);
        if args.dry_run {
            return output.show(&DrainPlan {
                brokers: leaving.into_iter().collect(),
                moves: PlannedMove::all_of(&plan),
                stuck: StuckPartition::all_of(stuck_reasons(&plan)),
            });
        }
        confirm_moves(&plan, args.confirmation.yes, output)?;
    }
    for id in leaving.intersection(&registered) {
        cordon(&client, *id).await?;
    }
    if !args.wait {
        return begin(&client, &leaving, output).await;
    }
    empty(&client, &leaving, args.throttle, output)
        .await?
        .show(output)
}

/// Moves replicas until none is left that can move.
pub(crate) async fn empty(
    client: &Client,
    leaving: &BTreeSet<i32>,
    throttle: Option<ByteSize>,
    output: &mut Output,
) -> Result<DrainProgress, Error> {
    let mut running = BrokerDrain::begin(client, leaving.clone(), throttle.map(|rate| rate.0)).await?;
    let mut wait = MoveWait::new(running.is_in_controller())?;
    let last = loop {
        let state = next_state(&mut running, client, &mut wait).await?;
        if let Some(id) = state.lost_target {
            output.note(&format!(
                "broker {id} is down; its replicas will move to other brokers"
            ));
        }
        if state.moving + state.waiting == 0 {
            break state;
        }
        wait.show(state.moving + state.waiting, state.copied_bytes, output);
        wait.pause().await?;
    };
    drop(wait);
    let failures = running.end(client).await?;
    report_failures(failures.len(), failures, output)?;
    Ok(DrainProgress::new(leaving, last))
}

async fn next_state(
    running: &mut BrokerDrain,
    client: &Client,
    wait: &mut MoveWait,
) -> Result<DrainState, Error> {
    loop {
        if let Some(state) = running.step(client).await? {
            return Ok(state);
        }
        wait.pause().await?;
    }
}

/// Starts the controller's drain, or else one round of moves.
async fn begin(client: &Client, leaving: &BTreeSet<i32>, output: &mut Output) -> Result<(), Error> {
    let mut running = BrokerDrain::begin(client, leaving.clone(), None).await?;
    let mut wait = MoveWait::new(running.is_in_controller())?;
    let state = next_state(&mut running, client, &mut wait).await?;
    if state.moving + state.waiting > 0 {
        output.note(match running.is_in_controller() {
            true => "the controller continues; `strom cluster moves list` shows the progress",
            false => "run this command again to see the progress and to start the next round, or add --wait",
        });
    }
    let refused = running.end(client).await?;
    DrainProgress::new(leaving, state).show(output)?;
    report_failures(refused.len(), refused, output)
}
