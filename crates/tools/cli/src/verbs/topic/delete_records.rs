//! `strom topic delete-records`: deletes the oldest records of topics.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};

use super::trash_notice::TrashNotice;
use crate::args::partition_selection::{Selection, resolve};
use crate::changes::outcome::report_failures;
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::kafka::consume::offsets::{LATEST, OffsetSpecs, Offsets};
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::output::{Block, Output, View, or_dash};
use crate::text_file;

const REPEAT_HINT: &str = "repeat the command with the same offsets, even if the records seem to be gone: a replica that has \
                           missed the deletion could become the leader, and serve them again";

/// Delete the oldest records of topics, for all consumers
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("where").required(true)
    .args(["before_offset", "before_time", "all", "offset_json_file"]))]
pub(crate) struct DeleteRecordsArgs {
    /// Topic, or some of its partitions: orders, orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", required_unless_present = "offset_json_file")]
    topics: Vec<Selection>,
    /// Offset before which to delete records
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Time before which to delete records, such as 2026-01-31T08:30:00Z, 7d (seven days ago) or milliseconds
    #[arg(long, value_name = "TIME")]
    before_time: Option<Timestamp>,
    /// Delete all existing records
    #[arg(long)]
    all: bool,
    /// File with the offsets before which to delete records, in the format of kafka-delete-records
    #[arg(long, value_name = "FILE", conflicts_with = "topics")]
    offset_json_file: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// The file format of kafka-delete-records. The offset -1 is the high watermark.
#[derive(Deserialize)]
struct OffsetsFile {
    partitions: Vec<OffsetOfPartition>,
}

#[derive(Deserialize)]
struct OffsetOfPartition {
    topic: String,
    partition: i32,
    offset: i64,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    start_offset: Option<i64>,
    error: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Partitions(Vec<Partition>);

impl View for Partitions {
    fn blocks(&self) -> Vec<Block> {
        let row = |partition: &Partition| {
            vec![
                partition.topic.clone(),
                partition.partition.to_string(),
                or_dash(partition.start_offset),
            ]
        };
        vec![Block::table(
            &["TOPIC", "PARTITION", "START"],
            self.0.iter().map(row).collect(),
        )]
    }
}

pub(super) async fn run(args: &DeleteRecordsArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let before = match &args.offset_json_file {
        Some(path) => read_offsets(path)?,
        None => {
            let keys = resolve(&args.topics, client).await?;
            bounds(args, client, &keys).await?
        }
    };
    let plan: Vec<String> = before
        .iter()
        .map(|(key, offset)| format!("{key} before {offset}"))
        .collect();
    let mut topics: Vec<String> = before.keys().map(|key| key.topic.to_string()).collect();
    topics.dedup();
    let trash = TrashNotice::of(&topics, client).await;
    let plan = format!("to delete, for all consumers: {}{}", plan.join(", "), trash.text);
    if trash.keeps_all {
        let plan = format!("{plan} They can only be restored into a new topic.");
        output.confirm_reversible(&plan, args.yes)?;
    } else {
        output.confirm(&plan, args.yes)?;
    }
    let deleted = client.delete_records(&before).await.map_err(explain)?;
    let (mut partitions, mut failures) = (Vec::new(), Vec::new());
    for (key, result) in deleted {
        partitions.push(Partition {
            topic: key.topic.to_string(),
            partition: key.partition,
            start_offset: result.as_ref().ok().copied(),
            error: result.as_ref().err().map(ToString::to_string),
        });
        failures.extend(result.err());
    }
    let total = partitions.len();
    output.show(&Partitions(partitions))?;
    report_failures(total, failures, output)
}

/// The client repeats a request that has timed out until its deadline.
fn explain(error: KafkaError) -> Error {
    match error.is_timeout() {
        true => Error::Stalled {
            message: error.to_string(),
            hint: REPEAT_HINT.to_owned(),
        },
        false => error.into(),
    }
}

fn read_offsets(path: &Path) -> Result<Offsets, Error> {
    let text = text_file::read(path, "the offsets")?;
    let file: OffsetsFile = serde_json::from_str(&text).map_err(|error| {
        let error = text_file::json_error(&text, &error);
        let example = r#"{"partitions": [{"topic": "orders", "partition": 0, "offset": 100}]}"#;
        Error::Usage(format!("{}: {error}; expected {example}", path.display()))
    })?;
    let offsets = file.partitions.into_iter();
    Ok(offsets
        .map(|of| (TopicPartition::new(&of.topic, of.partition), of.offset))
        .collect())
}

/// The new start offset of each partition.
async fn bounds(
    args: &DeleteRecordsArgs,
    client: &Client,
    keys: &[TopicPartition],
) -> Result<Offsets, KafkaError> {
    if let Some(offset) = args.before_offset {
        return Ok(keys.iter().map(|key| (key.clone(), offset)).collect());
    }
    let all_at =
        |timestamp: i64| -> OffsetSpecs { keys.iter().map(|key| (key.clone(), timestamp)).collect() };
    let mut before = client.list_offsets(&all_at(LATEST), false).await?;
    if let Some(Timestamp(ms)) = args.before_time {
        let found = client.list_offsets(&all_at(ms), false).await?;
        // If a partition has no record at or after this time, delete all its records.
        before.extend(found.into_iter().filter(|(_, offset)| *offset >= 0));
    }
    Ok(before)
}
