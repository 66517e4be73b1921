//! `strom group`: manages groups of all types.

mod delete;
mod delete_offsets;
mod describe;
mod list;
mod redrive;
mod reset;

use clap::{Args, Subcommand};

pub(crate) use describe::describe;

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::output::Output;

/// Show groups and their lag, reset offsets, and delete groups
#[derive(Args, Clone, Debug)]
pub struct GroupArgs {
    #[command(subcommand)]
    verb: GroupVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum GroupVerb {
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    Describe(describe::DescribeArgs),
    Reset(Box<reset::ResetArgs>),
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
    DeleteOffsets(delete_offsets::DeleteOffsetsArgs),
    Redrive(redrive::RedriveArgs),
}

pub(crate) async fn run(args: GroupArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    let result = match args.verb {
        GroupVerb::List(args) => list::run(&args, &client, output).await,
        GroupVerb::Describe(args) => describe::run(&args, &client, output).await,
        GroupVerb::Reset(args) => reset::run(&args, &client, output).await,
        GroupVerb::Delete(args) => delete::run(&args, &client, output).await,
        GroupVerb::DeleteOffsets(args) => delete_offsets::run(&args, &client, output).await,
        GroupVerb::Redrive(args) => Box::pin(redrive::run(&args, &client, output)).await,
    };
    with_similar_name(&client, result).await
}
