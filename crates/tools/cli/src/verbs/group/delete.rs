//! `strom group delete`: deletes groups and their offsets.

use clap::Args;
use strom_operations::groups::waiting_letters::waiting_letter_warnings;
use strom_types::ErrorCode;

use crate::args::GroupNames;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::groups::delete_group;
use crate::output::Output;

/// Delete groups without members, and their committed offsets
#[derive(Args, Clone, Debug)]
pub(crate) struct DeleteArgs {
    #[command(flatten)]
    groups: GroupNames,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Succeed if a group does not exist
    #[arg(long)]
    if_exists: bool,
}

pub(super) async fn run(args: &DeleteArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = args.groups.list();
    if args.yes || output.is_attended() {
        for name in &names {
            for warning in waiting_letter_warnings(client, name, |_| true).await {
                output.note(&warning);
            }
        }
    }
    output.confirm(
        &format!("to delete, with their offsets: {}", names.join(", ")),
        args.yes,
    )?;
    let mut outcomes = Outcomes::default();
    for name in names {
        match delete_group(client, &name).await {
            Err(error) if args.if_exists && error.code() == Some(ErrorCode::GroupIdNotFound) => {
                outcomes.add(&name, "absent", Ok(()));
            }
            result => outcomes.add(&name, "deleted", result),
        }
    }
    outcomes.finish(output)
}
