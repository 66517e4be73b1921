//! `strom topic delete`: deletes topics.

use clap::Args;
use strom_types::{ErrorCode, is_internal_topic};

use super::trash_notice::TrashNotice;
use crate::args::TopicNames;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::backup::describe_backup;
use crate::kafka::admin::topic_changes::delete_topic;
use crate::output::Output;

/// Delete topics and all their records
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    pub(super) topics: TopicNames,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Succeed if a topic does not exist
    #[arg(long)]
    pub(super) if_exists: bool,
}

pub(super) async fn run(args: &DeleteArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = args.topics.list();
    if output.is_attended() && !args.yes && !args.if_exists {
        // Do not ask about a topic that does not exist.
        client.topics(&names).await?;
    }
    let trash = TrashNotice::of(&names, client).await;
    let plan = format!("to delete, with all records: {}{}", names.join(", "), trash.text);
    if output.is_attended() && !args.yes && are_backed_up(&names, client).await {
        let plan = format!(
            "{plan}\nThe backup keeps the records for strom.backup.retention.ms, and `strom topic restore` restores them."
        );
        output.confirm_at_terminal(&plan, false)?;
    } else if trash.keeps_all {
        output.confirm_reversible(&plan, args.yes)?;
    } else {
        output.confirm(&plan, args.yes)?;
    }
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

/// Whether the cluster's backup has all these topics. False if that is unknown.
async fn are_backed_up(names: &[String], client: &Client) -> bool {
    let Ok(Some(backup)) = describe_backup(client, None).await else {
        return false;
    };
    if !backup.is_enabled || backup.restore_points == 0 || names.iter().any(|name| is_internal_topic(name)) {
        return false;
    }
    let left_out = client.topics_config(names, "strom.backup.disable").await;
    let left_out = left_out.unwrap_or_default();
    names.iter().all(|name| {
        left_out
            .get(name)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("false"))
    })
}
