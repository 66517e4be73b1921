//! Promotes, reverts or fails over some topics of a mirror, and waits for their partitions.

use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;
use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorPartition, MirrorTopic};
use strom_operations::mirror_status::{TopicStatus, has_switched, lag_of, not_observed, state_of};
use strom_operations::partition_names::named;
use strom_types::quantity;

use super::direct_writes::{check_none_seen, check_quiet};
use super::names::TopicChoice;
use super::registry::is_registry_topic;
use super::topic_table::topic_table;
use crate::args::TimeSpan;
use crate::exit::Error;
use crate::kafka::admin::mirrors::{CopyState, MIRROR_CHECKS_LEVEL, MirrorAction, MirroredNames};
use crate::kafka::{Client, KafkaError, STROM_VERSION};
use crate::output::{Block, Output, View};
use crate::progress::Progress;
use crate::verbs::features;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Limit of partitions whose reasons are shown.
const REASONS_MAX: usize = 10;
const NOT_COPIED_BACK: &str = "topics that you have created and configs that you have set in this cluster are not copied \
                               back; make these changes in the source cluster, too";

#[derive(Args, Clone, Debug)]
pub(super) struct SwitchArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    pub(super) mirror: String,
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

impl SwitchArgs {
    pub(super) fn of_topics(
        mirror: &str,
        topics: &[String],
        dry_run: bool,
        wait: TimeSpan,
        yes: bool,
    ) -> Self {
        SwitchArgs {
            mirror: mirror.to_owned(),
            topics: TopicChoice::only(topics),
            dry_run,
            wait,
            yes,
        }
    }
}

/// A change of some topics of a mirror.
pub(super) struct Switch<'a> {
    action: MirrorAction,
    topics: Vec<MirrorTopic>,
    pub(super) forwards_writes: bool,
    /// Whether producers must not have written to the source cluster directly for a minute.
    needs_quiet: bool,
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

