//! `strom mirror alter`: changes whether a mirror is a standby.

use clap::{ArgAction, Args};

use crate::args::NoConfirmation;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::{MirrorAction, MirroredNames};
use crate::output::Output;

/// Change whether a mirror is a standby
///
/// The groups of a standby begin here only when the topics that they read are failed over or promoted. In other
/// mirrors, a group begins when it no longer has members in the source cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct AlterArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    /// Whether the mirror is a standby
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, required = true)]
    standby: bool,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

pub(super) async fn run(args: &AlterArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let action = MirrorAction::SetStandby(args.standby);
    client
        .alter_mirror(&args.mirror, action, &MirroredNames::default(), false)
        .await?;
    output.note(&match args.standby {
        true => format!("the mirror {} is a standby", args.mirror),
        false => format!("the mirror {} is not a standby", args.mirror),
    });
    Ok(())
}
