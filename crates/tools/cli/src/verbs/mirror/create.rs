//! `strom mirror create`: begins to copy another cluster.

use clap::Args;

use super::names::MirroredArgs;
use crate::args::NoConfirmation;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::Output;

/// Begin to copy topics and groups of another cluster
///
/// Clients can read the copies. With --forward-writes, they can also write to them. Until a group has members here, its
/// committed offsets follow the source cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct CreateArgs {
    /// Name of the mirror, which is also that of the file with the connection on each broker
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    copied: MirroredArgs,
    /// Check whether the mirror can be created, without creating it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    /// Forward clients' writes to the source cluster, and copy new records back to it after the promotion
    #[arg(long)]
    forward_writes: bool,
    /// Let groups begin here only when the topics that they read are failed over or promoted
    #[arg(long, conflicts_with = "forward_writes")]
    pub(super) standby: bool,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

pub(super) async fn run(args: &CreateArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let action = match args.standby {
        true => MirrorAction::CreateStandby,
        false => MirrorAction::Create {
            forwards_writes: args.forward_writes,
        },
    };
    let names = args.copied.names();
    client
        .alter_mirror(&args.mirror, action, &names, args.dry_run)
        .await?;
    output.note(&match args.dry_run {
        true => format!("{} can be created", args.mirror),
        false => format!(
            "created {0}; strom mirror describe {0} shows its progress",
            args.mirror
        ),
    });
    Ok(())
}
