//! Creates a topic from the backup or the trash, and waits for its records.

pub(crate) mod from_trash;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use serde::Serialize;
use strom_diagnosis::describe_loss;
use strom_kafka_codec::messages::create_topics_response::CreatableTopicResult;
use strom_kafka_codec::messages::describe_log_dirs_request::DescribableLogDirTopic;
use strom_operations::health::health_report;
use strom_types::{ErrorCode, quantity};
use tokio::time::{Instant, sleep};

use crate::args::KeyValue;
use crate::exit::Error;
use crate::kafka::admin::cluster::supports_level;
use crate::kafka::admin::topic_changes::{NewTopic, create_topic};
use crate::kafka::{Client, KafkaError, TopicView};
use crate::output::{Block, Output, View};
use crate::progress::Progress;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// From this feature level on, the cluster remembers what a restore has left out.
const LOSSES_LEVEL: i16 = 10;
const NOT_REPLICATED: &str = "all partitions have their records, but consumers can read them only once min.insync.replicas \
                              replicas have them; `strom topic describe` shows the replicas that are not in sync";

#[derive(Serialize)]
pub(crate) struct RestoredTopic {
    pub(crate) name: String,
    /// The topic and the time in the backup, or `the trash`.
    pub(crate) source: String,
    pub(crate) partitions: i32,
    pub(crate) result: &'static str,
    /// What the restore has left out so far.
    pub(crate) losses: Vec<String>,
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

/// The options that do not depend on where the records come from.
pub(crate) struct RestoreTarget<'a> {
    /// The topic that had the records.
    pub(crate) topic: &'a str,
    pub(crate) to: Option<&'a str>,
    pub(crate) configs: &'a [KeyValue],
    pub(crate) allow_missing: bool,
    pub(crate) dry_run: bool,
    /// `None` = do not wait.
    pub(crate) stall_timeout: Option<Duration>,
}

impl RestoreTarget<'_> {
    /// The name of the new topic.
    pub(crate) fn name(&self) -> &str {
        self.to.unwrap_or(self.topic)
    }

    /// `source` has the configs that select the records.
    pub(crate) async fn create(
        &self,
        source: &[(&str, &str)],
        client: &Client,
    ) -> Result<CreatableTopicResult, KafkaError> {
        let mut configs = source.to_vec();
        if self.allow_missing {
            configs.push(("strom.restore.allow.missing", "true"));
        }
        configs.extend(self.configs.iter().map(KeyValue::parts));
        let spec = NewTopic {
            name: self.name(),
            partitions: None,
            replication_factor: None,
            configs,
            validate_only: self.dry_run,
        };
        create_topic(client, &spec).await
    }

    pub(crate) fn explain(&self, error: KafkaError, source_hint: &str) -> Error {
        match error {
            error if error.code() == Some(ErrorCode::TopicAlreadyExists) && self.to.is_none() => {
                Error::failed(
                    format!("the topic {} exists", self.topic),
                    "choose another name for the restored topic with --to",
                )
            }
            // Without configs, this code concerns the source.
            KafkaError::Server {
                code: ErrorCode::InvalidConfig,
                message: Some(message),
                ..
            } if self.configs.is_empty() => Error::failed(message, source_hint),
            error => error.into(),
        }
    }

    /// Waits for the records if that is wanted. Returns the state of the topic.
    pub(crate) async fn finish(
        &self,
        partitions: i32,
        stalled_hint: &str,
        client: &Client,
        output: &mut Output,
    ) -> Result<&'static str, Error> {
        match self.stall_timeout {
            _ if self.dry_run => Ok("can be restored"),
            None => Ok("is being restored"),
            Some(stall) => {
                wait(self.name(), partitions, stall, stalled_hint, client, output).await?;
                Ok("restored")
            }
        }
    }

    /// What the restore has left out. `None` if the cluster does not report that.
    pub(crate) async fn losses(&self, client: &Client) -> Option<Vec<String>> {
        if !supports_level(client, LOSSES_LEVEL, "describing the restore")
            .await
            .ok()?
        {
            return None;
        }
        let nodes = health_report(client).await.ok()??.nodes?;
        let own = nodes
            .restore_losses
            .iter()
            .filter(|loss| loss.topic == self.name());
        Some(own.map(describe_loss).collect())
    }
}

/// Waits until consumers can read all records. A partition gets its leader together with its records. The leader
/// returns an end offset only once the high watermark has reached them, which needs `min.insync.replicas`.
async fn wait(
    name: &str,
    partitions: i32,
    stall: Duration,
    stalled_hint: &str,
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
            let hint = if is_led { NOT_REPLICATED } else { stalled_hint };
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
