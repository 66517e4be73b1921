//! `strom topic describe`: shows the partitions and configs of topics.

use clap::Args;
use serde::Serialize;
use strom_operations::partition_names::counted;
use strom_types::kafka_uuid;

use crate::args::TopicNames;
use crate::exit::Error;
use crate::kafka::admin::configs::Resource;
use crate::kafka::admin::replica_counts::ReplicaCounts;
use crate::kafka::consume::offsets::{EARLIEST, LATEST, OffsetSpecs, Offsets};
use crate::kafka::{Client, KafkaError, TopicPartition, TopicView};
use crate::output::{Block, Output, Table, View, joined, or_dash};

/// An entry among the configs of a topic whose deletion waits for a restore point.
const DELETION_PENDING: &str = "strom.deletion.pending";

/// Show the leader, replicas and ISR of each partition, and the configs of topics that differ from their defaults
#[derive(Args, Clone, Debug)]
pub(crate) struct DescribeArgs {
    #[command(flatten)]
    pub(super) topics: TopicNames,
    /// Also show the start and end offset of each partition
    #[arg(long)]
    offsets: bool,
}

#[derive(Debug, Serialize)]
struct TopicDescription {
    name: String,
    id: String,
    internal: bool,
    replication_factor: usize,
    /// What the deletion of the topic waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending_deletion: Option<String>,
    configs: Vec<Config>,
    partitions: Vec<Partition>,
}

#[derive(Debug, Serialize)]
struct Config {
    key: String,
    value: Option<String>,
    source: &'static str,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    offline: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Descriptions {
    topics: Vec<TopicDescription>,
    #[serde(skip)]
    offsets: bool,
}

impl View for Descriptions {
    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        for (index, topic) in self.topics.iter().enumerate() {
            if index > 0 {
                blocks.push(Block::Line(String::new()));
            }
            blocks.push(Block::Line(format!(
                "{}  id {}  {}  replication factor {}{}",
                topic.name,
                topic.id,
                counted(topic.partitions.len()),
                topic.replication_factor,
                if topic.internal { "  internal" } else { "" },
            )));
            if let Some(reason) = &topic.pending_deletion {
                blocks.push(Block::Line(format!("Deletion pending. {reason}")));
            }
            blocks.push(partition_table(&topic.partitions, self.offsets));
            if !topic.configs.is_empty() {
                let row = |config: &Config| {
                    vec![
                        config.key.clone(),
                        or_dash(config.value.as_ref()),
                        config.source.to_owned(),
                    ]
                };
                let rows = topic.configs.iter().map(row).collect();
                blocks.push(Block::Line(String::new()));
                blocks.push(Block::Table(
                    Table::new(&["CONFIG", "VALUE", "SOURCE"], rows).with_units(1),
                ));
            }
        }
        blocks
    }
}

fn partition_table(partitions: &[Partition], offsets: bool) -> Block {
    let row = |partition: &Partition| {
        let mut row = vec![
            partition.partition.to_string(),
            or_dash(partition.leader),
            or_dash(partition.leader_epoch),
            joined(&partition.replicas),
            joined(&partition.isr),
            joined(&partition.offline),
        ];
        if offsets {
            row.push(or_dash(partition.start_offset));
            row.push(or_dash(partition.end_offset));
        }
        row
    };
    let columns: &'static [&'static str] = if offsets {
        &[
            "PARTITION",
            "LEADER",
            "EPOCH",
            "REPLICAS",
            "ISR",
            "OFFLINE",
            "START",
            "END",
        ]
    } else {
        &["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "OFFLINE"]
    };
    Block::table(columns, partitions.iter().map(row).collect())
}

pub(super) async fn run(args: &DescribeArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let topics = client.topics(&args.topics.list()).await?;
    let counts = ReplicaCounts::for_display(client, &topics).await;
    let mut described = Vec::new();
    for topic in &topics {
        described.push(describe(topic, &counts, args.offsets, client).await?);
    }
    output.show(&Descriptions {
        topics: described,
        offsets: args.offsets,
    })
}

async fn describe(
    topic: &TopicView,
    counts: &ReplicaCounts,
    offsets: bool,
    client: &Client,
) -> Result<TopicDescription, KafkaError> {
    let entries = client.describe_configs(&Resource::topic(&topic.name)).await?;
    let deletion = entries.iter().find(|entry| entry.key == DELETION_PENDING);
    let pending_deletion = deletion.and_then(|entry| entry.value.clone());
    let configs = entries.into_iter().filter(|entry| !entry.is_default);
    let (starts, ends) = if offsets {
        (
            fetch_offsets(topic, EARLIEST, client).await?,
            fetch_offsets(topic, LATEST, client).await?,
        )
    } else {
        Default::default()
    };
    let partitions = topic.partitions.iter().map(|(&index, view)| {
        let key = TopicPartition::new(&topic.name, index);
        Partition {
            partition: index,
            leader: (view.leader >= 0).then_some(view.leader),
            leader_epoch: (view.leader_epoch >= 0).then_some(view.leader_epoch),
            replicas: view.replicas.clone(),
            isr: view.isr.clone(),
            offline: view.offline.clone(),
            start_offset: starts.get(&key).copied(),
            end_offset: ends.get(&key).copied(),
        }
    });
    Ok(TopicDescription {
        name: topic.name.clone(),
        id: kafka_uuid(topic.id),
        internal: topic.internal,
        replication_factor: counts.factor(topic),
        pending_deletion,
        configs: configs
            .map(|c| Config {
                key: c.key,
                value: c.value,
                source: c.source,
            })
            .collect(),
        partitions: partitions.collect(),
    })
}

/// Fetches the offsets of partitions with a leader. The table shows that the others have none.
async fn fetch_offsets(topic: &TopicView, timestamp: i64, client: &Client) -> Result<Offsets, KafkaError> {
    let led = topic.partitions.iter().filter(|(_, view)| view.leader >= 0);
    let wanted: OffsetSpecs = led
        .map(|(&index, _)| (TopicPartition::new(&topic.name, index), timestamp))
        .collect();
    client.list_offsets(&wanted, false).await
}
