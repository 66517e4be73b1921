//! `strom mirror delete`: ends a mirror whose topics are promoted.

use std::time::Duration;

use clap::Args;
use strom_kafka_codec::messages::describe_mirrors_response::MirrorPartition;
use strom_operations::partition_names::named;

use super::late_records::{is_reported, promoted_partitions, survey};
use super::source::SourceArgs;
use super::switch::{POLL_INTERVAL, describe};
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::mirrors::{MirrorAction, MirroredNames};
use crate::kafka::{Client, Deadline};
use crate::output::Output;

/// After a promotion or an election, a leader needs a moment to read the source's end.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(5);

/// End a mirror whose topics are promoted; the topics stay
///
/// The command refuses while records that were written to the source cluster after the promotion are not appended here.
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Delete the mirror although only the source cluster may have some records
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    source: SourceArgs,
}

pub(super) async fn run(
    args: &DeleteArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (client, names) = (connect.client(), MirroredNames::default());
    client
        .alter_mirror(&args.mirror, MirrorAction::Delete, &names, true)
        .await?;
    if !args.force
        && let Err(error) = check_late_records(args, connect, &client).await
    {
        return Err(Error::failed(
            format!("only the source cluster may have some records: {error}"),
            format!(
                "strom mirror append-late {} --all appends them; --force gives them up",
                args.mirror
            ),
        ));
    }
    output.confirm(
        &format!(
            "to delete: the mirror {}. Its topics can no longer be reverted, and groups that have not begun here no longer \
             get their offsets from the source cluster.",
            args.mirror
        ),
        args.yes,
    )?;
    client
        .alter_mirror(&args.mirror, MirrorAction::Delete, &names, false)
        .await?;
    output.note(&format!("deleted the mirror {}", args.mirror));
    Ok(())
}

/// The offsets of the promotions end with the mirror, so nothing can find late records afterwards.
async fn check_late_records(args: &DeleteArgs, connect: &ConnectionArgs, here: &Client) -> Result<(), Error> {
    let (mut mirror, deadline) = (
        describe(&args.mirror, here).await?,
        Deadline::after(FIRST_REPORT_WAIT),
    );
    while !promoted_partitions(&mirror, is_unwatched).is_empty() && !deadline.has_passed() {
        tokio::time::sleep(POLL_INTERVAL).await;
        mirror = describe(&args.mirror, here).await?;
    }
    let is_unconfirmed = |one: &MirrorPartition| is_reported(one) || is_unwatched(one);
    let source = match args.source.unverified_cluster(&args.mirror, connect) {
        Ok(source) => source,
        // The brokers watch the source, too.
        Err(_) if promoted_partitions(&mirror, is_unconfirmed).is_empty() => return Ok(()),
        Err(error) => return Err(error),
    };
    let selects = |one: &MirrorPartition| is_reported(one) || has_source(one);
    let mut waiting = survey(&mirror, selects, &source.client, here, false).await?;
    waiting.retain(|one| !one.is_empty());
    let names = Vec::from_iter(waiting.iter().map(|one| one.partition.key.to_string()));
    match names.is_empty() {
        true => Ok(()),
        false => Err(Error::Failed {
            message: named(&names),
            hint: None,
        }),
    }
}

/// A failover gives the source up. Older gateways report neither field.
fn has_source(partition: &MirrorPartition) -> bool {
    partition.promoted_offset >= 0 && !partition.is_failed_over
}

fn is_unwatched(partition: &MirrorPartition) -> bool {
    has_source(partition) && partition.source_end_offset < 0 && !is_reported(partition)
}
