//! `strom group delete-offsets`: makes a share group forget topics.

use clap::Args;
use strom_operations::groups::waiting_letters::waiting_letter_warnings;

use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::admin::share_groups::delete_share_offsets;
use crate::kafka::{Client, TopicPartition};
use crate::output::Output;

/// Delete the offsets of a share group without members in some topics
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteOffsetsArgs {
    /// Group id
    #[arg(value_name = "GROUP", required_unless_present = "group_flag")]
    group: Option<String>,
    /// Group id, as an option like in Kafka's tools
    #[arg(
        long = "group",
        short = 'g',
        value_name = "GROUP",
        conflicts_with = "group",
        id = "group_flag"
    )]
    group_flag: Option<String>,
    /// Topic to forget; may be repeated
    #[arg(long = "topic", short = 't', value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(args: &DeleteOffsetsArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let group = args.group.as_deref().or(args.group_flag.as_deref());
    let group = group.unwrap_or_default();
    let topics = args.topics.join(", ");
    if args.yes || output.is_attended() {
        let is_changed = |key: &TopicPartition| args.topics.iter().any(|topic| **topic == *key.topic);
        for warning in waiting_letter_warnings(client, group, is_changed).await {
            output.note(&warning);
        }
    }
    output.confirm(
        &format!("to delete the offsets of group {group} in: {topics}"),
        args.yes,
    )?;
    let mut outcomes = Outcomes::default();
    for topic in &args.topics {
        outcomes.add(topic, "deleted", delete_share_offsets(client, group, topic).await);
    }
    outcomes.finish(output)
}
