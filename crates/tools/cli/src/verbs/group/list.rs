//! `strom group list`: shows groups of all types.

use std::cmp::Reverse;

use clap::Args;
use serde::Serialize;
use strom_operations::groups::offsets::{GroupOffsets, ends_of_groups, fetch_offsets};

use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::groups::{ListedGroup, list_groups};
use crate::kafka::consume::offsets::Offsets;
use crate::output::{Block, Output, Table, Tone, View, or_dash};

/// Kafka's `GroupState`, for all types of groups.
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];

const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];
const UNCOMMITTED: &str = "+ The lag omits partitions without a committed offset.";

/// List groups with their lag, state and coordinator
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// State of the groups to list
    #[arg(long, value_name = "STATE", value_delimiter = ',', ignore_case = true, value_parser = STATES)]
    state: Vec<String>,
    /// Type of the groups to list, such as classic, share, or consumer for the new protocol (KIP-848)
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', ignore_case = true, value_parser = TYPES)]
    kind: Vec<String>,
    /// Print only group ids, one per line
    #[arg(long)]
    names: bool,
}

#[derive(Serialize)]
struct GroupRow {
    #[serde(flatten)]
    group: ListedGroup,
    /// Number of records after the committed offsets; null if the offsets are unknown.
    lag: Option<i64>,
    /// Number of partitions that have had records and have no committed offset. They are not part of the lag.
    uncommitted_partitions: usize,
}

#[derive(Serialize)]
#[serde(transparent)]
struct GroupList {
    groups: Vec<GroupRow>,
    #[serde(skip)]
    names: bool,
}

impl GroupRow {
    fn of(offsets: GroupOffsets, ends: &Offsets) -> Self {
        GroupRow {
            lag: offsets.lag(ends),
            uncommitted_partitions: offsets.uncommitted_partitions(ends),
            group: offsets.group,
        }
    }

    fn cells(&self) -> [String; 6] {
        let dash = |text: &str| or_dash(Some(text).filter(|text| !text.is_empty()));
        [
            self.group.group.clone(),
            dash(&self.group.state),
            dash(&self.group.kind),
            dash(&self.group.protocol_type),
            self.group.coordinator.to_string(),
            or_dash(self.lag),
        ]
    }

    /// Records that no member reads need attention.
    fn tone(&self) -> Tone {
        match self.lag {
            Some(1..) if self.group.state == "Empty" => Tone::Warning,
            _ => Tone::Plain,
        }
    }
}

impl GroupList {
    fn lines(&self) -> Vec<Block> {
        let names = self.groups.iter().map(|row| row.group.group.clone());
        names.map(Block::Line).collect()
    }
}

impl View for GroupList {
    fn blocks(&self) -> Vec<Block> {
        if self.names {
            return self.lines();
        }
        vec![Block::table(
            &["GROUP", "STATE", "TYPE", "PROTOCOL", "COORDINATOR", "LAG"],
            self.groups.iter().map(|row| row.cells().to_vec()).collect(),
        )]
    }

    /// The largest lag comes first.
    fn terminal_blocks(&self) -> Vec<Block> {
        if self.names {
            return self.lines();
        }
        let mut groups: Vec<&GroupRow> = self.groups.iter().collect();
        groups.sort_by_key(|row| Reverse(row.lag));
        let rows = groups.iter().map(|row| {
            let [group, state, kind, protocol, coordinator, lag] = row.cells();
            let mark = if row.uncommitted_partitions > 0 { "+" } else { "" };
            vec![group, lag + mark, state, kind, protocol, coordinator]
        });
        let table = Table::new(
            &["GROUP", "LAG", "STATE", "TYPE", "PROTOCOL", "COORDINATOR"],
            rows.collect(),
        );
        let tones = groups.iter().map(|row| row.tone()).collect();
        let mut blocks = vec![Block::Table(
            table.toned(1, tones).optional(&["PROTOCOL", "COORDINATOR"]),
        )];
        if groups.iter().any(|row| row.uncommitted_partitions > 0) {
            blocks.push(Block::Line(UNCOMMITTED.to_owned()));
        }
        blocks
    }
}

pub(super) async fn run(args: &ListArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let mut groups = list_groups(client).await?;
    // Older servers do not filter, so filter here.
    let fits =
        |asked: &[String], of: &str| asked.is_empty() || asked.iter().any(|one| of.eq_ignore_ascii_case(one));
    groups.retain(|group| fits(&args.state, &group.state) && fits(&args.kind, &group.kind));
    let groups = match args.names {
        true => {
            let without_offsets = |group: ListedGroup| {
                (
                    group.group.clone(),
                    GroupOffsets {
                        group,
                        committed: None,
                    },
                )
            };
            groups.into_iter().map(without_offsets).collect()
        }
        false => fetch_offsets(client, groups.into_iter()).await,
    };
    let ends = ends_of_groups(client, &groups).await?;
    output.show(&GroupList {
        groups: groups
            .into_values()
            .map(|group| GroupRow::of(group, &ends))
            .collect(),
        names: args.names,
    })
}
