//! `strom backup verify`: checks that a restore point can be restored.

use std::collections::{BTreeSet, VecDeque};

use clap::Args;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use serde::Serialize;
use strom_backup_reader::{
    Backup, BackupError, PartitionLog, PartitionLogs, outdated_in_cluster, topic_losses, torn_topics,
    unfinished_copies,
};
use strom_types::{TRANSACTION_STATE_TOPIC, TopicIdPartition, WallMs};

use crate::datetime::{Timestamp, rfc3339};
use crate::exit::Error;
use crate::output::{Block, Output, View, human_bytes};
use crate::progress::Progress;

/// Partitions that are checked at the same time. With `--full`, each uses about 16 MiB of memory.
const PARTITIONS_AT_ONCE: usize = 16;
/// Partitions that are looked up at the same time, without `--full`.
const LISTINGS_AT_ONCE: usize = 64;
const NEEDS_ALLOW_MISSING: &str = "Partitions are outdated at this restore point. Restoring them needs --allow-outdated or \
                                   strom.restore.allow.outdated=true.";
const NEEDS_ALLOW_TORN: &str = "A mirror was copying transactions at this restore point. Restoring its topics needs \
                                --allow-outdated or strom.restore.allow.outdated=true.";

/// Check that everything exists that a restore needs; exit code 1 if not
#[derive(Args, Clone, Debug)]
pub(super) struct VerifyArgs {
    /// Time to restore, such as 2026-12-22T14:02:00Z [default: the newest complete restore point]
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
    /// Whether partitions are outdated or damaged, so that a restore of the whole cluster needs a permission.
    needs_allow_missing: bool,
    /// The topics into which a mirror was copying transactions. They need the same permission as outdated partitions.
    torn_topics: Vec<String>,
    /// Whether the records were read.
    full: bool,
    topics: usize,
    partitions: usize,
    bytes: u64,
    problems: Vec<Problem>,
    /// What a restore may lack in whole topics.
    warnings: Vec<String>,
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
        blocks.extend(self.warnings.iter().cloned().map(Block::Line));
        if self.intact && self.needs_allow_missing {
            blocks.push(Block::Line(NEEDS_ALLOW_MISSING.to_owned()));
        }
        if self.intact && !self.torn_topics.is_empty() {
            blocks.push(Block::Line(NEEDS_ALLOW_TORN.to_owned()));
        }
        blocks
    }
}

impl Verification {
    fn add(&mut self, checked: CheckedPartition, topic: Option<&str>, is_outdated: bool) {
        self.bytes += checked.bytes;
        let problem = |is_damage, problem| Problem {
            topic: topic.map(str::to_owned),
            partition: Some(checked.key.partition),
            is_damage,
            problem,
        };
        self.needs_allow_missing |= is_outdated || !checked.problems.is_empty();
        if is_outdated {
            let text = "it had no leader or was not backed up yet, so its last records may be missing";
            self.problems.push(problem(false, text.to_owned()));
        }
        let damage = checked.problems.into_iter().map(|text| problem(true, text));
        self.problems.extend(damage);
        let unreadable = checked.unreadable.into_iter().map(|text| problem(false, text));
        self.problems.extend(unreadable);
    }

    /// Adds an object of several partitions. Those that need it report missing records.
    fn add_unreadable(&mut self, error: &BackupError) {
        let problem = error.to_string();
        let is_same = |known: &Problem| known.topic.is_none() && known.problem == problem;
        if !self.problems.iter().any(is_same) {
            self.problems.push(Problem {
                topic: None,
                partition: None,
                is_damage: false,
                problem,
            });
        }
    }
}

/// What was found in one partition.
struct CheckedPartition {
    key: TopicIdPartition,
    bytes: u64,
    problems: Vec<String>,
    /// Why manifests cannot be read. An older one may list all records.
    unreadable: Vec<String>,
}

