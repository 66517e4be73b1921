//! `strom cluster safe-mode`: pauses and continues all automatic deletion.

use clap::{Args, Subcommand};
use serde::Serialize;
use strom_kafka_client::admin::cluster::alter_safe_mode;
use strom_operations::expiring_records::{ExpiringTopic, expiring_topics};
use strom_types::WallMs;

use crate::args::{Confirmation, ConnectionArgs};
use crate::changes::outcome::Outcomes;
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::output::{Block, Output, View, or_dash};

/// Pause or continue retention, compaction and all other automatic deletion
#[derive(Args, Clone, Debug)]
pub(super) struct SafeModeArgs {
    #[command(subcommand)]
    verb: SafeModeVerb,
}

#[derive(Subcommand, Clone, Debug)]
enum SafeModeVerb {
    /// Pause all automatic deletion; clients continue
    On,
    /// Show which records will expire, and continue all automatic deletion
    Off {
        /// Only show which records would expire
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Serialize)]
#[serde(transparent)]
struct Preview(Vec<ExpiringTopic>);

impl View for Preview {
    fn blocks(&self) -> Vec<Block> {
        if self.0.is_empty() {
            return vec![Block::Line("No topic exceeds its retention.".to_owned())];
        }
        let row = |topic: &ExpiringTopic| {
            vec![
                topic.name.clone(),
                or_dash(topic.old_records),
                or_dash(topic.excess_bytes),
            ]
        };
        let titles = &["TOPIC", "RECORDS-TOO-OLD", "BYTES-TOO-MANY"];
        vec![Block::table(titles, self.0.iter().map(row).collect())]
    }
}

pub(super) async fn run(
    args: &SafeModeArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let client = connect.client();
    if let SafeModeVerb::Off {
        dry_run,
        confirmation,
    } = &args.verb
    {
        let preview = Preview(expiring_topics(&client, WallMs(Timestamp::now().0)).await?);
        if *dry_run {
            return output.show(&preview);
        }
        output.show_as_note(&preview);
        let plan = "to end safe mode. Retention, compaction and the expiry of committed offsets continue";
        output.confirm(plan, confirmation.yes)?;
    }
    let is_on = matches!(args.verb, SafeModeVerb::On);
    let mut outcomes = Outcomes::default();
    let changed = alter_safe_mode(&client, is_on).await;
    outcomes.add("safe mode", if is_on { "on" } else { "off" }, changed);
    outcomes.finish(output)
}
