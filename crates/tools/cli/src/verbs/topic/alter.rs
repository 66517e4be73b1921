//! `strom topic alter`: changes partitions and configs.

use clap::Args;

use crate::args::{Confirmation, KeyValue, TopicNames};
use crate::changes::config_plan::config_plan;
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::admin::configs::{Alteration, ConfigChange, Resource};
use crate::kafka::admin::topic_changes::set_partition_count;
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// Add partitions to topics, or change their configs
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("what").required(true).multiple(true)
    .args(["add_partitions", "partitions", "configs", "delete_configs"]))]
pub(crate) struct AlterArgs {
    #[command(flatten)]
    pub(super) topics: TopicNames,
    /// Number of partitions to add
    #[arg(long, visible_alias = "add-partition", value_name = "N", conflicts_with = "partitions",
        value_parser = clap::value_parser!(i32).range(1..))]
    add_partitions: Option<i32>,
    /// New total number of partitions, like in kafka-topics
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Config to set; may be repeated
    #[arg(
        long = "config",
        short = 'c',
        visible_alias = "add-config",
        value_name = "KEY=VALUE"
    )]
    configs: Vec<KeyValue>,
    /// Config to reset to its default; may be repeated
    #[arg(long = "delete-config", value_name = "KEY", value_delimiter = ',')]
    delete_configs: Vec<String>,
    /// Validate the change without making it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn run(args: &AlterArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let mut alterations: Vec<Alteration> = Vec::new();
    for pair in &args.configs {
        alterations.push((ConfigChange::Set, pair.key.clone(), Some(pair.value.clone())));
    }
    for key in &args.delete_configs {
        alterations.push((ConfigChange::Delete, key.clone(), None));
    }
    let yes = args.confirmation.yes || args.dry_run;
    if output.is_attended() && !yes {
        output.confirm_at_terminal(&plan(args, &alterations, client).await?, yes)?;
    }
    let mut outcomes = Outcomes::default();
    let would = if args.dry_run { "would be " } else { "" };
    for name in args.topics.list() {
        if args.add_partitions.is_some() || args.partitions.is_some() {
            let result = grow(args, client, &name).await;
            let (count, result) = result.map_or_else(|error| (0, Err(error)), |count| (count, Ok(())));
            outcomes.add(&name, &format!("{would}grown to {count} partitions"), result);
        }
        if !alterations.is_empty() {
            let result = client
                .alter_configs(&Resource::topic(&name), &alterations, args.dry_run)
                .await;
            outcomes.add(&name, &format!("configs {would}altered"), result);
        }
    }
    outcomes.finish(output)
}

/// The changes of each topic with the old and new values. Fails if the cluster rejects a change.
async fn plan(args: &AlterArgs, alterations: &[Alteration], client: &Client) -> Result<String, Error> {
    let mut lines = vec!["to change:".to_owned()];
    for name in args.topics.list() {
        lines.push(format!("topic {name}"));
        if args.add_partitions.is_some() || args.partitions.is_some() {
            let (present, count) = partition_counts(args, client, &name).await?;
            set_partition_count(client, &name, count, true).await?;
            lines.push(format!("  partitions: {present} → {count}"));
        }
        if !alterations.is_empty() {
            lines.extend(config_plan(client, &Resource::topic(&name), alterations).await?);
        }
    }
    Ok(lines.join("\n"))
}

/// Adds partitions, and returns the new number.
async fn grow(args: &AlterArgs, client: &Client, name: &str) -> Result<i32, KafkaError> {
    let (_, count) = partition_counts(args, client, name).await?;
    set_partition_count(client, name, count, args.dry_run).await?;
    Ok(count)
}

/// The present and the new number of partitions.
async fn partition_counts(args: &AlterArgs, client: &Client, name: &str) -> Result<(i32, i32), KafkaError> {
    let present = client.topic(name).await?.partitions.len();
    let present = i32::try_from(present).unwrap_or(i32::MAX);
    let added = args.add_partitions.unwrap_or(0);
    let count = args.partitions.unwrap_or_else(|| present.saturating_add(added));
    Ok((present, count))
}
