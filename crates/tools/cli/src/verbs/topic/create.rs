//! `strom topic create`: creates topics.

use clap::Args;
use serde::Serialize;
use strom_types::{ErrorCode, kafka_uuid};

use crate::args::{KeyValue, NoConfirmation, TopicNames};
use crate::changes::outcome::report_failures;
use crate::exit::Error;
use crate::kafka::admin::replica_counts::ReplicaCounts;
use crate::kafka::admin::topic_changes::{NewTopic, create_topic};
use crate::kafka::{Client, KafkaError};
use crate::output::{Block, Output, Table, View, or_dash};

/// Create topics
#[derive(Args, Clone, Debug)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    topics: TopicNames,
    /// Number of partitions [default: the cluster's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas of each partition [default: the cluster's default.replication.factor]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic config, such as retention.ms=86400000; may be repeated
    #[arg(long = "config", short = 'c', value_name = "KEY=VALUE")]
    configs: Vec<KeyValue>,
    /// Succeed if a topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the topics without creating them
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    _confirmation: NoConfirmation,
}

#[derive(Debug, Serialize)]
struct CreatedTopic {
    name: String,
    result: &'static str,
    id: Option<String>,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    error: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct CreatedTopics(Vec<CreatedTopic>);

impl View for CreatedTopics {
    fn blocks(&self) -> Vec<Block> {
        let rows = self.0.iter().map(|topic| {
            vec![
                topic.name.clone(),
                topic.result.to_owned(),
                or_dash(topic.partitions),
                or_dash(topic.replication_factor),
                or_dash(topic.id.as_ref()),
            ]
        });
        vec![Block::Table(
            Table::new(
                &["NAME", "RESULT", "PARTITIONS", "REPLICATION-FACTOR", "ID"],
                rows.collect(),
            )
            .optional(&["ID"]),
        )]
    }
}

pub(super) async fn run(args: &CreateArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let (mut created, mut failures) = (Vec::new(), Vec::new());
    // Each topic has its own request. A retry would otherwise fail for topics that the first attempt created.
    for name in args.topics.list() {
        match create_one(args, client, &name).await {
            Ok(topic) => created.push(topic),
            Err(error) => {
                created.push(CreatedTopic {
                    name,
                    result: "failed",
                    id: None,
                    partitions: None,
                    replication_factor: None,
                    error: Some(error.to_string()),
                });
                failures.push(error);
            }
        }
    }
    let total = created.len();
    output.show(&CreatedTopics(created))?;
    report_failures(total, failures, output)
}

async fn create_one(args: &CreateArgs, client: &Client, name: &str) -> Result<CreatedTopic, KafkaError> {
    let spec = NewTopic {
        name,
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        configs: args.configs.iter().map(KeyValue::parts).collect(),
        validate_only: args.dry_run,
    };
    let topic = match create_topic(client, &spec).await {
        Ok(topic) => topic,
        Err(error) if args.if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            let found = client.topic(name).await?;
            let counts = ReplicaCounts::for_display(client, std::slice::from_ref(&found)).await;
            return Ok(CreatedTopic {
                name: name.to_owned(),
                result: "exists",
                id: (!found.id.is_nil()).then(|| kafka_uuid(found.id)),
                partitions: i32::try_from(found.partitions.len()).ok(),
                replication_factor: i16::try_from(counts.factor(&found)).ok(),
                error: None,
            });
        }
        Err(error) => return Err(error),
    };
    Ok(CreatedTopic {
        name: name.to_owned(),
        result: if args.dry_run {
            "would be created"
        } else {
            "created"
        },
        id: (!topic.topic_id.is_nil()).then(|| kafka_uuid(topic.topic_id)),
        partitions: (topic.num_partitions > 0).then_some(topic.num_partitions),
        replication_factor: (topic.replication_factor > 0).then_some(topic.replication_factor),
        error: None,
    })
}
