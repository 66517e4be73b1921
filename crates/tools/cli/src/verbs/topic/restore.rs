//! `strom topic restore`: creates a topic with the records of a backup.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use futures::future::join_all;
use serde::Serialize;
use strom_diagnosis::describe_loss;
use strom_kafka_codec::messages::describe_log_dirs_request::DescribableLogDirTopic;
use strom_operations::health::health_report;
use strom_types::{ErrorCode, quantity};
use tokio::time::{Instant, sleep};

use crate::args::{KeyValue, NoConfirmation, TimeSpan};
use crate::datetime::{Timestamp, rfc3339};
use crate::exit::Error;
use crate::kafka::admin::backup::describe_backup;
use crate::kafka::admin::cluster::supports_level;
use crate::kafka::admin::topic_changes::{NewTopic, create_topic};
use crate::kafka::{Client, KafkaError, TopicView};
use crate::output::{Block, Output, View};
use crate::progress::Progress;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Limit of deleted topics that a note lists.
const NAMESAKES_MAX: usize = 5;
/// From this feature level on, the cluster remembers what a restore has left out.
const LOSSES_LEVEL: i16 = 10;
const RESTORE_TOPIC: &str = "strom.restore.topic";
const STALLED: &str = "the brokers keep trying, and `strom cluster doctor --admin HOST:PORT,…` with their admin ports names the \
                       cause; if records are damaged, delete the new topic, and restore another time or with --allow-missing; \
                       below feature level 10, finished partitions already accept writes, so they may have new records";
const NOT_REPLICATED: &str = "all partitions have their records, but consumers can read them only once min.insync.replicas \
                              replicas have them; `strom topic describe` shows the replicas that are not in sync";

