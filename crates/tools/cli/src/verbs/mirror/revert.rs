//! `strom mirror revert`: makes promoted topics follow the source cluster again.

use clap::Args;

use super::registry::registry_topic;
use super::switch::{Switch, SwitchArgs};
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::Output;

/// Make promoted topics follow the source cluster again, once it has all their records
///
/// The mirror must forward writes. Producers keep running, except for transactional ones. Afterwards, clients can use
/// either cluster. The topic of a schema registry is left out, unless --topics has its name.
#[derive(Args, Clone, Debug)]
pub(crate) struct RevertArgs {
    #[command(flatten)]
    switch: SwitchArgs,
    /// End reverts that are not complete; these topics stay promoted
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
}

pub(super) async fn run(args: &RevertArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let switch = Switch::of(MirrorAction::Revert, &args.switch, client).await?;
    if args.cancel {
        switch.cancel().await?;
        output.note("these topics stay promoted, except for partitions that were already reverted");
        return Ok(());
    }
    let registry = registry_topic(client).await?;
    let switch = switch
        .without_complete_topics()
        .without_registry(&registry, output);
    switch.confirm_and_run(output).await
}
