//! `strom trash`: lists, restores and purges deleted records.

mod list;
mod purge;
mod restore;

use clap::{Args, Subcommand};

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::output::Output;

/// List, restore and purge deleted records
#[derive(Args, Clone, Debug)]
pub struct TrashArgs {
    #[command(subcommand)]
    verb: TrashVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum TrashVerb {
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    Restore(restore::RestoreArgs),
    Purge(purge::PurgeArgs),
}

pub(crate) async fn run(args: TrashArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    match args.verb {
        TrashVerb::List(args) => list::run(&args, &client, output).await,
        TrashVerb::Restore(args) => restore::run(&args, &client, output).await,
        TrashVerb::Purge(args) => purge::run(&args, &client, output).await,
    }
}
