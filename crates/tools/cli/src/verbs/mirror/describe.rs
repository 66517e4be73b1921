//! `strom mirror describe`: shows how far mirrors are, and what they wait for.

use clap::Args;
use serde::Serialize;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorGroup};
use strom_operations::mirror_status::{
    TopicStatus, is_copied, lag_of, not_observed, state_name, state_of, topics, written_directly,
};
use strom_operations::partition_names::named;
use strom_types::quantity;

use super::topic_table::topic_table;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::mirrors::CopyState;
use crate::output::{Block, Output, View, or_dash};

/// Show the topics, groups and problems of mirrors
#[derive(Args, Clone, Debug)]
pub(crate) struct DescribeArgs {
    /// Names of mirrors [default: all]
    #[arg(value_name = "NAME")]
    mirrors: Vec<String>,
    /// Also show each partition that is not complete, and what it waits for
    #[arg(long)]
    partitions: bool,
}

#[derive(Serialize)]
#[serde(transparent)]
struct Mirrors(Vec<Mirror>);

#[derive(Serialize)]
struct Mirror {
    name: String,
    forwards_writes: bool,
    is_standby: bool,
    /// Null until the cluster has stored it.
    source_cluster_id: Option<String>,
    topics: Vec<TopicStatus>,
    /// Topics to which producers wrote at the source in the last minute.
    written_directly: Vec<String>,
    /// Topics for which that is not known yet.
    not_observed: Vec<String>,
    groups: Groups,
    problems: Vec<Problem>,
    /// Null without --partitions.
    partitions: Option<Vec<Partition>>,
}

#[derive(Serialize)]
struct Groups {
    /// Groups of the source cluster.
    total: usize,
    /// Those that have had members here. Their offsets no longer follow the source cluster.
    here: usize,
    /// Those whose members cannot join here yet.
    waiting: Vec<WaitingGroup>,
    /// Those that have members both here and in the source cluster.
    on_both_sides: Vec<Group>,
}

#[derive(Serialize)]
struct Group {
    group: String,
    /// Null if it is unknown.
    group_type: Option<String>,
}

#[derive(Serialize)]
struct WaitingGroup {
    #[serde(flatten)]
    group: Group,
    waits_for: String,
}

#[derive(Serialize)]
struct Problem {
    broker: i32,
    /// A topic or group; null for the whole mirror.
    subject: Option<String>,
    message: String,
}

#[derive(Serialize)]
struct Partition {
    topic: String,
    partition: i32,
    state: &'static str,
    end_offset: i64,
    source_end_offset: i64,
    lag_records: Option<i64>,
    detail: String,
}

pub(super) async fn run(args: &DescribeArgs, client: &Client, output: &mut Output) -> Result<(), Error> {
    let names = Some(args.mirrors.as_slice()).filter(|names| !names.is_empty());
    let mirrors = client.describe_mirrors(names).await?;
    if mirrors.is_empty() {
        output.note("there are no mirrors");
    }
    let mirrors = mirrors.iter().map(|mirror| Mirror::of(mirror, args.partitions));
    output.show(&Mirrors(mirrors.collect()))
}

impl Mirror {
    fn of(mirror: &DescribedMirror, with_partitions: bool) -> Self {
        let waiting = mirror
            .mirror_groups
            .iter()
            .filter(|group| !group.waits_for.is_empty());
        let waiting = waiting.map(|group| WaitingGroup {
            group: Group::of(group),
            waits_for: group.waits_for.to_string(),
        });
        let on_both_sides = mirror.mirror_groups.iter().filter(|group| group.is_on_both_sides);
        let problems = mirror.problems.iter().map(|problem| Problem {
            broker: problem.broker_id,
            subject: Some(problem.subject.to_string()).filter(|subject| !subject.is_empty()),
            message: problem.message.to_string(),
        });
        Mirror {
            name: mirror.name.to_string(),
            forwards_writes: mirror.forward_writes,
            is_standby: mirror.is_standby,
            source_cluster_id: mirror.source_cluster_id.as_deref().map(str::to_owned),
            topics: topics(mirror),
            written_directly: written_directly(&mirror.mirror_topics),
            not_observed: not_observed(&mirror.mirror_topics),
            groups: Groups {
                total: mirror.mirror_groups.len(),
                here: mirror.mirror_groups.iter().filter(|group| group.is_here).count(),
                waiting: waiting.collect(),
                on_both_sides: on_both_sides.map(Group::of).collect(),
            },
            problems: problems.collect(),
            partitions: with_partitions.then(|| partitions(mirror)),
        }
    }

