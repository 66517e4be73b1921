//! `strom mirror delete`: ends a mirror whose topics are promoted.

use clap::Args;

use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::{MirrorAction, MirroredNames};
use crate::output::Output;

/// End a mirror whose topics are promoted; the topics stay
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) async fn run(args: &DeleteArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = MirroredNames::default();
    client
        .alter_mirror(&args.mirror, MirrorAction::Delete, &names, true)
        .await?;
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
