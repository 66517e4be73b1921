//! `strom topic offsets`: shows the first and the next offset of partitions.

use clap::Args;
use serde::Serialize;

use crate::args::partition_selection::{Selection, resolve};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::consume::offsets::{EARLIEST, LATEST, OffsetSpecs};
use crate::output::{Block, Output, View, or_dash};

/// Show the start and end offsets of partitions
#[derive(Args, Clone, Debug)]
pub(crate) struct OffsetsArgs {
    /// Topic, or some of its partitions: orders, orders:0,2
    #[arg(value_name = "TOPIC[:P,P]", required = true)]
    topics: Vec<Selection>,
    /// Time such as 2026-01-31T08:30:00Z, 1h (an hour ago) or milliseconds, to also show the first offset at or after it
    #[arg(long, value_name = "TIME")]
    at: Option<Timestamp>,
}

#[derive(Debug, Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    start_offset: i64,
    end_offset: i64,
    /// The offset of the first record at or after the requested time; null if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    offset_at_time: Option<Option<i64>>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Partitions {
    list: Vec<Partition>,
    #[serde(skip)]
    by_time: bool,
}

impl View for Partitions {
    fn blocks(&self) -> Vec<Block> {
        let row = |partition: &Partition| {
            let mut row = vec![
                partition.topic.clone(),
                partition.partition.to_string(),
                partition.start_offset.to_string(),
                partition.end_offset.to_string(),
            ];
            row.extend(partition.offset_at_time.map(or_dash));
            row
        };
        let columns: &'static [&'static str] = if self.by_time {
            &["TOPIC", "PARTITION", "START", "END", "AT TIME"]
        } else {
            &["TOPIC", "PARTITION", "START", "END"]
        };
        vec![Block::table(columns, self.list.iter().map(row).collect())]
    }
}

pub(super) async fn run(args: &OffsetsArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let keys = resolve(&args.topics, client).await?;
    let all_at =
        |timestamp: i64| -> OffsetSpecs { keys.iter().map(|key| (key.clone(), timestamp)).collect() };
    let starts = client.list_offsets(&all_at(EARLIEST), false).await?;
    let ends = client.list_offsets(&all_at(LATEST), false).await?;
    let by_time = match args.at {
        Some(Timestamp(ms)) => Some(client.list_offsets(&all_at(ms), false).await?),
        None => None,
    };
    let partitions = starts.iter().map(|(key, &start_offset)| Partition {
        topic: key.topic.to_string(),
        partition: key.partition,
        start_offset,
        end_offset: ends.get(key).copied().unwrap_or(start_offset),
        offset_at_time: by_time
            .as_ref()
            .map(|found| found.get(key).copied().filter(|offset| *offset >= 0)),
    });
    output.show(&Partitions {
        list: partitions.collect(),
        by_time: by_time.is_some(),
    })
}
