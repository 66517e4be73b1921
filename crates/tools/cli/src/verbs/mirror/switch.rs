//! Promotes, reverts or fails over some topics of a mirror, and waits for their partitions.

use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};
use strom_operations::mirror_status::{TopicStatus, lag_of, state_of};
use strom_types::quantity;

use super::names::TopicChoice;
use super::topic_table::topic_table;
use crate::args::TimeSpan;
use crate::exit::Error;
use crate::kafka::admin::mirrors::{CopyState, MirrorAction, MirroredNames};
use crate::kafka::{Client, KafkaError};
use crate::output::{Block, Output, View};
use crate::progress::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Limit of partitions whose reasons are shown.
const REASONS_MAX: usize = 10;

#[derive(Args, Clone, Debug)]
pub(super) struct SwitchArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    #[command(flatten)]
    topics: TopicChoice,
    /// Show the topics without changing them
    #[arg(long)]
    pub(super) dry_run: bool,
    /// How long to wait until all partitions have switched
    #[arg(long, value_name = "TIME", default_value = "5m")]
    wait: TimeSpan,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,
}

/// A change of some topics of a mirror.
pub(super) struct Switch<'a> {
    action: MirrorAction,
    topics: Vec<MirrorTopic>,
    forwards_writes: bool,
    /// Patterns that match no topic.
    unmatched: Vec<String>,
    args: &'a SwitchArgs,
    client: &'a Client,
}

/// A partition that has not switched yet.
struct OpenPartition {
    has_failed: bool,
    /// What it waits for, or why it has failed.
    reason: String,
}

#[derive(Serialize)]
#[serde(transparent)]
struct SwitchedTopics(Vec<TopicStatus>);

impl View for SwitchedTopics {
    fn blocks(&self) -> Vec<Block> {
        vec![topic_table(&self.0)]
    }
}

async fn describe(mirror: &str, client: &Client) -> Result<DescribedMirror, KafkaError> {
    let names = [mirror.to_owned()];
    let found = client.describe_mirrors(Some(&names)).await?.into_iter().next();
    Ok(found.unwrap_or_default())
}

impl<'a> Switch<'a> {
    pub(super) async fn of(
        action: MirrorAction,
        args: &'a SwitchArgs,
        client: &'a Client,
    ) -> Result<Self, Error> {
        let (filter, mirror) = (args.topics.filter()?, &args.mirror);
        let described = describe(mirror, client).await?;
        let mut topics = described.mirror_topics;
        let unmatched = filter.unmatched(topics.iter().map(|topic| topic.topic.as_str()));
        topics.retain(|topic| filter.selects(&topic.topic));
        if topics.is_empty() {
            return Err(Error::failed(
                format!("no topic of the mirror {mirror} matches"),
                format!("strom mirror describe {mirror}"),
            ));
        }
        Ok(Switch {
            action,
            topics,
            forwards_writes: described.forward_writes,
            unmatched,
            args,
            client,
        })
    }

    pub(super) fn topics(&self) -> &[MirrorTopic] {
        &self.topics
    }

    /// The infinitive, the present participle and the past participle.
    fn verb(&self) -> [&'static str; 3] {
        match self.action {
            MirrorAction::Revert => ["revert", "reverting", "reverted"],
            _ => ["promote", "promoting", "promoted"],
        }
    }

    fn is_complete(&self, partition: &MirrorPartition) -> bool {
        match state_of(partition) {
            CopyState::Copying | CopyState::Failed => self.action == MirrorAction::Revert,
            CopyState::Promoted | CopyState::Diverged => self.action != MirrorAction::Revert,
            CopyState::Promoting | CopyState::FailingOver | CopyState::Reverting => false,
        }
    }

    pub(super) fn without_complete_topics(mut self) -> Self {
        let mut topics = std::mem::take(&mut self.topics);
        topics.retain(|topic| !topic.partitions.iter().all(|one| self.is_complete(one)));
        Switch { topics, ..self }
    }

    async fn send(&self, action: MirrorAction, validate_only: bool) -> Result<(), KafkaError> {
        let names = MirroredNames {
            topics: self.topics.iter().map(|topic| topic.topic.to_string()).collect(),
            ..MirroredNames::default()
        };
        let mirror = &self.args.mirror;
        self.client
            .alter_mirror(mirror, action, &names, validate_only)
            .await
    }

