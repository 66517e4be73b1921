//! `strom group reset`: changes the offsets of a group without members.

use clap::Args;
use serde::Serialize;
use strom_operations::groups::reset::{
    ResetTo, leave_out_internal_topics, partitions_of_topics, reset_destinations,
};
use strom_operations::groups::waiting_letters::waiting_letter_warnings;
use strom_operations::partition_names::named;
use strom_types::{ErrorCode, Offset, quantity};

use crate::args::partition_selection::{Selection, resolve};
use crate::datetime::Timestamp;
use crate::exit::Error;
use crate::kafka::admin::groups::{GroupView, SHARE, describe_group};
use crate::kafka::admin::share_groups::{store_offsets, stored_offsets};
use crate::kafka::consume::offsets::Offsets;
use crate::kafka::{Client, TopicPartition};
use crate::output::{Block, Output, View, or_dash};

/// Reset the offsets of a group without members
///
/// The command shows the changes and asks for confirmation. Without a terminal, it only shows them unless --yes is set.
#[derive(Args, Clone, Debug)]
#[command(group = clap::ArgGroup::new("which").required(true).args(["topics", "all_topics"]))]
#[command(group = clap::ArgGroup::new("where").required(true).args(
    ["to_earliest", "to_latest", "to_offset", "to_datetime", "shift_by", "to_current"]))]
pub(crate) struct ResetArgs {
    /// Group id
    #[arg(value_name = "GROUP", required_unless_present = "group_flag")]
    group: Option<String>,
    /// Group id, as an option like in Kafka's tools
    #[arg(
        long = "group",
        short = 'g',
        value_name = "GROUP",
        conflicts_with = "group",
        id = "group_flag"
    )]
    group_flag: Option<String>,
    /// Topic, or some of its partitions (orders, orders:0,2); may be repeated
    #[arg(long = "topic", short = 't', value_name = "TOPIC[:P,P]")]
    topics: Vec<Selection>,
    /// Reset all topics for which the group has committed offsets, except internal topics of Kafka Streams
    #[arg(long)]
    all_topics: bool,
    /// Reset to the first existing record
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end
    #[arg(long)]
    to_latest: bool,
    /// Offset to reset to
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<Offset>,
    /// Time to reset to, such as 2026-01-31T08:30:00Z, 1h (an hour ago) or milliseconds; selects the first record at or
    /// after it
    #[arg(long, value_name = "TIME")]
    to_datetime: Option<Timestamp>,
    /// Number of records to move the offset forward, or backward if negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Keep the offset, but move it into the range of existing offsets
    #[arg(long)]
    to_current: bool,
    /// Create a share group if the group does not exist
    #[arg(long)]
    share: bool,
    /// Only show the changes
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Commit the new offsets without asking for confirmation
    #[arg(long, short, visible_alias = "execute")]
    yes: bool,
}

impl ResetArgs {
    fn destination(&self) -> ResetTo {
        if self.to_earliest {
            ResetTo::Earliest
        } else if self.to_latest {
            ResetTo::Latest
        } else if let Some(offset) = self.to_offset {
            ResetTo::Offset(offset)
        } else if let Some(Timestamp(ms)) = self.to_datetime {
            ResetTo::Time(ms)
        } else {
            ResetTo::Shift(self.shift_by.unwrap_or(0))
        }
    }
}

#[derive(Debug, Serialize)]
struct OffsetChange {
    topic: String,
    partition: i32,
    before: Option<i64>,
    after: i64,
}

impl OffsetChange {
    /// Number of records that the group skips, or reads again if it is negative. `None` = it has no committed offset.
    fn skipped(&self) -> Option<i64> {
        self.before.map(|before| self.after.saturating_sub(before))
    }
}

#[derive(Serialize)]
struct Plan {
    group: String,
    executed: bool,
    partitions: Vec<OffsetChange>,
}

impl View for Plan {
    fn blocks(&self) -> Vec<Block> {
        let row = |moved: &OffsetChange| {
            vec![
                moved.topic.clone(),
                moved.partition.to_string(),
                or_dash(moved.before),
                moved.after.to_string(),
                or_dash(moved.skipped().map(|skipped| format!("{skipped:+}"))),
            ]
        };
        vec![Block::table(
            &["TOPIC", "PARTITION", "BEFORE", "AFTER", "CHANGE"],
            self.partitions.iter().map(row).collect(),
        )]
    }
}

