//! `strom trash restore`: creates a topic with deleted records.

use clap::Args;

use crate::args::{KeyValue, NoConfirmation, TimeSpan};
use crate::changes::restore::RestoreTarget;
use crate::changes::restore::from_trash::restore_entry;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::trash::describe_trash;
use crate::output::Output;

/// Restore a deleted topic, or deleted records into a new topic
#[derive(Args, Clone, Debug)]
pub(super) struct RestoreArgs {
    /// Topic that had the records
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Name of the new topic [default: the same name, if the topic was deleted]
    #[arg(long, value_name = "NAME")]
    to: Option<String>,
    /// Entry to restore [default: the topic's first one in `strom trash list`]
    #[arg(long, value_name = "ID")]
    entry: Option<String>,
    /// Topic config that differs from the original; may be repeated. By default, the new topic keeps all records
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE")]
    configs: Vec<KeyValue>,
    /// Restore the topic although records may be missing; also applies to its running restore
    #[arg(long)]
    allow_missing: bool,
    /// Return before the records are restored
    #[arg(long)]
    no_wait: bool,
    /// Time without progress after which to stop waiting; the brokers continue
    #[arg(long, value_name = "TIME", default_value = "2m")]
    stall_timeout: TimeSpan,
    /// Check the entry without creating the topic
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

pub(super) async fn run(args: &RestoreArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let listing = describe_trash(client, Some(&args.topic)).await?;
    let target = RestoreTarget {
        topic: &args.topic,
        to: args.to.as_deref(),
        configs: &args.configs,
        allow_missing: args.allow_missing,
        dry_run: args.dry_run,
        stall_timeout: (!args.no_wait).then_some(args.stall_timeout.0),
    };
    restore_entry(&target, &listing, args.entry.as_deref(), client, output).await
}
