//! `strom acl`: manages ACLs.

mod add;
mod list;
mod remove;
mod resources;
mod selection;

use clap::{Args, Subcommand};

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::output::Output;

const EXAMPLES: &str = "\
Examples:
  strom acl add --allow-principal User:alice --producer --topic orders
  strom acl add --allow-principal User:bob --consumer --topic orders --group billing
  strom acl add --allow-principal User:carol --operation Read --topic audit- \\
    --resource-pattern-type prefixed
  strom acl list --topic orders                    ACLs that apply to this topic
  strom acl remove --principal User:alice          all ACLs of this user

ACLs that deny take precedence over ACLs that allow.
Read, Write, Delete and Alter include Describe.";

/// Manage ACLs, which grant and deny access
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct AclArgs {
    #[command(subcommand)]
    verb: AclVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum AclVerb {
    #[command(visible_alias = "create")]
    Add(Box<add::AddArgs>),
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    #[command(visible_aliases = ["delete", "rm"])]
    Remove(remove::RemoveArgs),
}

pub(crate) async fn run(args: AclArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    match args.verb {
        AclVerb::Add(args) => add::run(&args, &client, output).await,
        AclVerb::List(args) => list::run(&args, &client, output).await,
        AclVerb::Remove(args) => remove::run(&args, &client, output).await,
    }
}