pub(super) async fn run(args: &ResetArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let group = args
        .group
        .as_deref()
        .or(args.group_flag.as_deref())
        .unwrap_or_default();
    let view = idle_group(args, client, group).await?;
    let kind = view.as_ref().map(|view| view.kind);
    let mut before = match kind {
        Some(kind) => stored_offsets(client, group, kind).await?,
        None => Offsets::new(),
    };
    if let Some(view) = view.filter(|_| args.all_topics) {
        leave_out_internal_topics(&view, &mut before);
    }
    let keys = select(args, client, &before, output).await?;
    if keys.is_empty() {
        return Err(Error::failed(
            format!("group {group} has no committed offsets to move"),
            "name the topics with --topic",
        ));
    }
    let destinations = reset_destinations(client, &keys, &before, args.destination()).await?;
    let after: Offsets = destinations
        .into_iter()
        .map(|(key, to)| (key, to.offset))
        .collect();
    let partitions = after.iter().map(|(key, &offset)| OffsetChange {
        topic: key.topic.to_string(),
        partition: key.partition,
        before: before.get(key).copied(),
        after: offset,
    });
    let mut plan = Plan {
        group: group.to_owned(),
        executed: false,
        partitions: partitions.collect(),
    };
    if kind == Some(SHARE) {
        for warning in waiting_letter_warnings(client, group, |key| after.contains_key(key)).await {
            output.note(&warning);
        }
    }
    let is_asked = !args.yes && !args.dry_run && output.is_attended();
    if is_asked {
        output.show_as_note(&plan);
        output.note(&plan.summary());
        output.ask("Commit these offsets?", false, "")?;
    }
    if args.yes || is_asked {
        let new = if args.share { SHARE } else { "classic" };
        store_offsets(client, group, kind.unwrap_or(new), &after).await?;
        plan.executed = true;
    }
    // A person has seen the table above the question.
    if !is_asked || output.format.is_data() {
        output.show(&plan)?;
    }
    output.note(match plan.executed {
        true => "the offsets were committed",
        false => "nothing was changed; add --yes to commit these offsets",
    });
    Ok(())
}

impl Plan {
    /// What the change means for the group.
    fn summary(&self) -> String {
        let changes = || self.partitions.iter().filter_map(OffsetChange::skipped);
        let skipped = changes()
            .filter(|change| *change > 0)
            .fold(0, i64::saturating_add);
        let repeated = changes()
            .filter(|change| *change < 0)
            .fold(0, i64::saturating_sub);
        format!(
            "the group skips {} and reads {} again",
            quantity(skipped, "record"),
            quantity(repeated, "record")
        )
    }
}

/// Returns the group. `None` = the group does not exist, but can get offsets. Fails if it has members.
async fn idle_group(args: &ResetArgs, client: &Client, group: &str) -> Result<Option<GroupView>, Error> {
    match describe_group(client, group).await {
        Ok(view) if args.share && view.kind != SHARE => Err(Error::failed(
            format!("group {group} is a {} group", view.kind),
            "leave out --share to reset its offsets",
        )),
        Ok(view) if view.is_idle() => Ok(Some(view)),
        Ok(view) => Err(Error::failed(
            format!(
                "group {group} is {} with {}",
                view.state,
                quantity(view.members.len(), "member")
            ),
            "stop its members first; `strom group describe --members` lists them",
        )),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn select(
    args: &ResetArgs,
    client: &Client,
    before: &Offsets,
    output: &mut Output,
) -> Result<Vec<TopicPartition>, Error> {
    if !args.all_topics {
        return resolve(&args.topics, client).await;
    }
    // As in Kafka, partitions without a committed offset stay without one. The group may read old records there.
    let all = partitions_of_topics(client, before).await?.into_iter();
    let (keys, left_out): (Vec<_>, Vec<_>) = all.partition(|key| before.contains_key(key));
    if !left_out.is_empty() && !args.destination().is_relative() {
        let names: Vec<String> = left_out.iter().map(TopicPartition::to_string).collect();
        output.note(&format!(
            "not reset, because the group has committed no offset there: {}; --topic TOPIC resets all partitions of a topic",
            named(&names)
        ));
    }
    Ok(keys)
}