    pub(super) async fn cancel(&self) -> Result<(), KafkaError> {
        self.send(MirrorAction::Cancel, false).await
    }

    /// Shows the topics, and switches them unless this is a dry run.
    pub(super) async fn confirm_and_run(&self, output: &mut Output) -> Result<(), Error> {
        let [verb, ..] = self.verb();
        if !self.unmatched.is_empty() {
            output.note(&format!(
                "no topic of the mirror matches {}",
                self.unmatched.join(", ")
            ));
        }
        if self.topics.is_empty() {
            output.note(match self.action {
                MirrorAction::Revert => "none of the chosen topics is promoted",
                _ => "all chosen topics are promoted already",
            });
            return Ok(());
        }
        self.send(self.action, true).await?;
        let summary = SwitchedTopics(self.topics.iter().map(TopicStatus::of).collect());
        if self.args.dry_run {
            return output.show(&summary);
        }
        output.show_as_note(&summary);
        let count = quantity(self.topics.len(), "topic");
        let plan = format!("to {verb}: {count}");
        match self.forwards_writes {
            true => output.confirm_reversible(&plan, self.args.yes)?,
            false => output.confirm(&plan, self.args.yes)?,
        }
        self.run(output).await
    }

    /// Changes the topics, and waits until all partitions have switched.
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Error> {
        self.send(self.action, false).await?;
        let (mirror, [_, doing, done]) = (&self.args.mirror, self.verb());
        let total: usize = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        let count = |partitions: usize| u64::try_from(partitions).unwrap_or(u64::MAX);
        let mut progress = Progress::new(doing, Some(count(total)), output).of("partitions");
        let (begun, mut left) = (Instant::now(), total);
        let open = loop {
            let open = self.open_partitions().await?;
            progress.add(count(left.saturating_sub(open.len())), 0, output);
            left = left.min(open.len());
            if open.iter().all(|one| one.has_failed) || begun.elapsed() >= self.args.wait.0 {
                break open;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        progress.finish();
        for partition in open.iter().take(REASONS_MAX) {
            output.note(&partition.reason);
        }
        let partitions = quantity(open.len(), "partition");
        if open.is_empty() {
            output.note(&format!("{done} {}", quantity(self.topics.len(), "topic")));
            return Ok(());
        }
        if open.iter().all(|one| one.has_failed) {
            let advice = match self.action {
                MirrorAction::Revert => format!(
                    "strom mirror promote {mirror} promotes the other partitions of these topics again"
                ),
                _ => format!("strom mirror failover {mirror} keeps the records that are here"),
            };
            return Err(Error::failed(format!("{partitions} cannot be {done}"), advice));
        }
        Err(Error::failed(
            format!("the cluster is still {doing} {partitions} of {total}"),
            format!("strom mirror describe {mirror} --partitions shows what they wait for"),
        ))
    }

    async fn open_partitions(&self) -> Result<Vec<OpenPartition>, KafkaError> {
        let mut topics = describe(&self.args.mirror, self.client).await?.mirror_topics;
        topics.retain(|topic| self.topics.iter().any(|chosen| chosen.topic == topic.topic));
        let open = topics.iter().flat_map(|topic| {
            let open = topic.partitions.iter().filter(|one| !self.is_complete(one));
            open.map(|one| OpenPartition::of(&topic.topic, one))
        });
        Ok(open.collect())
    }
}

impl OpenPartition {
    fn of(topic: &str, partition: &MirrorPartition) -> Self {
        let MirrorPartition {
            partition_index,
            detail,
            ..
        } = partition;
        let behind = lag_of(partition).filter(|lag| *lag > 0);
        let behind = behind.map(|lag| format!(", {} behind", quantity(lag, "record")));
        OpenPartition {
            has_failed: matches!(state_of(partition), CopyState::Failed | CopyState::Diverged),
            reason: format!(
                "{topic}-{partition_index}: {detail}{}",
                behind.unwrap_or_default()
            ),
        }
    }
}