/// Restore a topic from the cluster's backup, beside the live topic or after its deletion
#[derive(Args, Clone, Debug)]
pub(crate) struct RestoreArgs {
    /// Topic in the backup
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
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

#[derive(Serialize)]
struct RestoredTopic {
    name: String,
    /// The topic and the time in the backup.
    source: String,
    partitions: i32,
    result: &'static str,
    /// What the restore has left out so far.
    losses: Vec<String>,
}

impl View for RestoredTopic {
    fn blocks(&self) -> Vec<Block> {
        let incomplete = if self.losses.is_empty() {
            ""
        } else {
            ", but it is incomplete:"
        };
        let headline = format!(
            "{}: {} from {} ({}){incomplete}",
            self.name,
            self.result,
            self.source,
            quantity(self.partitions, "partition")
        );
        let losses = self.losses.iter().map(|loss| format!("  {loss}"));
        [headline].into_iter().chain(losses).map(Block::Line).collect()
    }
}

pub(super) async fn run(args: &RestoreArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let name = args.to.as_deref().unwrap_or(&args.topic);
    let source = match args.time {
        Some(time) => format!("{}@{}", args.topic, rfc3339(time.0)),
        None => args.topic.clone(),
    };
    let mut configs = vec![(RESTORE_TOPIC, source.as_str())];
    if args.allow_missing {
        configs.push(("strom.restore.allow.missing", "true"));
    }
    if args.allow_outdated {
        configs.push(("strom.restore.allow.outdated", "true"));
    }
    configs.extend(args.configs.iter().map(KeyValue::parts));
    let spec = NewTopic {
        name,
        partitions: None,
        replication_factor: None,
        configs,
        validate_only: args.dry_run,
    };
    let created = create_topic(client, &spec).await;
    let is_name_taken = created
        .as_ref()
        .is_err_and(|error| error.code() == Some(ErrorCode::TopicAlreadyExists));
    if args.time.is_none() && (created.is_ok() || is_name_taken) {
        let may_exist = is_name_taken || name != args.topic;
        note_namesakes(&args.topic, may_exist, client, output).await;
    }
    let created = created.map_err(|error| explain(error, args))?;
    let partitions = created.num_partitions;
    // The cluster returns the time of the restore point that it has chosen.
    let found = created
        .configs
        .iter()
        .flatten()
        .find(|config| config.name.as_str() == RESTORE_TOPIC);
    let found = found.and_then(|config| config.value.as_deref());
    let source = found.map_or(source, str::to_owned);
    let result = if args.dry_run {
        "can be restored"
    } else if args.no_wait {
        "is being restored"
    } else {
        wait(name, partitions, args.stall_timeout.0, client, output).await?;
        "restored"
    };
    let losses = if args.dry_run {
        Some(Vec::new())
    } else {
        losses(name, client).await
    };
    if losses.is_none() && (args.allow_missing || args.allow_outdated) {
        output.note("the topic may be incomplete; the logs of the brokers name the records that it lacks");
    }
    output.show(&RestoredTopic {
        name: name.to_owned(),
        source,
        partitions,
        result,
        losses: losses.unwrap_or_default(),
    })
}

/// What the restore of a topic has left out. `None` if the cluster does not report that.
async fn losses(topic: &str, client: &Client) -> Option<Vec<String>> {
    if !supports_level(client, LOSSES_LEVEL, "describing the restore")
        .await
        .ok()?
    {
        return None;
    }
    let nodes = health_report(client).await.ok()??.nodes?;
    let own = nodes.restore_losses.iter().filter(|loss| loss.topic == topic);
    Some(own.map(describe_loss).collect())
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

fn explain(error: KafkaError, args: &RestoreArgs) -> Error {
    match error {
        error if error.code() == Some(ErrorCode::TopicAlreadyExists) && args.to.is_none() => Error::failed(
            format!("the topic {} exists", args.topic),
            "choose another name for the restored topic with --to",
        ),
        // Without configs, this code concerns the backup.
        KafkaError::Server {
            code: ErrorCode::InvalidConfig,
            message: Some(message),
            ..
        } if args.configs.is_empty() => Error::failed(
            message,
            "`strom backup list` shows the times and deleted topics that can be restored, and \
             `strom backup verify --from URL` checks a restore point in the object store",
        ),
        error => error.into(),
    }
}

/// Waits until consumers can read all records. A partition gets its leader together with its records. The leader
/// returns an end offset only once the high watermark has reached them, which needs `min.insync.replicas`.
async fn wait(
    name: &str,
    partitions: i32,
    stall: Duration,
    client: &Client,
    output: &mut Output,
) -> Result<(), Error> {
    let total = u64::try_from(partitions).unwrap_or(0);
    let mut progress = Progress::new("restored", Some(total), output).of("partitions");
    let (mut restored, mut bytes, mut advanced_at) = (0, 0, Instant::now());
    loop {
        let topic = client.topic(name).await?;
        let ends = client.available_end_offsets(std::slice::from_ref(&topic)).await;
        let readable = u64::try_from(ends.len()).unwrap_or(0);
        if readable >= total {
            progress.finish();
            return Ok(());
        }
        let more = (
            readable.saturating_sub(restored),
            size(&topic, client).await.saturating_sub(bytes),
        );
        progress.add(more.0, more.1, output);
        (restored, bytes) = (restored + more.0, bytes + more.1);
        if more != (0, 0) {
            advanced_at = Instant::now();
        } else if advanced_at.elapsed() >= stall {
            progress.finish();
            let is_led = topic.partitions.values().all(|partition| partition.leader >= 0);
            let hint = if is_led { NOT_REPLICATED } else { STALLED };
            return Err(Error::Stalled {
                message: format!(
                    "the restore of {name} has made no progress for {stall:?}: {restored} of {total} partitions can be read"
                ),
                hint: hint.to_owned(),
            });
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// The bytes of all replicas, as far as their brokers answer.
async fn size(topic: &TopicView, client: &Client) -> u64 {
    let replicas = topic
        .partitions
        .values()
        .flat_map(|partition| &partition.replicas);
    let brokers: BTreeSet<i32> = replicas.copied().collect();
    let wanted = vec![DescribableLogDirTopic {
        topic: topic.name.clone().into(),
        partitions: topic.partitions.keys().copied().collect(),
    }];
    let answers = brokers
        .iter()
        .map(|broker| client.log_dirs_with(*broker, Some(wanted.clone())));
    let dirs = join_all(answers).await.into_iter().flatten().flatten();
    let replicas = dirs.flat_map(|dir| dir.topics).flat_map(|topic| topic.partitions);
    replicas
        .filter_map(|replica| u64::try_from(replica.partition_size).ok())
        .sum()
}