pub(super) async fn describe(mirror: &str, client: &Client) -> Result<DescribedMirror, KafkaError> {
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
            needs_quiet: false,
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
        has_switched(partition, self.action == MirrorAction::Revert)
    }

    pub(super) fn without_complete_topics(mut self) -> Self {
        let mut topics = std::mem::take(&mut self.topics);
        topics.retain(|topic| !topic.partitions.iter().all(|one| self.is_complete(one)));
        Switch { topics, ..self }
    }

    /// Leaves out the topic of a schema registry, unless it is chosen by its name. It must switch together with the
    /// registry, which writes too rarely for a leader to notice it. `own` is the topic of this cluster's registry.
    pub(super) fn without_registry(mut self, own: &str, output: &mut Output) -> Self {
        let (choice, mirror) = (&self.args.topics, &self.args.mirror);
        let option = if self.action == MirrorAction::Revert {
            " --back"
        } else {
            ""
        };
        self.topics.retain(|topic| {
            let name = topic.topic.as_str();
            let is_left_out = is_registry_topic(name, own) && !choice.names(name);
            if is_left_out {
                output.note(&format!(
                    "{name} is left out, because it belongs to a schema registry: strom mirror move-registry {mirror}{option}"
                ));
            }
            !is_left_out
        });
        self
    }

    /// Makes a promotion depend on a minute without direct writes. Fails if there were some.
    pub(super) async fn when_quiet(mut self) -> Result<Self, Error> {
        if self.topics.is_empty() {
            return Ok(self);
        }
        check_none_seen(&self.topics)?;
        let mut features = features::describe(self.client).await?.features.into_iter();
        let strom = features.find(|one| one.name == STROM_VERSION);
        let Some(strom) = strom.filter(|one| one.supported_max >= MIRROR_CHECKS_LEVEL) else {
            return Err(Error::failed(
                "this version of Strom cannot confirm that no producer writes to the source cluster",
                "upgrade the cluster; or stop the producers there, and add --force",
            ));
        };
        if strom.finalized >= Some(MIRROR_CHECKS_LEVEL) {
            self.action = MirrorAction::PromoteWhenQuiet;
        }
        self.needs_quiet = true;
        Ok(self)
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
        match self.confirm(output).await? {
            true => self.run(output).await,
            false => Ok(()),
        }
    }

    /// Shows the topics. Returns whether to switch them.
    pub(super) async fn confirm(&self, output: &mut Output) -> Result<bool, Error> {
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
            return Ok(false);
        }
        self.send(self.action, true).await?;
        let summary = SwitchedTopics(self.topics.iter().map(TopicStatus::of).collect());
        if self.args.dry_run {
            output.show(&summary)?;
            if self.needs_quiet {
                check_quiet(&self.topics)?;
            }
            return Ok(false);
        }
        output.show_as_note(&summary);
        let count = quantity(self.topics.len(), "topic");
        let plan = format!("to {verb}: {count}");
        match self.forwards_writes {
            true => output.confirm_reversible(&plan, self.args.yes)?,
            false => output.confirm(&plan, self.args.yes)?,
        }
        Ok(true)
    }

    /// Each leader decides only for its partition. Without this wait, a producer that writes to some partitions would
    /// leave its topic partly promoted.
    async fn wait_until_quiet(&self, output: &mut Output) -> Result<(), Error> {
        let (begun, mut topics) = (Instant::now(), self.current_topics().await?);
        let unknown = not_observed(&topics);
        if !unknown.is_empty() {
            output.note(&format!(
                "waiting until the leaders have observed the source cluster for a minute: {}",
                named(&unknown)
            ));
        }
        while !not_observed(&topics).is_empty() && begun.elapsed() < self.args.wait.0 {
            check_none_seen(&topics)?;
            tokio::time::sleep(POLL_INTERVAL).await;
            topics = self.current_topics().await?;
        }
        check_quiet(&topics)
    }

    /// Changes the topics, and waits until all partitions have switched.
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Error> {
        if self.needs_quiet {
            self.wait_until_quiet(output).await?;
        }
        self.send(self.action, false).await?;
        let outcome = self.wait_until_switched(output).await;
        if outcome.is_err() && self.watches_source() {
            self.cancel().await?;
            output.note("cancelled the promotion, except for partitions that were already promoted");
        }
        outcome
    }

    /// Below `MIRROR_CHECKS_LEVEL`, leaders do not look for direct writes while a promotion waits.
    fn watches_source(&self) -> bool {
        self.needs_quiet && self.action == MirrorAction::Promote
    }

    async fn wait_until_switched(&self, output: &mut Output) -> Result<(), Error> {
        let (mirror, [_, doing, done]) = (&self.args.mirror, self.verb());
        let total: usize = self.topics.iter().map(|topic| topic.partitions.len()).sum();
        let count = |partitions: usize| u64::try_from(partitions).unwrap_or(u64::MAX);
        let mut progress = Progress::new(doing, Some(count(total)), output).of("partitions");
        let (begun, mut left) = (Instant::now(), total);
        let open = loop {
            let topics = self.current_topics().await?;
            let open = self.open_partitions(&topics);
            if self.watches_source() && !open.is_empty() {
                check_quiet(&topics)?;
            }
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
            if self.action == MirrorAction::Revert {
                output.note(NOT_COPIED_BACK);
            }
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

    async fn current_topics(&self) -> Result<Vec<MirrorTopic>, KafkaError> {
        let mut topics = describe(&self.args.mirror, self.client).await?.mirror_topics;
        topics.retain(|topic| self.topics.iter().any(|chosen| chosen.topic == topic.topic));
        Ok(topics)
    }

    fn open_partitions(&self, topics: &[MirrorTopic]) -> Vec<OpenPartition> {
        let open = topics.iter().flat_map(|topic| {
            let open = topic.partitions.iter().filter(|one| !self.is_complete(one));
            open.map(|one| OpenPartition::of(&topic.topic, one))
        });
        open.collect()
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
