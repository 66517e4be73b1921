//! `strom topic restore`: creates a topic with the records of a backup, or of the trash if no backup has them.

mod registry;

use clap::Args;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_operations::partition_names::named;
use strom_types::ErrorCode;

use crate::args::{KeyValue, TimeSpan};
use crate::changes::restore::from_trash::{is_pending, restore_entry};
use crate::changes::restore::{RestoreTarget, RestoredTopic};
use crate::datetime::{Timestamp, rfc3339};
use crate::exit::Error;
use crate::kafka::admin::backup::describe_backup;
use crate::kafka::admin::trash::{TrashListing, backup_lacks_topic, describe_trash};
use crate::kafka::{Client, KafkaError};
use crate::output::Output;

/// Limit of deleted topics that a note lists.
const NAMESAKES_MAX: usize = 5;
const RESTORE_TOPIC: &str = "strom.restore.topic";
const STALLED: &str = "the brokers keep trying, and `strom cluster doctor --admin HOST:PORT,…` with their admin ports names the \
                       cause; if records are damaged, delete the new topic, and restore another time or with --allow-missing; \
                       below feature level 10, finished partitions already accept writes, so they may have new records";
const REFUSED: &str = "`strom backup list` shows the times and deleted topics that can be restored, and \
                       `strom backup verify --from URL` checks a restore point in the object store; \
                       `strom trash list` shows recently deleted records";

/// Restore a topic from the backup or else the trash, beside the live topic or after its deletion
#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// Topic in the backup or the trash
    #[arg(value_name = "TOPIC")]
    topic: String,
    /// Time to restore, such as 2026-12-22T14:02:00Z [default: the last restore point with the topic]
    #[arg(long, value_name = "TIME")]
    time: Option<Timestamp>,
    /// Name of the new topic [default: the same name, if the topic was deleted]
    #[arg(long, value_name = "NAME")]
    to: Option<String>,
    /// Topic config that differs from the backup; may be repeated. By default, the new topic keeps all records
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE")]
    configs: Vec<KeyValue>,
    /// Restore the topic although records are missing or damaged in the backup; includes --allow-outdated
    #[arg(long)]
    allow_missing: bool,
    /// Restore the topic although partitions may lack their last records, or a mirror was copying transactions
    #[arg(long)]
    allow_outdated: bool,
    /// Return before the records are restored
    #[arg(long)]
    no_wait: bool,
    /// Time without progress after which to stop waiting; the brokers continue
    #[arg(long, value_name = "TIME", default_value = "2m")]
    stall_timeout: TimeSpan,
    /// Check the restore point without creating the topic
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    /// Delete the existing topic first; only for the topic of the schema registry
    #[arg(long, requires = "time", conflicts_with = "to")]
    replace: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl RestoreArgs {
    fn target(&self) -> RestoreTarget<'_> {
        RestoreTarget {
            topic: &self.topic,
            to: self.to.as_deref(),
            configs: &self.configs,
            allow_missing: self.allow_missing,
            dry_run: self.dry_run,
            stall_timeout: (!self.no_wait).then_some(self.stall_timeout.0),
        }
    }
}

pub(super) async fn run(args: &RestoreArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let target = args.target();
    let name = target.name();
    let source = match args.time {
        Some(time) => format!("{}@{}", args.topic, rfc3339(time.0)),
        None => args.topic.clone(),
    };
    let mut configs = vec![(RESTORE_TOPIC, source.as_str())];
    if args.allow_outdated {
        configs.push(("strom.restore.allow.outdated", "true"));
    }
    if args.time.is_none() && name == args.topic {
        offer_trash(args, client, output).await?;
    }
    let created = match args.replace {
        true => Ok(Box::pin(registry::replace(&target, &configs, args.yes, client, output)).await?),
        false => target.create(&configs, client).await,
    };
    let mut hint = REFUSED.to_owned();
    if let (Err(error), None) = (&created, args.time)
        && let Some(listing) = trash_instead(error, &args.topic, client).await
    {
        let Some(obstacle) = trash_obstacle(&listing) else {
            return Box::pin(restore_entry(&target, &listing, None, client, output)).await;
        };
        hint = format!("{obstacle}; {REFUSED}");
    }
    let is_name_taken = created
        .as_ref()
        .is_err_and(|error| error.code() == Some(ErrorCode::TopicAlreadyExists));
    if args.time.is_none() && (created.is_ok() || is_name_taken) {
        let may_exist = is_name_taken || name != args.topic;
        note_namesakes(&args.topic, may_exist, client, output).await;
    }
    let created = created.map_err(|error| target.explain(error, &hint))?;
    let partitions = created.num_partitions;
    // The cluster returns the time of the restore point that it has chosen.
    let found = created
        .configs
        .iter()
        .flatten()
        .find(|config| config.name.as_str() == RESTORE_TOPIC);
    let found = found.and_then(|config| config.value.as_deref());
    let source = found.map_or(source, str::to_owned);
    let result = target.finish(partitions, STALLED, client, output).await?;
    let losses = if args.dry_run {
        Some(Vec::new())
    } else {
        target.losses(client).await
    };
    if losses.is_none() && (args.allow_missing || args.allow_outdated) {
        output.note("the topic may be incomplete; the logs of the brokers name the records that it lacks");
    }
    if !args.dry_run {
        note_unlimited_retention(&created, output);
    }
    output.show(&RestoredTopic {
        name: name.to_owned(),
        source,
        partitions,
        result,
        losses: losses.unwrap_or_default(),
    })
}

