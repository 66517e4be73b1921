//! `strom topic delete`: deletes topics.

use clap::Args;
use strom_types::ErrorCode;

use crate::args::TopicNames;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::topic_changes::delete_topic;
use crate::output::Output;

/// Delete topics and all their records
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    topics: TopicNames,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
}

pub(super) async fn run(args: &DeleteArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = args.topics.list();
    if output.is_attended() && !args.yes && !args.if_exists {
        // Do not ask about a topic that does not exist.
        client.topics(&names).await?;
    }
    output.confirm(
        &format!("to delete, with all records: {}", names.join(", ")),
        args.yes,
    )?;
    let mut outcomes = Outcomes::default();
    for name in names {
        match delete_topic(client, &name).await {
            Err(error) if args.if_exists && error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                outcomes.add(&name, "absent", Ok(()));
            }
            result => outcomes.add(&name, "deleted", result),
        }
    }
    outcomes.finish(output)
}
