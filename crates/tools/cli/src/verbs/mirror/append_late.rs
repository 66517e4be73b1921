//! `strom mirror append-late`: appends the records that were written to the source cluster after the promotion.

use clap::Args;
use serde::Serialize;
use strom_operations::late_records::{LateCount, LateProgress};
use strom_types::{WallMs, quantity};

use super::late_records::{LateStatus, survey};
use super::names::TopicChoice;
use super::schema_ids;
use super::source::SourceArgs;
use super::switch::describe;
use crate::args::ConnectionArgs;
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::output::{Block, Output, View};

/// Append the records that were written to the source cluster after the promotion
///
/// Committed records keep their partition, order, timestamp and headers, and get new offsets. Each is appended once, also
/// if the command is interrupted or repeated. Its progress is in the topic __strom_late_records, which it writes with the
/// transactional id strom-late-records.
#[derive(Args, Clone, Debug)]
pub(crate) struct AppendLateArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    topics: TopicChoice,
    /// Count the records without appending them
    #[arg(long)]
    dry_run: bool,
    /// Also append to compacted topics and after a failover, append records that this cluster may have had and deleted,
    /// and skip those that the source cluster has deleted
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    source: SourceArgs,
}

#[derive(Serialize)]
struct LateRow {
    topic: String,
    partition: i32,
    records: u64,
    problem: Option<String>,
}

#[derive(Serialize)]
#[serde(transparent)]
struct LateTable(Vec<LateRow>);

impl LateTable {
    fn of(statuses: &[LateStatus<'_>]) -> Self {
        let rows = statuses.iter().filter(|one| !one.is_empty()).map(|one| LateRow {
            topic: one.partition.key.topic.to_string(),
            partition: one.partition.key.partition,
            records: one.count.records,
            problem: one.problem.as_ref().map(ToString::to_string),
        });
        LateTable(rows.collect())
    }
}

impl View for LateTable {
    fn blocks(&self) -> Vec<Block> {
        let rows = self.0.iter().map(|row| {
            vec![
                row.topic.clone(),
                row.partition.to_string(),
                row.records.to_string(),
                row.problem.clone().unwrap_or_default(),
            ]
        });
        vec![Block::table(
            &["TOPIC", "PARTITION", "RECORDS", "PROBLEM"],
            rows.collect(),
        )]
    }
}

pub(super) async fn run(
    args: &AppendLateArgs,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let (here, source) = (
        connect.client(),
        args.source.cluster(&args.mirror, connect).await?,
    );
    let (filter, mut mirror) = (args.topics.filter()?, describe(&args.mirror, &here).await?);
    mirror.mirror_topics.retain(|topic| filter.selects(&topic.topic));
    if mirror.mirror_topics.is_empty() {
        return Err(Error::failed(
            format!("no topic of the mirror {} matches", args.mirror),
            format!("strom mirror describe {}", args.mirror),
        ));
    }
    let mut statuses = survey(&mirror, |_| true, &source.client, &here, args.force).await?;
    let mut due = Vec::from_iter(
        statuses
            .iter_mut()
            .filter(|one| one.count.is_behind && one.problem.is_none()),
    );
    if !due.is_empty()
        && let Some(warning) = schema_ids::warning(&source.client, &here).await
    {
        output.note(&warning);
    }
    if !args.dry_run && !due.is_empty() {
        let waiting: u64 = due.iter().map(|one| one.count.records).sum();
        let plan = format!(
            "to append: {} in {}",
            quantity(waiting, "record"),
            quantity(due.len(), "partition")
        );
        output.confirm(&plan, args.yes)?;
        let mut progress = Box::pin(LateProgress::take_over(&here, WallMs(Timestamp::now().0))).await?;
        for one in &mut due {
            one.count = LateCount::default();
            one.problem = Box::pin(one.partition.append(&mut progress, &mut one.count))
                .await
                .err();
        }
        let appended: u64 = due.iter().map(|one| one.count.records).sum();
        output.note(&format!("appended {}", quantity(appended, "record")));
    }
    let table = LateTable::of(&statuses);
    output.show(&table)?;
    if table.0.is_empty() {
        output.note("no late records are waiting");
    }
    match table.0.iter().filter(|row| row.problem.is_some()).count() {
        0 => Ok(()),
        count => Err(Error::failed(
            format!("late records may remain in {}", quantity(count, "partition")),
            "keep the source cluster, and run this command again when the problems are solved",
        )),
    }
}
