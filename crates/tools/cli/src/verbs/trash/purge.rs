//! `strom trash purge`: destroys deleted records, and names the places that still have them.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use tokio::time::sleep;

use crate::args::TimeSpan;
use crate::datetime::rfc3339;
use crate::exit::Error;
use crate::kafka::admin::backup::{NO_BACKUP, describe_backup};
use crate::kafka::admin::trash::{TrashListing, describe_trash, describe_trash_after, purge_trash};
use crate::kafka::{Client, Deadline, KafkaError};
use crate::output::{Block, Output, View, human_bytes, joined};

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Destroy deleted records, so that they cannot be restored
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("which").required(true).args(["topic", "all"]))]
pub(super) struct PurgeArgs {
    /// Name of a live or deleted topic; covers all topics that have had it
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Purge the deleted records of all topics
    #[arg(long)]
    all: bool,
    /// Time after which to stop waiting for the removal of the bytes; the brokers continue
    #[arg(long, value_name = "TIME", default_value = "10m")]
    wait_timeout: TimeSpan,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct PurgeReport {
    /// `None` = all topics.
    topic: Option<String>,
    /// The running brokers have removed all bytes, except those in restore points.
    is_complete: bool,
    stopped_brokers: Vec<i32>,
    /// Why some bytes may remain.
    problems: Vec<String>,
    /// The restore points that may have the records.
    restore_points: Option<RestorePointSpan>,
}

/// In milliseconds since the Unix epoch.
#[derive(Serialize)]
struct RestorePointSpan {
    first_ms: i64,
    last_ms: i64,
}

impl View for PurgeReport {
    fn blocks(&self) -> Vec<Block> {
        let outcome = if self.is_complete {
            "purged"
        } else {
            "partly purged"
        };
        let mut lines = vec![format!(
            "{}: {outcome}",
            self.topic.as_deref().unwrap_or("all topics")
        )];
        lines.extend(
            self.problems
                .iter()
                .map(|problem| format!("  Records may remain: {problem}")),
        );
        if !self.stopped_brokers.is_empty() {
            let brokers = joined(&self.stopped_brokers);
            lines.push(format!(
                "  These brokers remove the records when they start: {brokers}"
            ));
        }
        if let Some(span) = &self.restore_points {
            lines.push(format!(
                "  The backup's restore points from {} to {} may have the records until they expire (strom.backup.retention.ms).",
                rfc3339(span.first_ms),
                rfc3339(span.last_ms)
            ));
        }
        lines.into_iter().map(Block::Line).collect()
    }
}

pub(super) async fn run(args: &PurgeArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let topic = args.topic.as_deref();
    let entries = describe_trash(client, topic).await?.entries;
    let bytes = entries
        .iter()
        .map(|entry| entry.bytes)
        .fold(0, u64::saturating_add);
    let plan = format!(
        "to purge from the trash: {} ({})",
        if args.all {
            "all topics"
        } else {
            topic.unwrap_or_default()
        },
        human_bytes(bytes)
    );
    output.confirm(&plan, args.yes)?;
    let offset = purge_trash(client, topic).await?;
    let mut listing = wait(args, offset, client, output).await?;
    // Each stopped broker is also a problem, but completes the purge by itself.
    let is_complete =
        listing.purge_obstacles.is_empty() && listing.problems.len() <= listing.stopped_brokers.len();
    let restore_points = restore_points(topic, client).await.unwrap_or_else(|error| {
        listing.problems.push(error.to_string());
        None
    });
    output.show(&PurgeReport {
        topic: args.topic.clone(),
        is_complete,
        stopped_brokers: listing.stopped_brokers,
        problems: [listing.problems, listing.purge_obstacles].concat(),
        restore_points,
    })?;
    match is_complete {
        true => Ok(()),
        false => Err(Error::failed(
            "the purge is recorded, but some records may remain",
            "repeat the command when the listed causes are gone",
        )),
    }
}

/// Waits until all running brokers have removed the bytes.
async fn wait(
    args: &PurgeArgs,
    offset: i64,
    client: &Client,
    output: &mut Output,
) -> Result<TrashListing, Error> {
    let (deadline, mut pause) = (Deadline::after(args.wait_timeout.0), PAUSE_MIN);
    let mut reported = BTreeSet::new();
    loop {
        let listing = describe_trash_after(client, args.topic.as_deref(), offset).await?;
        if listing.purging_brokers.is_empty() {
            return Ok(listing);
        }
        let brokers = joined(&listing.purging_brokers);
        for cause in listing.purge_obstacles.iter().chain(&listing.problems) {
            if reported.insert(cause.clone()) {
                output.note(cause);
            }
        }
        if deadline.has_passed() {
            return Err(Error::Stalled {
                message: format!(
                    "the purge is recorded, but these brokers have not removed all bytes yet: {brokers}"
                ),
                hint: "the brokers continue; `strom trash list -o json` shows them as purging_brokers"
                    .to_owned(),
            });
        }
        if pause == PAUSE_MIN {
            output.note(&format!(
                "waiting until these brokers have removed the bytes: {brokers}"
            ));
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

async fn restore_points(
    topic: Option<&str>,
    client: &Client,
) -> Result<Option<RestorePointSpan>, KafkaError> {
    let backup = match describe_backup(client, topic).await {
        Ok(Some(backup)) if backup.restore_points > 0 => backup,
        Err(error) if !error.to_string().contains(NO_BACKUP) => return Err(error),
        _ => return Ok(None),
    };
    // Later restore points of a live topic may share objects with those that have the records.
    let is_deleted = match topic {
        Some(name) => client
            .topic(name)
            .await
            .is_err_and(|error| error.is_unknown_topic()),
        None => false,
    };
    let deleted_ms = backup.deleted_topics.iter().map(|topic| topic.deleted_ms).max();
    Ok(Some(RestorePointSpan {
        first_ms: backup.first_ms,
        last_ms: deleted_ms.filter(|_| is_deleted).unwrap_or(backup.last_ms),
    }))
}
