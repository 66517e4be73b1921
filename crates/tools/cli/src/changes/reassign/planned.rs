//! Planned moves of replicas, which commands show before they start.

use serde::Serialize;
use strom_operations::partition_names::{counted, named};

use super::Plan;
use crate::exit::Error;
use crate::output::{Block, Output, human_bytes, joined};

#[derive(Debug, Serialize)]
pub(crate) struct PlannedMove {
    partition: String,
    from: Vec<i32>,
    to: Vec<i32>,
    /// Bytes to copy.
    bytes: u64,
}

impl PlannedMove {
    pub(crate) fn all_of(plan: &Plan) -> Vec<Self> {
        let moves = plan.moves.iter().map(|planned| Self {
            partition: planned.key.to_string(),
            from: planned.from.clone(),
            to: planned.to.clone(),
            bytes: planned.bytes,
        });
        moves.collect()
    }

    pub(crate) fn table(moves: &[Self]) -> Block {
        let row = |planned: &Self| {
            vec![
                planned.partition.clone(),
                joined(&planned.from),
                joined(&planned.to),
                human_bytes(planned.bytes),
            ]
        };
        Block::table(
            &["PARTITION", "FROM", "TO", "TO COPY"],
            moves.iter().map(row).collect(),
        )
    }
}

/// Shows the size of the plan and asks for confirmation.
pub(crate) fn confirm_moves(plan: &Plan, yes: bool, output: &mut Output) -> Result<(), Error> {
    if plan.moves.is_empty() && plan.stuck.is_empty() {
        return Ok(());
    }
    let bytes = plan.moves.iter().map(|planned| planned.bytes);
    let mut text = format!(
        "to move: {}, {} to copy; --dry-run lists them",
        counted(plan.moves.len()),
        human_bytes(bytes.fold(0, u64::saturating_add)),
    );
    if !plan.stuck.is_empty() {
        let names: Vec<String> = plan.stuck.keys().map(ToString::to_string).collect();
        text += &format!("\n{} cannot move: {}", counted(names.len()), named(&names));
        text += "\nto move them as well, start, uncordon or add brokers first";
    }
    output.confirm_at_terminal(&text, yes)
}