    fn heading(&self) -> String {
        let kind = match (self.forwards_writes, self.is_standby) {
            (true, _) => ", forwards writes",
            (false, true) => ", standby",
            (false, false) => "",
        };
        let source = self
            .source_cluster_id
            .as_ref()
            .map(|id| format!(", source cluster {id}"));
        format!("mirror {}{kind}{}", self.name, source.unwrap_or_default())
    }

    fn blocks(&self) -> Vec<Block> {
        let mut blocks = vec![Block::Line(self.heading()), topic_table(&self.topics)];
        if let Some(partitions) = &self.partitions {
            blocks.push(Block::table(
                &["PARTITION", "STATE", "END", "SOURCE END", "DETAIL"],
                partitions.iter().map(Partition::cells).collect(),
            ));
        }
        if self.forwards_writes && !self.written_directly.is_empty() {
            let topics = named(&self.written_directly);
            blocks.push(Block::Line(format!(
                "producers still use the source cluster for: {topics}"
            )));
        }
        if self.forwards_writes && !self.not_observed.is_empty() {
            let topics = named(&self.not_observed);
            blocks.push(Block::Line(format!(
                "it is not known yet whether producers still use the source cluster for: {topics}"
            )));
        }
        let Groups {
            total, here, waiting, ..
        } = &self.groups;
        blocks.push(Block::Line(format!("groups: {here} of {total} have begun here")));
        let waiting = waiting
            .iter()
            .map(|one| format!("  {} waits for {}", one.group.label(), one.waits_for));
        blocks.extend(waiting.map(Block::Line));
        blocks.extend(self.warnings().into_iter().map(Block::Line));
        blocks
    }

    fn warnings(&self) -> Vec<String> {
        let on_both_sides = self.groups.on_both_sides.iter().map(|group| {
            format!(
                "{} has members in both clusters and may process records twice. Stop its members in one cluster.",
                group.label()
            )
        });
        let missed = self
            .topics
            .iter()
            .filter(|topic| topic.missed_records > 0)
            .map(|topic| {
                format!(
                    "{}: the source deleted {} before they were copied",
                    topic.topic,
                    quantity(topic.missed_records, "record")
                )
            });
        let late = self
            .topics
            .iter()
            .filter(|topic| topic.late_records > 0)
            .map(|topic| {
                format!(
                    "{}: {} written to the source after the promotion; see strom mirror append-late",
                    topic.topic,
                    quantity(topic.late_records, "record")
                )
            });
        let problems = self.problems.iter().map(|problem| {
            let subject = problem.subject.as_ref().map(|subject| format!("{subject}: "));
            format!(
                "broker {}: {}{}",
                problem.broker,
                subject.unwrap_or_default(),
                problem.message
            )
        });
        on_both_sides.chain(missed).chain(late).chain(problems).collect()
    }
}

impl Group {
    fn of(group: &MirrorGroup) -> Self {
        Group {
            group: group.group_id.to_string(),
            group_type: group.group_type.as_deref().map(str::to_owned),
        }
    }

    fn label(&self) -> String {
        match &self.group_type {
            Some(group_type) => format!("{} ({group_type} group)", self.group),
            None => self.group.clone(),
        }
    }
}

impl View for Mirrors {
    fn blocks(&self) -> Vec<Block> {
        self.0.iter().flat_map(Mirror::blocks).collect()
    }
}

impl Partition {
    fn cells(&self) -> Vec<String> {
        let known = |offset: i64| or_dash(Some(offset).filter(|offset| *offset >= 0));
        vec![
            format!("{}-{}", self.topic, self.partition),
            self.state.to_owned(),
            known(self.end_offset),
            known(self.source_end_offset),
            self.detail.clone(),
        ]
    }
}

/// The partitions that are still copied, or have diverged.
fn partitions(mirror: &DescribedMirror) -> Vec<Partition> {
    let topics = mirror.mirror_topics.iter();
    let all = topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let incomplete =
        all.filter(|(_, partition)| is_copied(partition) || state_of(partition) != CopyState::Promoted);
    let described = incomplete.map(|(topic, partition)| Partition {
        topic: topic.topic.to_string(),
        partition: partition.partition_index,
        state: state_name(state_of(partition)),
        end_offset: partition.end_offset,
        source_end_offset: partition.source_end_offset,
        lag_records: lag_of(partition),
        detail: partition.detail.to_string(),
    });
    described.collect()
}