pub(super) async fn run(args: &VerifyArgs, backup: &Backup, output: &mut Output) -> Result<(), Error> {
    let (point, shortfall) = backup
        .choose_point(args.time.map(|time| WallMs(time.0)), false)
        .await?;
    let (_, image) = backup.metadata(point.metadata).await?;
    let mut left: VecDeque<TopicIdPartition> = image.partitions().map(|(key, _)| key).collect();
    let left_out: BTreeSet<_> = unfinished_copies(&image).map(|topic| topic.id).collect();
    left.retain(|key| !left_out.contains(&key.topic_id));
    let outdated = outdated_in_cluster(&point, &image);
    left.make_contiguous().sort_unstable();
    let states = image.topic_by_name(TRANSACTION_STATE_TOPIC);
    let lacks_states = states.is_some_and(|topic| image.is_backup_disabled(topic.id));
    let torn = torn_topics(&point, &image).map(|topic| topic.name.to_string());
    let mut verification = Verification {
        cluster_id: backup.cluster_id().to_owned(),
        time: rfc3339(point.id.time.0),
        intact: true,
        needs_allow_missing: false,
        torn_topics: torn.collect(),
        full: args.full,
        topics: image.topic_count() - left_out.len(),
        partitions: left.len(),
        bytes: 0,
        problems: Vec::from_iter(lacks_states.then(states_left_out)),
        warnings: shortfall
            .iter()
            .map(|detail| format!("All topics: {detail}."))
            .collect(),
    };
    let losses = topic_losses(&point, &image).map(|(topic, detail)| format!("{}: {detail}.", topic.name));
    verification.warnings.extend(losses);
    let total = u64::try_from(left.len()).unwrap_or(u64::MAX);
    let mut progress = Progress::new("checked", Some(total), output).of("partitions");
    while !left.is_empty() {
        let logs = PartitionLogs::open(backup.clone(), point.clone(), left.iter().copied().collect()).await?;
        for error in logs.damaged() {
            verification.add_unreadable(error);
        }
        let mut covered = logs.take_covered(&mut left);
        while !covered.is_empty() {
            let group = next_group(&logs, &mut covered, args.full).await?;
            let checks = stream::iter(group).map(|log| check(&logs, log, args.full));
            let mut checks = checks.buffer_unordered(PARTITIONS_AT_ONCE);
            while let Some(checked) = checks.next().await {
                let checked = checked?;
                progress.add(1, if args.full { checked.bytes } else { 0 }, output);
                let topic = image.topic(checked.key.topic_id);
                let topic = topic.map(|topic| topic.name.to_string());
                let is_outdated = outdated.contains(&checked.key);
                verification.add(checked, topic.as_deref(), is_outdated);
            }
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

/// Only earlier releases accept this config.
fn states_left_out() -> Problem {
    Problem {
        topic: Some(TRANSACTION_STATE_TOPIC.to_owned()),
        partition: None,
        is_damage: true,
        problem: "it has strom.backup.disable=true, so the outcome of open transactions is unknown"
            .to_owned(),
    }
}

/// Takes the next partitions from `keys`, and finds their logs. Reads no records without `full`.
async fn next_group(
    logs: &PartitionLogs,
    keys: &mut VecDeque<TopicIdPartition>,
    full: bool,
) -> Result<Vec<PartitionLog>, BackupError> {
    if full {
        let group = logs.next_group(keys).await;
        return group.into_iter().map(|(_, log)| log).collect();
    }
    let some: Vec<TopicIdPartition> = keys.drain(..keys.len().min(LISTINGS_AT_ONCE)).collect();
    try_join_all(some.into_iter().map(|key| logs.partition(key))).await
}

async fn check(logs: &PartitionLogs, log: PartitionLog, full: bool) -> Result<CheckedPartition, BackupError> {
    let missing = log.missing.iter().map(|offsets| {
        let last = offsets.end - 1;
        format!(
            "the records with offsets from {} to {last} are missing",
            offsets.start
        )
    });
    let mut checked = CheckedPartition {
        key: log.partition,
        bytes: log.bytes(),
        problems: missing.collect(),
        unreadable: log.damaged.iter().map(BackupError::to_string).collect(),
    };
    if !full {
        let archived = log.first_archived(logs, usize::MAX).await?;
        checked.problems.extend(archived.map(|error| error.to_string()));
        return Ok(checked);
    }
    let mut records = log.records(logs, 0);
    loop {
        match records.next_records().await {
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) if error.is_unreadable() => {
                checked.problems.push(error.to_string());
                records.skip_piece();
            }
            Err(error) => return Err(error),
        }
    }
    Ok(checked)
}
