//! `strom cluster moves`: lists and cancels drains, rebalances and reassignments.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde::Serialize;
use strom_operations::reassign::{DrainState, cancel_requests, draining_broker, move_requests};
use strom_types::ErrorCode;

use crate::args::{Confirmation, ConnectionArgs};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::output::{Block, Output, View, human_bytes, joined, or_dash};

/// List or cancel drains, rebalances and the moves of partitions
#[derive(Args, Clone, Debug)]
pub(super) struct MovesArgs {
    #[command(subcommand)]
    verb: MovesVerb,
}

#[derive(Subcommand, Clone, Debug)]
enum MovesVerb {
    /// List the drains, the rebalance and the partitions that are moving
    #[command(visible_alias = "ls")]
    List,
    /// Cancel all drains, the rebalance and all moves, or only some
    Cancel(CancelMovesArgs),
}

#[derive(Args, Clone, Debug)]
struct CancelMovesArgs {
    /// Cancel only the drain of this broker, and the moves away from it
    #[arg(long, value_name = "ID", conflicts_with = "topic")]
    broker: Option<i32>,
    /// Cancel only the running moves of this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct MoveList {
    drains: Vec<ListedDrain>,
    rebalancing: bool,
    /// Bytes per second.
    throttle: Option<u64>,
    moves: Vec<ListedMove>,
}

#[derive(Serialize)]
struct ListedDrain {
    broker: i32,
    moving: usize,
    waiting: usize,
    stuck: usize,
    /// Why the first stuck partition cannot move.
    reason: Option<String>,
}

#[derive(Serialize)]
struct ListedMove {
    partition: String,
    to: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
}

impl View for MoveList {
    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        if self.rebalancing {
            blocks.push(Block::Line("a rebalance is running".to_owned()));
        }
        if let Some(rate) = self.throttle {
            blocks.push(Block::Line(format!("throttle: {}/s", human_bytes(rate))));
        }
        if !self.drains.is_empty() {
            let row = |one: &ListedDrain| {
                vec![
                    one.broker.to_string(),
                    one.moving.to_string(),
                    one.waiting.to_string(),
                    one.stuck.to_string(),
                    or_dash(one.reason.as_ref()),
                ]
            };
            let titles = &["DRAINING", "MOVING", "WAITING", "STUCK", "REASON"];
            blocks.push(Block::table(titles, self.drains.iter().map(row).collect()));
            blocks.push(Block::Line(String::new()));
        }
        let row = |one: &ListedMove| {
            vec![
                one.partition.clone(),
                joined(&one.to),
                joined(&one.adding),
                joined(&one.removing),
            ]
        };
        blocks.push(match self.moves.is_empty() {
            true => Block::Line("no partitions are moving".to_owned()),
            false => Block::table(
                &["PARTITION", "TO", "ADDING", "REMOVING"],
                self.moves.iter().map(row).collect(),
            ),
        });
        blocks
    }
}

pub(super) async fn run(
    args: &MovesArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let client = connect.client();
    let listed = list(&client).await?;
    match &args.verb {
        MovesVerb::List => output.show(&listed),
        MovesVerb::Cancel(args) => cancel(args, &listed, &client, output).await,
    }
}

async fn list(client: &Client) -> Result<MoveList, Error> {
    let requests = move_requests(client).await?;
    let moving = client.reassignments().await?;
    let drains = requests.draining.iter().map(|id| {
        let state = DrainState::of(&requests, &BTreeSet::from([*id]));
        let first = state.reasons.first_key_value();
        ListedDrain {
            broker: *id,
            moving: state.moving,
            waiting: state.waiting,
            stuck: state.stuck,
            reason: first.map(|(key, reason)| format!("{key}: {reason}")),
        }
    });
    let moves = moving.into_iter().map(|(key, one)| ListedMove {
        partition: key.to_string(),
        to: one.target,
        adding: one.adding,
        removing: one.removing,
    });
    Ok(MoveList {
        drains: drains.collect(),
        rebalancing: requests.is_rebalancing,
        throttle: u64::try_from(requests.bytes_per_second)
            .ok()
            .filter(|rate| *rate > 0),
        moves: moves.collect(),
    })
}

async fn cancel(
    args: &CancelMovesArgs,
    listed: &MoveList,
    client: &Client,
    output: &mut Output,
) -> Result<(), Error> {
    output.confirm_at_terminal(
        "to cancel moves; their incomplete copies are deleted",
        args.confirmation.yes,
    )?;
    let mut outcomes = Outcomes::default();
    if args.topic.is_none() {
        let brokers = args.broker.map(|id| BTreeSet::from([id]));
        cancel_requests(client, brokers.as_ref()).await?;
        for one in listed
            .drains
            .iter()
            .filter(|one| args.broker.is_none_or(|id| id == one.broker))
        {
            let name = format!("drain of broker {}", one.broker);
            outcomes.add(&name, "cancelled; the broker stays cordoned", Ok(()));
        }
        if listed.rebalancing && brokers.is_none() {
            outcomes.add("rebalance", "cancelled", Ok(()));
        }
    }
    // More moves may have begun since the list was made.
    let mut moving = client.reassignments().await?;
    moving.retain(|key, one| {
        args.broker.is_none_or(|id| one.removing.contains(&id))
            && args.topic.as_deref().is_none_or(|topic| *topic == *key.topic)
    });
    if args.topic.is_some()
        && let Some(id) = draining_broker(&move_requests(client).await?, &moving)
    {
        return Err(Error::failed(
            format!("the drain of broker {id} would start these moves again"),
            format!("cancel the drain: `strom cluster moves cancel --broker {id}`"),
        ));
    }
    let keys: Vec<_> = moving.into_keys().collect();
    if !keys.is_empty() {
        let mut refused = client.cancel_reassignments(&keys).await?;
        for key in keys {
            match refused.remove(&key) {
                Some(error) if error.code() == Some(ErrorCode::NoReassignmentInProgress) => {
                    outcomes.add(&key.to_string(), "had already ended", Ok(()));
                }
                error => outcomes.add(&key.to_string(), "cancelled", error.map_or(Ok(()), Err)),
            }
        }
    }
    outcomes.finish(output)
}