/// A restore removes the limits, so an unknown value counts as none.
fn note_unlimited_retention(topic: &CreatableTopicResult, output: &mut Output) {
    let value = |key: &str| {
        let config = topic
            .configs
            .iter()
            .flatten()
            .find(|config| config.name.as_str() == key);
        config.and_then(|config| config.value.as_deref())
    };
    let is_unlimited = |key: &str| value(key).is_none_or(|limit| limit == "-1");
    if value("cleanup.policy") != Some("compact")
        && is_unlimited("retention.ms")
        && is_unlimited("retention.bytes")
    {
        output.note(&format!(
            "retention is unlimited, so that the records do not expire again. Set a limit: \
             strom topic alter {} --config retention.ms=TIME",
            topic.name
        ));
    }
}

/// Only the trash returns the offsets of groups. Consumers start as soon as the topic exists, so this comes first.
async fn offer_trash(args: &RestoreArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    // This is only a hint, and needs another permission.
    let Ok(listing) = describe_trash(client, Some(&args.topic)).await else {
        return Ok(());
    };
    let Some(entry) = listing.entries.first().filter(|entry| entry.reason == "deleted") else {
        return Ok(());
    };
    let groups = entry.groups.iter().filter(|group| is_pending(group));
    let mut names = Vec::from_iter(groups.map(|group| group.group.clone()));
    names.extend(
        listing
            .lacks_groups
            .then(|| "any groups whose coordinator is not available".to_owned()),
    );
    if names.is_empty()
        || client.topic(&args.topic).await.is_ok()
        || backup_lacks_topic(client, &args.topic).await.unwrap_or(false)
    {
        return Ok(());
    }
    output.note(&format!(
        "the backup has no offsets of groups. `strom trash restore {}` also returns those of {}",
        args.topic,
        named(&names)
    ));
    let plan = format!(
        "to restore from the backup, without these offsets: {}",
        args.topic
    );
    output.confirm_at_terminal(&plan, args.yes || args.dry_run)
}

/// The topic's entries in the trash, if the backup lacks the topic.
async fn trash_instead(error: &KafkaError, topic: &str, client: &Client) -> Option<TrashListing> {
    if error.code() != Some(ErrorCode::InvalidConfig) {
        return None;
    }
    let lacks_topic = backup_lacks_topic(client, topic).await.ok()?;
    if !lacks_topic && describe_backup(client, Some(topic)).await.ok()??.restore_points > 0 {
        return None;
    }
    describe_trash(client, Some(topic)).await.ok()
}

/// Why the trash cannot restore the topic.
fn trash_obstacle(listing: &TrashListing) -> Option<&'static str> {
    let is_complete = listing.problems.is_empty() && listing.stopped_brokers.is_empty();
    match listing.entries.first().map(|entry| entry.reason.as_str()) {
        Some("deleted" | "expired" | "compacted") => None,
        Some(_) => {
            Some("the trash has only records of single replicas, which `strom trash restore` restores")
        }
        None if is_complete => Some("the trash has no records of this topic either"),
        None => Some("the trash lists no records of this topic, but parts of it could not be checked"),
    }
}

/// Names the deleted topics if several topics have had this name. For example, a producer may have created an empty one
/// after the deletion. `may_exist` is false if a topic with the name can only be the restored one.
async fn note_namesakes(topic: &str, may_exist: bool, client: &Client, output: &mut Output) {
    // This is only a hint, and needs another permission.
    let Ok(Some(backup)) = describe_backup(client, Some(topic)).await else {
        return;
    };
    let deleted = backup.deleted_topics.iter().take(NAMESAKES_MAX);
    let times: Vec<String> = deleted.map(|topic| rfc3339(topic.deleted_ms)).collect();
    if times.len() > 1 || times.len() == 1 && may_exist && client.topic(topic).await.is_ok() {
        output.note(&format!(
            "several topics have had the name {topic}, and the default is the newest one. To restore one that was deleted, \
             use --time with the time of its deletion: {}",
            times.join(", ")
        ));
    }
}
