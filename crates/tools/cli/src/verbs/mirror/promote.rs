//! `strom mirror promote`: makes copies ordinary topics.

use clap::Args;
use strom_kafka_codec::messages::describe_mirrors_response::MirrorTopic;
use strom_operations::mirror_status::written_directly;
use strom_operations::partition_names::named;

use super::switch::{Switch, SwitchArgs};
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::Output;

/// Make copies ordinary topics, once they have all records of the source cluster
///
/// Move or stop the producers at the source cluster first. Producers that use this cluster keep running.
#[derive(Args, Clone, Debug)]
pub(crate) struct PromoteArgs {
    #[command(flatten)]
    switch: SwitchArgs,
    /// Promote topics although producers wrote to the source cluster directly in the last minute
    #[arg(long)]
    force: bool,
    /// End promotions that are not complete; these topics follow the source cluster again
    #[arg(long, conflicts_with_all = ["force", "dry_run"])]
    cancel: bool,
}

pub(super) async fn run(args: &PromoteArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let switch = Switch::of(MirrorAction::Promote, &args.switch, client).await?;
    if args.cancel {
        switch.cancel().await?;
        output.note(
            "these topics follow the source cluster again, except for partitions that were already promoted",
        );
        return Ok(());
    }
    let switch = switch.without_complete_topics();
    if !args.force {
        check_producers(switch.topics())?;
    }
    switch.confirm_and_run(output).await
}

/// Records that are written to the source after the promotion are not copied.
fn check_producers(topics: &[MirrorTopic]) -> Result<(), Error> {
    let written = written_directly(topics);
    match written.is_empty() {
        true => Ok(()),
        false => Err(Error::failed(
            format!(
                "producers wrote to the source cluster directly in the last minute: {}",
                named(&written)
            ),
            "move or stop the producers there, and wait a minute; or add --force",
        )),
    }
}
