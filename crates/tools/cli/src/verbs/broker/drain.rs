//! `strom broker drain`: moves all replicas of brokers to other brokers.

use std::collections::BTreeSet;

use clap::Args;
use serde::Serialize;
use strom_operations::partition_names::counted;
use strom_operations::reassign::{cordon, start_moves};

use super::{assigned, registered};
use crate::args::node_ids::{NodeIds, Nodes, resolve};
use crate::args::{ByteSize, Confirmation, ConnectionArgs};
use crate::changes::outcome::report_failures;
use crate::changes::reassign::{
    End, Obstacle, Plan, PlannedMove, ROUND, Rounds, Throttle, confirm_moves, drain, survey,
};
use crate::exit::Error;
use crate::kafka::Client;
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
}

#[derive(Debug, Serialize)]
struct StuckPartition {
    partition: String,
    reason: &'static str,
}

impl StuckPartition {
    fn all_of(plan: &Plan) -> Vec<Self> {
        let stuck = plan.stuck.iter().map(|(key, obstacle)| Self {
            partition: key.to_string(),
            reason: match obstacle {
                Obstacle::NoLeader => "has no leader to copy from: all replicas in sync are down",
                Obstacle::NoBroker => "all brokers that accept replicas already have one",
            },
        });
        stuck.collect()
    }

    fn table(stuck: &[Self]) -> Block {
        let row = |stuck: &Self| vec![stuck.partition.clone(), stuck.reason.to_owned()];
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
    fn new(leaving: &BTreeSet<i32>, plan: &Plan, moving: usize) -> Self {
        Self {
            brokers: leaving.iter().copied().collect(),
            moving,
            waiting: 0,
            stuck: StuckPartition::all_of(plan),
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
        match self.stuck.len() {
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
                stuck: StuckPartition::all_of(&plan),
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
    let throttle = match args.throttle {
        Some(rate) => Some(Throttle::begin(&client, registered, rate.0).await?),
        None => None,
    };
    empty(&client, &leaving, throttle, output).await?.show(output)
}

/// Moves replicas until none is left that can move.
pub(crate) async fn empty(
    client: &Client,
    leaving: &BTreeSet<i32>,
    throttle: Option<Throttle>,
    output: &mut Output,
) -> Result<DrainProgress, Error> {
    let mut rounds = Rounds::new(client, throttle)?;
    let last = loop {
        let found = survey(client, leaving).await?;
        let plan = drain(&found.brokers, &found.partitions);
        rounds.follow(found.leaving(leaving, &plan));
        if plan.moves.is_empty() && rounds.is_idle() {
            break DrainProgress::new(leaving, &plan, 0);
        }
        if let End::TargetDown(id) = rounds.run(plan.moves, output).await? {
            output.note(&format!(
                "broker {id} is down; its replicas will move to other brokers"
            ));
        }
        // Do not repeat requests that the cluster has rejected.
        if !rounds.failures.is_empty() {
            let failures = rounds.end().await?;
            return report_failures(failures.len(), failures, output).map(|()| DrainProgress::default());
        }
    };
    rounds.end().await?;
    Ok(last)
}

/// Starts one round of moves, which the cluster completes in the background.
async fn begin(client: &Client, leaving: &BTreeSet<i32>, output: &mut Output) -> Result<(), Error> {
    let found = survey(client, leaving).await?;
    let plan = drain(&found.brokers, &found.partitions);
    let moving = found.leaving(leaving, &plan).len();
    let next: Vec<_> = plan
        .moves
        .iter()
        .take(ROUND.saturating_sub(moving))
        .cloned()
        .collect();
    let refused: Vec<_> = start_moves(client, &next).await?.into_values().collect();
    let mut drained = DrainProgress::new(leaving, &plan, moving + next.len() - refused.len());
    drained.waiting = plan.moves.len() - next.len();
    if drained.moving + drained.waiting > 0 {
        output.note("run this command again to see the progress and to start the next round, or add --wait");
    }
    drained.show(output)?;
    report_failures(refused.len(), refused, output)
}
