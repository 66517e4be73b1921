//! `strom topic`: manages topics.

mod alter;
mod create;
mod delete;
mod delete_records;
mod describe;
mod elect_leader;
mod list;
mod offsets;
mod restore;
mod skip_damage;
mod trash_notice;

use clap::{Args, Subcommand};

pub(crate) use self::elect_leader::prefer_leaders;

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::hints::similar_name::with_similar_name;
use crate::output::Output;

/// Create, show, change and delete topics
#[derive(Args, Clone, Debug)]
pub struct TopicArgs {
    #[command(subcommand)]
    verb: TopicVerb,
    /// For kafka-topics: the names are regular expressions
    #[arg(long, hide = true, global = true)]
    regex: bool,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum TopicVerb {
    Create(create::CreateArgs),
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    Describe(describe::DescribeArgs),
    Alter(alter::AlterArgs),
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
    DeleteRecords(delete_records::DeleteRecordsArgs),
    Offsets(offsets::OffsetsArgs),
    ElectLeader(elect_leader::ElectLeaderArgs),
    Restore(restore::RestoreArgs),
    SkipDamage(skip_damage::SkipDamageArgs),
}

pub(crate) async fn run(mut args: TopicArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    if args.regex {
        match &mut args.verb {
            TopicVerb::Describe(args) => args.topics.expand(&client, false).await?,
            TopicVerb::Alter(args) => args.topics.expand(&client, false).await?,
            TopicVerb::Delete(args) => args.topics.expand(&client, args.if_exists).await?,
            _ => {}
        }
    }
    let result = match args.verb {
        TopicVerb::Create(args) => create::run(&args, &client, output).await,
        TopicVerb::List(args) => list::run(&args, &client, output).await,
        TopicVerb::Describe(args) => describe::run(&args, &client, output).await,
        TopicVerb::Alter(args) => alter::run(&args, &client, output).await,
        TopicVerb::Delete(args) => delete::run(&args, &client, output).await,
        TopicVerb::DeleteRecords(args) => delete_records::run(&args, &client, output).await,
        TopicVerb::Offsets(args) => offsets::run(&args, &client, output).await,
        TopicVerb::ElectLeader(args) => elect_leader::run(&args, &client, output).await,
        TopicVerb::Restore(args) => restore::run(&args, &client, output).await,
        TopicVerb::SkipDamage(args) => skip_damage::run(&args, &client, output).await,
    };
    with_similar_name(&client, result).await
}
