//! `strom cluster rebalance`: spreads replicas, bytes and leaders evenly over racks and brokers.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;
use strom_operations::partition_names::counted;
use strom_operations::reassign::request_rebalance;

use crate::args::{ByteSize, Confirmation, ConnectionArgs};
use crate::changes::outcome::report_failures;
use crate::changes::reassign::{
    Move, MoveWait, Plan, PlannedMove, Rounds, Survey, confirm_moves, rebalance, survey,
};
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::cluster::describe_moves;
use crate::output::{Block, Output, View, human_bytes, or_dash};
use crate::verbs::topic::prefer_leaders;

/// Spread replicas, bytes and leaders evenly over racks and brokers with few moves; cordoned brokers are left out
#[derive(Args, Clone, Debug)]
pub(crate) struct RebalanceArgs {
    /// Show the moves without making them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Bytes per second that each broker may send and receive for the moves, such as 50m
    #[arg(long, value_name = "BYTES")]
    throttle: Option<ByteSize>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Load {
    replicas: usize,
    /// Partitions for which the broker is the preferred leader.
    leaders: usize,
    bytes: u64,
}

#[derive(Debug, Serialize)]
struct Broker {
    id: i32,
    rack: Option<String>,
    /// Neither down nor cordoned.
    takes_replicas: bool,
    before: Load,
    after: Load,
}

#[derive(Debug, Serialize)]
struct Balance {
    brokers: Vec<Broker>,
    moves: Vec<PlannedMove>,
}

impl View for Balance {
    fn blocks(&self) -> Vec<Block> {
        let change = |before: String, after: String| match before == after {
            true => before,
            false => format!("{before} -> {after}"),
        };
        let count = |broker: &Broker, of: fn(&Load) -> usize| {
            change(of(&broker.before).to_string(), of(&broker.after).to_string())
        };
        let broker = |broker: &Broker| {
            vec![
                broker.id.to_string(),
                or_dash(broker.rack.as_ref()),
                count(broker, |load| load.replicas),
                count(broker, |load| load.leaders),
                change(human_bytes(broker.before.bytes), human_bytes(broker.after.bytes)),
                if broker.takes_replicas { "" } else { "left alone" }.to_owned(),
            ]
        };
        let mut blocks = vec![Block::table(
            &["BROKER", "RACK", "REPLICAS", "LEADERS", "SIZE", ""],
            self.brokers.iter().map(broker).collect(),
        )];
        if !self.moves.is_empty() {
            blocks.push(Block::Line(String::new()));
            blocks.push(PlannedMove::table(&self.moves));
        }
        blocks
    }
}

impl Balance {
    fn new(found: &Survey, plan: &Plan) -> Self {
        let mut loads: BTreeMap<i32, (Load, Load)> = BTreeMap::new();
        let targets: BTreeMap<_, _> = plan
            .moves
            .iter()
            .map(|planned| (&planned.key, &planned.to))
            .collect();
        for partition in &found.partitions {
            let to = targets
                .get(&partition.key)
                .copied()
                .unwrap_or(&partition.replicas);
            let mut count = |replicas: &[i32], of: fn(&mut (Load, Load)) -> &mut Load| {
                for (at, id) in replicas.iter().enumerate() {
                    let load = of(loads.entry(*id).or_default());
                    load.replicas += 1;
                    load.leaders += usize::from(at == 0);
                    load.bytes += partition.bytes;
                }
            };
            count(&partition.replicas, |both| &mut both.0);
            count(to, |both| &mut both.1);
        }
        let mut brokers: Vec<Broker> = found
            .brokers
            .iter()
            .map(|broker| {
                let (before, after) = loads.get(&broker.id).copied().unwrap_or_default();
                Broker {
                    id: broker.id,
                    rack: broker.rack.clone(),
                    takes_replicas: broker.takes_replicas,
                    before,
                    after,
                }
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        Self {
            brokers,
            moves: PlannedMove::all_of(plan),
        }
    }
}

pub(super) async fn run_without_prompt(
    throttle: Option<ByteSize>,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let args = RebalanceArgs {
        dry_run: false,
        confirmation: Confirmation { yes: true },
        throttle,
    };
    run(&args, connect, output).await
}

pub(super) async fn run(
    args: &RebalanceArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let client = connect.client();
    let none_leaving = BTreeSet::new();
    let mut found = survey(&client, &none_leaving).await?;
    found.apply_pins(&client).await?;
    let preview = rebalance(&found.brokers, &found.partitions);
    if args.dry_run {
        return output.show(&Balance::new(&found, &preview));
    }
    confirm_moves(&preview, args.confirmation.yes, output)?;
    let rate = args.throttle.map(|rate| rate.0);
    if request_rebalance(&client, rate).await? {
        return follow_controller(&client, &found, &preview, output).await;
    }
    let mut rounds = Rounds::begin(&client, rate).await?;
    if !found.under_way.is_empty() {
        output.note(&format!(
            "already moving: {}; waiting for completion",
            counted(found.under_way.len())
        ));
        rounds.follow(found.under_way.iter().collect());
        follow(&mut rounds, &client, output).await?;
        found = survey(&client, &none_leaving).await?;
    }
    let plan = rebalance(&found.brokers, &found.partitions);
    let balance = Balance::new(&found, &plan);
    let moved: Vec<_> = plan.moves.iter().map(|planned| planned.key.clone()).collect();
    rounds.add(plan.moves);
    follow(&mut rounds, &client, output).await?;
    let failures = rounds.end(&client).await?;
    prefer_leaders(&client, &moved).await?;
    output.show(&balance)?;
    report_failures(moved.len(), failures, output)
}

/// Waits for the end of the controller's rebalance, and shows what has changed. Fails if it is incomplete.
async fn follow_controller(
    client: &Client,
    before: &Survey,
    preview: &Plan,
    output: &mut Output,
) -> Result<(), Error> {
    let mut wait = MoveWait::new(true)?;
    let failure = loop {
        let described = describe_moves(client).await?;
        wait.show(usize::try_from(described.moves_left).unwrap_or(0), 0, output);
        // The last pause lets the gateways learn of the last move.
        wait.pause().await?;
        if !described.is_rebalancing {
            break described.rebalance_failure;
        }
    };
    drop(wait);
    let after = survey(client, &BTreeSet::new()).await?.partitions;
    let mut after: BTreeMap<_, _> = after.into_iter().map(|one| (one.key, one.replicas)).collect();
    let moves = before.partitions.iter().filter_map(|old| {
        let to = after.remove(&old.key).filter(|to| *to != old.replicas)?;
        let copies = to.iter().filter(|id| !old.replicas.contains(id)).count();
        Some(Move {
            key: old.key.clone(),
            from: old.replicas.clone(),
            to,
            bytes: old.bytes.saturating_mul(copies as u64),
        })
    });
    let done = Plan {
        moves: moves.collect(),
        ..Plan::default()
    };
    let moved: Vec<_> = done.moves.iter().map(|one| one.key.clone()).collect();
    prefer_leaders(client, &moved).await?;
    output.show(&Balance::new(before, &done))?;
    let cause = match failure.as_str() {
        "" if has_copies(preview) && !has_copies(&done) => "the controller could not copy any replica",
        "" => return Ok(()),
        cause => cause,
    };
    Err(Error::failed(
        format!("the rebalance is incomplete: {cause}"),
        "check `strom cluster health` and `strom cluster moves list`, then run this command again",
    ))
}

fn has_copies(plan: &Plan) -> bool {
    plan.moves
        .iter()
        .any(|one| one.to.iter().any(|id| !one.from.contains(id)))
}

async fn follow(rounds: &mut Rounds, client: &Client, output: &mut Output) -> Result<(), Error> {
    let mut wait = MoveWait::new(false)?;
    while rounds.left() > 0 {
        rounds.start_next(client).await?;
        wait.show(rounds.left(), rounds.copied_bytes, output);
        wait.pause().await?;
        if let Some(id) = rounds.poll(client).await? {
            return Err(Error::failed(
                format!("broker {id} is down, and replicas are moving to it"),
                format!("start it, or move its replicas to other brokers: `strom broker drain {id} --wait`"),
            ));
        }
    }
    Ok(())
}
