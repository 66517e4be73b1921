//! `strom topic skip-damage`: gives up damaged records that no replica has.

use std::ops::Range;

use clap::Args;
use serde::Serialize;
use strom_kafka_client::Client;
use strom_kafka_client::admin::damage::skip_damage;
use strom_types::Offset;

use crate::args::Confirmation;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::output::{Block, Output, View};

/// Give up damaged records that no replica has, one segment at a time
#[derive(Args, Clone, Debug)]
pub(super) struct SkipDamageArgs {
    /// Name of the topic
    topic: String,
    /// Number of the damaged partition
    #[arg(long, short = 'p', value_name = "N")]
    partition: i32,
    /// Only show which offsets would be lost
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
#[serde(transparent)]
struct LostRanges(Vec<Range<Offset>>);

impl View for LostRanges {
    fn blocks(&self) -> Vec<Block> {
        if self.0.is_empty() {
            return vec![Block::Line(
                "The partition's leader knows of no damage.".to_owned(),
            )];
        }
        let row =
            |range: &Range<Offset>| vec![range.start.to_string(), range.end.saturating_sub(1).to_string()];
        vec![Block::table(
            &["FIRST-OFFSET", "LAST-OFFSET"],
            self.0.iter().map(row).collect(),
        )]
    }
}

pub(super) async fn run(args: &SkipDamageArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let lost = LostRanges(skip_damage(client, &args.topic, args.partition, &[]).await?);
    if args.dry_run || lost.0.is_empty() {
        return output.show(&lost);
    }
    output.show_as_note(&lost);
    output.note("If the topic is compacted, a key that these records deleted or changed may return with its old value.");
    let name = format!("{}-{}", args.topic, args.partition);
    output.confirm(
        &format!("to give up the records at these offsets of {name}"),
        args.confirmation.yes,
    )?;
    let skipped = skip_damage(client, &args.topic, args.partition, &lost.0).await;
    let mut outcomes = Outcomes::default();
    outcomes.add(&name, "damage skipped", skipped.map(drop));
    outcomes.finish(output)
}
