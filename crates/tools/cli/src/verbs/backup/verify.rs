//! `strom backup verify`: checks that a restore point can be restored.

use std::collections::BTreeSet;

use clap::Args;
use futures::{StreamExt, stream};
use serde::Serialize;
use strom_backup_reader::{Backup, BackupError, PartitionLogs};
use strom_types::{Offset, TopicIdPartition, WallMs};

use crate::datetime::{Timestamp, rfc3339};
use crate::exit::Error;
use crate::output::{Block, Output, View, human_bytes};
use crate::progress::Progress;

/// Partitions that are checked at the same time. Each reads up to 4 MiB.
const PARTITIONS_AT_ONCE: usize = 16;

/// Check that everything exists that a restore needs; exit code 1 if not
#[derive(Args, Clone, Debug)]
pub(super) struct VerifyArgs {
    /// Time to restore, such as 2026-12-22T14:02:00Z [default: the newest restore point]
    #[arg(long, value_name = "TIME")]
    time: Option<Timestamp>,
    /// Read all records and check their CRCs; without it, only names and sizes are checked
    #[arg(long)]
    full: bool,
}

#[derive(Serialize)]
struct Verification {
    cluster_id: String,
    /// The time of the restore point.
    time: String,
    intact: bool,
    /// Whether the records were read.
    full: bool,
    topics: usize,
    partitions: usize,
    bytes: u64,
    problems: Vec<Problem>,
}

#[derive(Serialize)]
struct Problem {
    /// `None` if it concerns the whole backup.
    topic: Option<String>,
    partition: Option<i32>,
    /// Whether records are missing.
    is_damage: bool,
    problem: String,
}

impl View for Verification {
    fn blocks(&self) -> Vec<Block> {
        let state = if self.intact { "intact" } else { "damaged" };
        let headline = format!(
            "  {} of cluster {}  topics {}  partitions {}  size {}",
            self.time,
            self.cluster_id,
            self.topics,
            self.partitions,
            human_bytes(self.bytes)
        );
        let mut blocks = vec![Block::State(state, headline)];
        if !self.problems.is_empty() {
            let row = |problem: &Problem| {
                let partition = problem.partition.map(|partition| format!("-{partition}"));
                let name = problem.topic.clone().unwrap_or_else(|| "all".to_owned());
                vec![name + &partition.unwrap_or_default(), problem.problem.clone()]
            };
            let rows = self.problems.iter().map(row).collect();
            blocks.push(Block::table(&["PARTITION", "PROBLEM"], rows));
        }
        blocks
    }
}

impl Verification {
    fn add(&mut self, checked: CheckedPartition, topic: Option<&str>) {
        self.bytes += checked.bytes;
        let problem = |is_damage, problem| Problem {
            topic: topic.map(str::to_owned),
            partition: Some(checked.key.partition),
            is_damage,
            problem,
        };
        if checked.is_outdated {
            let text = "it had no leader, so its last records may be missing";
            self.problems.push(problem(false, text.to_owned()));
        }
        let damage = checked.problems.into_iter().map(|text| problem(true, text));
        self.problems.extend(damage);
    }
}

/// What was found in one partition.
struct CheckedPartition {
    key: TopicIdPartition,
    bytes: u64,
    is_outdated: bool,
    problems: Vec<String>,
}

pub(super) async fn run(args: &VerifyArgs, backup: &Backup, output: &mut Output) -> Result<(), Error> {
    let point = backup.find(args.time.map(|time| WallMs(time.0))).await?;
    let (_, image) = backup.metadata(point.metadata).await?;
    let mut left: BTreeSet<TopicIdPartition> = image.partitions().map(|(key, _)| key).collect();
    let mut verification = Verification {
        cluster_id: backup.cluster_id().to_owned(),
        time: rfc3339(point.id.time.0),
        intact: true,
        full: args.full,
        topics: image.topic_count(),
        partitions: left.len(),
        bytes: 0,
        problems: Vec::new(),
    };
    let total = u64::try_from(left.len()).unwrap_or(u64::MAX);
    let mut progress = Progress::new("checked", Some(total), output).of("partitions");
    while !left.is_empty() {
        let logs = PartitionLogs::open(backup.clone(), point.clone(), left.clone()).await?;
        let (covered, others): (BTreeSet<_>, BTreeSet<_>) =
            left.into_iter().partition(|key| logs.covers(*key));
        left = others;
        let checks = stream::iter(covered).map(|key| check(&logs, key, args.full));
        let mut checks = checks.buffer_unordered(PARTITIONS_AT_ONCE);
        while let Some(checked) = checks.next().await {
            let checked = checked?;
            progress.add(1, if args.full { checked.bytes } else { 0 }, output);
            let topic = image.topic(checked.key.topic_id);
            let topic = topic.map(|topic| topic.name.to_string());
            verification.add(checked, topic.as_deref());
        }
    }
    progress.finish();
    verification.intact = !verification.problems.iter().any(|problem| problem.is_damage);
    verification
        .problems
        .sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    output.show(&verification)?;
    match verification.intact {
        true => Ok(()),
        false => Err(Error::failed(
            "records are missing in the backup",
            "a restore without them needs --allow-missing or strom.restore.allow.missing=true; another time may be intact",
        )),
    }
}

async fn check(
    logs: &PartitionLogs,
    key: TopicIdPartition,
    full: bool,
) -> Result<CheckedPartition, BackupError> {
    let log = logs.partition(key).await?;
    let missing = log.missing.iter().map(|offsets| {
        let last = offsets.end - 1;
        format!(
            "the records with offsets from {} to {last} are missing",
            offsets.start
        )
    });
    let mut checked = CheckedPartition {
        key,
        bytes: log.bytes(),
        is_outdated: log.end.is_outdated,
        problems: missing.collect(),
    };
    if !full {
        return Ok(checked);
    }
    let mut records = log.records(logs, 0);
    let mut end: Offset = log.end.log_start;
    loop {
        match records.next_records().await {
            Ok(Some(read)) => end = read.next_offset,
            Ok(None) => break,
            Err(error) if error.is_damage() => {
                checked.problems.push(error.to_string());
                records.skip_piece();
            }
            Err(error) => return Err(error),
        }
    }
    // Compaction may have removed the last records.
    if end < log.end.end && !log.end.is_compacted && checked.problems.is_empty() {
        checked.problems.push(format!(
            "the records end at offset {end} instead of {}",
            log.end.end
        ));
    }
    Ok(checked)
}
