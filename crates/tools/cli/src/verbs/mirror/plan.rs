//! `strom mirror plan`: shows what a mirror would copy, and what needs a decision first.

mod access;
mod storage;

use clap::Args;
use serde::Serialize;
use strom_config::{Scope, registry};
use strom_types::{ErrorCode, quantity};

use self::storage::{free_bytes, topic_bytes};
use super::names::MirroredArgs;
use super::source::SourceArgs;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::configs::ConfigEntry;
use crate::kafka::groups::list_groups;
use crate::kafka::partition_names::named;
use crate::kafka::{Client, KafkaError, TopicView};
use crate::output::{Block, Output, View, human_bytes};

/// Show what would be copied, and what has to be done by hand
#[derive(Args, Clone, Debug)]
pub(crate) struct PlanArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    copied: MirroredArgs,
    #[command(flatten)]
    source: SourceArgs,
}

#[derive(Serialize)]
struct MirrorPlan {
    topics: Vec<PlannedTopic>,
    /// Number of groups whose offsets are copied.
    groups: usize,
    /// Size of one replica of each partition.
    bytes: u64,
    /// Free space on all disks here; null if the cluster does not report it.
    free_bytes: Option<u64>,
    /// What needs a decision or has to be done by hand.
    tasks: Vec<String>,
}

#[derive(Serialize)]
struct PlannedTopic {
    topic: String,
    partitions: usize,
    bytes: u64,
    is_compacted: bool,
    /// Why the topic cannot be copied, or what will be different.
    problem: Option<String>,
}

impl View for MirrorPlan {
    fn blocks(&self) -> Vec<Block> {
        let rows = self.topics.iter().map(|topic| {
            vec![
                topic.topic.clone(),
                topic.partitions.to_string(),
                human_bytes(topic.bytes),
                topic.problem.clone().unwrap_or_default(),
            ]
        });
        let free = self
            .free_bytes
            .map(|free| format!("; free here: {}", human_bytes(free)));
        let sum = format!(
            "{}, {}, {} for each replica{}",
            quantity(self.topics.len(), "topic"),
            quantity(self.groups, "group"),
            human_bytes(self.bytes),
            free.unwrap_or_default()
        );
        let tasks = self.tasks.iter().map(|task| Block::Line(format!("- {task}")));
        let table = Block::table(&["TOPIC", "PARTITIONS", "SIZE", "PROBLEM"], rows.collect());
        [table, Block::Line(sum)].into_iter().chain(tasks).collect()
    }
}

pub(super) async fn run(args: &PlanArgs, connect: &ConnectionArgs, output: &mut Output) -> Result<(), Error> {
    let (here, source) = (connect.client(), args.source.client(&args.mirror, connect)?);
    let topics = topics(args, &source, &here).await?;
    let filter = args.copied.group_filter()?;
    let groups = list_groups(&source).await?.into_iter();
    let groups = groups.filter(|group| filter.selects(&group.group)).count();
    let bytes = topics.iter().map(|topic| topic.bytes).sum();
    let free_bytes = free_bytes(&here).await?;
    let mut tasks = Vec::new();
    // Kafka leaves out groups that the user may not describe. Any name shows whether there can be some.
    let unknown = source.coordinator("strom-mirror").await;
    let is_refused = |error: KafkaError| error.code() == Some(ErrorCode::GroupAuthorizationFailed);
    if unknown.is_err_and(is_refused) {
        tasks.push(
            "let the mirror's user describe all groups of the source; otherwise they cannot move".to_owned(),
        );
    }
    if free_bytes.is_some_and(|free| bytes > free) {
        tasks.push("there is not enough disk space here".to_owned());
    }
    let compacted = topics
        .iter()
        .filter(|topic| topic.is_compacted && topic.bytes > 0);
    let compacted: Vec<String> = compacted.map(|topic| topic.topic.clone()).collect();
    if !compacted.is_empty() {
        tasks.push(format!(
            "compacted topics must be copied within their delete.retention.ms, or deleted keys can remain here: {}",
            named(&compacted)
        ));
    }
    tasks.extend(access::tasks(&source, &here).await?);
    output.show(&MirrorPlan {
        topics,
        groups,
        bytes,
        free_bytes,
        tasks,
    })
}

/// The topics of the source that the mirror would copy.
async fn topics(args: &PlanArgs, source: &Client, here: &Client) -> Result<Vec<PlannedTopic>, Error> {
    let filter = args.copied.topic_filter()?;
    let mut topics = source.all_topics().await?;
    topics.retain(|topic| !topic.internal && !topic.name.starts_with("__") && filter.selects(&topic.name));
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let existing = here.existing_topics(&names).await?;
    let mut configs = source.topics_configs(&names, None).await?;
    let sizes = topic_bytes(source).await?;
    let plan = |topic: &TopicView| {
        let configs = configs.remove(&topic.name);
        let (configs, unreadable) = match configs {
            Some(Ok(configs)) => (configs, None),
            Some(Err(error)) => (Vec::new(), Some(format!("its configs cannot be read: {error}"))),
            None => (Vec::new(), None),
        };
        let exists = existing.iter().any(|known| known.name == topic.name);
        let policy = configs.iter().find(|entry| entry.key == "cleanup.policy");
        PlannedTopic {
            topic: topic.name.clone(),
            partitions: topic.partitions.len(),
            bytes: sizes.get(&topic.name).copied().unwrap_or(0),
            is_compacted: policy
                .and_then(|policy| policy.value.as_deref())
                .is_some_and(|policy| policy.contains("compact")),
            problem: match exists {
                true => Some("exists here, and is left out".to_owned()),
                false => unreadable.or_else(|| unsupported(&configs)),
            },
        }
    };
    Ok(topics.iter().map(plan).collect())
}

/// Configs of the topic that do not exist here.
fn unsupported(configs: &[ConfigEntry]) -> Option<String> {
    let own = configs.iter().filter(|entry| entry.source == "topic");
    let unknown = own.filter(|entry| registry().get(Scope::Topic, &entry.key).is_none());
    let unknown: Vec<String> = unknown.map(|entry| entry.key.clone()).collect();
    (!unknown.is_empty()).then(|| format!("without {}", named(&unknown)))
}
