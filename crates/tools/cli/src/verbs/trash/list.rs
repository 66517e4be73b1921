//! `strom trash list`: shows the deleted records that can be restored.

use clap::Args;

use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::trash::{TrashItem, TrashListing, describe_trash};
use crate::output::{Block, Output, Table, View, human_bytes, human_duration};

const TITLES: &[&str] = &[
    "TOPIC",
    "ENTRY",
    "REASON",
    "DELETED",
    "OFFSETS",
    "SIZE",
    "TIME-LEFT",
    "COMPLETE",
];

/// List the deleted records that can be restored
#[derive(Args, Clone, Debug)]
pub(super) struct ListArgs {
    /// Name of a live or deleted topic [default: all topics]
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
}

impl View for TrashListing {
    fn blocks(&self) -> Vec<Block> {
        let row = |entry: &TrashItem| {
            vec![
                entry.topic.clone(),
                entry.id.clone(),
                entry.reason.clone(),
                rfc3339(entry.deleted_at),
                entry.records.to_string(),
                human_bytes(entry.bytes),
                human_duration(entry.remaining_ms),
                if entry.is_complete { "yes" } else { "no" }.to_owned(),
            ]
        };
        let table = Table::new(TITLES, self.entries.iter().map(row).collect());
        vec![Block::Table(table.optional(&["SIZE", "DELETED"]))]
    }
}

pub(super) async fn run(args: &ListArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let listing = describe_trash(client, args.topic.as_deref()).await?;
    output.show(&listing)?;
    for entry in listing
        .entries
        .iter()
        .filter(|entry| args.topic.is_some() && !entry.is_complete)
    {
        output.note(&format!(
            "entry {} is incomplete: {}",
            entry.id,
            entry.losses.join("; ")
        ));
    }
    for problem in &listing.problems {
        output.note(&format!("the trash may have more: {problem}"));
    }
    if !listing.full_dirs.is_empty() {
        output.note(&format!(
            "too full to keep all deleted records: {}",
            listing.full_dirs.join(", ")
        ));
    }
    Ok(())
}
