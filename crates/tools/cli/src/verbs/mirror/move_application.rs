//! `strom mirror move`: takes the application of one group to this cluster, or back to the source cluster.

mod plan;
mod report;
mod step;
mod survey;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use clap::Args;
use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;
use strom_types::quantity;

use self::plan::{ApplicationPlan, MoveOptions, NameSet};
use self::report::MoveReport;
use self::step::{MoveStatus, MoveStep, next_step};
use super::names::NameFilter;
use super::registry::{is_registry_topic, registry_topic};
use super::source::{SourceArgs, SourceCluster, is_internal};
use super::switch::{Switch, SwitchArgs, describe};
use crate::args::{ConnectionArgs, TimeSpan};
use crate::exit::Error;
use crate::kafka::KafkaError;
use crate::kafka::admin::mirrors::MirrorAction;
use crate::output::Output;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Move the application of a group to this cluster, or back to the source cluster
///
/// The command finds the topics and transactional ids of the application, and shows its plan. It asks you to stop the
/// application if that is necessary, promotes or reverts the topics that it writes to, and reports when you can start
/// it with its new address. If it is interrupted, run it again.
#[derive(Args, Clone, Debug)]
pub(crate) struct MoveArgs {
    /// Name of the mirror
    #[arg(value_name = "NAME")]
    mirror: String,
    /// Group of the application; for Kafka Streams, its application.id
    #[arg(long, value_name = "GROUP")]
    group: String,
    /// Move the application back to the source cluster
    #[arg(long)]
    back: bool,
    /// Further topics that it writes to, as regular expressions for whole names, comma-separated
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    topics: Vec<String>,
    /// Further transactional ids of the application
    #[arg(long, value_name = "REGEX", value_delimiter = ',')]
    transactional_ids: Vec<String>,
    /// Confirm that it needs no other topics and transactional ids than those in the plan
    #[arg(long)]
    no_others: bool,
    /// Show the plan and the next step without changing anything
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for the application and its topics
    #[arg(long, value_name = "TIME", default_value = "10m")]
    wait: TimeSpan,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    source: SourceArgs,
}

/// One run of the command. It stores nothing, and derives each step from the state of both clusters.
struct ApplicationMove<'a> {
    args: &'a MoveArgs,
    source: SourceCluster,
    /// This cluster is read in the same way as the source, because an application can leave either.
    here: SourceCluster,
    /// Only `move-registry` switches this topic.
    registry_topic: String,
    begun: Instant,
    /// Since when this run has seen the application stopped.
    stopped_at: Option<Instant>,
}

pub(super) async fn run(args: &MoveArgs, connect: &ConnectionArgs, output: &mut Output) -> Result<(), Error> {
    let here = SourceCluster::here(connect);
    let mut application = ApplicationMove {
        args,
        source: args.source.cluster(&args.mirror, connect).await?,
        registry_topic: registry_topic(&here.client).await?,
        here,
        begun: Instant::now(),
        stopped_at: None,
    };
    Box::pin(application.run(output)).await
}

impl ApplicationMove<'_> {
    /// Makes a new plan after each wait, because the application may have written to other topics meanwhile.
    async fn run(&mut self, output: &mut Output) -> Result<(), Error> {
        let mut confirmed: Option<NameSet> = None;
        loop {
            let plan = Box::pin(self.plan()).await?;
            let status = Box::pin(self.status(&plan)).await?;
            let step = next_step(&plan, &status);
            let report = MoveReport::new(&plan, &status, &step);
            if let MoveStep::Refuse { reason, hint } = step {
                output.show(&report)?;
                return Err(Error::failed(reason, hint));
            }
            if self.args.dry_run || matches!(step, MoveStep::Finish(_)) {
                return output.show(&report);
            }
            let topics = plan.topics_to_switch(&status.mirror);
            if !confirmed.as_ref().is_some_and(|known| topics.is_subset(known)) {
                output.show_as_note(&report.without_step());
                self.confirm(&plan, &topics, output)?;
                confirmed = Some(topics.clone());
            }
            match step {
                MoveStep::Wait(reason) => Box::pin(self.wait(&plan, reason, output)).await?,
                _ => Box::pin(self.switch(topics, output)).await?,
            }
        }
    }

    /// The cluster that the application leaves, and the one that it moves to.
    fn clusters(&self) -> (&SourceCluster, &SourceCluster) {
        match self.args.back {
            true => (&self.here, &self.source),
            false => (&self.source, &self.here),
        }
    }

    fn is_registry_topic(&self, topic: &str) -> bool {
        is_registry_topic(topic, &self.registry_topic)
    }

    async fn mirror(&self) -> Result<DescribedMirror, KafkaError> {
        let mut mirror = describe(&self.args.mirror, &self.here.client).await?;
        mirror
            .mirror_topics
            .retain(|one| !self.is_registry_topic(&one.topic));
        Ok(mirror)
    }

    async fn plan(&self) -> Result<ApplicationPlan, Error> {
        let (args, mirror) = (self.args, self.mirror().await?);
        check_mirror(args, &mirror)?;
        let mut copied = NameSet::from_iter(mirror.mirror_topics.iter().map(|one| one.topic.to_string()));
        if !args.back {
            // A new mirror does not list its topics yet.
            let views = self.source.client.all_topics().await?;
            let selected = NameFilter::of_mirror(&mirror.topics, &mirror.excluded_topics)?;
            let names = views.into_iter().filter(|view| !is_internal(view));
            let names = names.map(|view| view.name);
            copied.extend(names.filter(|name| selected.selects(name) && !self.is_registry_topic(name)));
        }
        let (from, to) = self.clusters();
        let origin = Box::pin(survey::cluster(from, &args.group, &copied, mirror.forward_writes)).await?;
        let destination = Box::pin(survey::cluster(to, &args.group, &copied, mirror.forward_writes)).await?;
        let ids = NameSet::from_iter(origin.writers.keys().chain(destination.writers.keys()).cloned());
        let request = MoveOptions {
            group: args.group.clone(),
            is_back: args.back,
            topics: chosen(&args.topics, &copied, "topic of the mirror", false)?,
            transactional_ids: chosen(
                &args.transactional_ids,
                &ids,
                "transactional id",
                !origin.hidden.is_empty(),
            )?,
            is_transactional: !args.transactional_ids.is_empty(),
            has_no_others: args.no_others,
            copied,
        };
        Ok(ApplicationPlan::new(request, &mirror, &origin, &destination))
    }

    async fn status(&mut self, plan: &ApplicationPlan) -> Result<MoveStatus, KafkaError> {
        let ((from, to), group) = (self.clusters(), &self.args.group);
        let origin = Box::pin(survey::group_activity(&from.client, group)).await?;
        let repeated_records = match self.args.back && origin.is_share {
            true => Box::pin(survey::repeated_records(&from.client, group)).await?,
            false => Some(0),
        };
        let mut status = MoveStatus {
            destination: Box::pin(survey::group_activity(&to.client, group)).await?,
            open_transactions: Box::pin(survey::open_transactions(from, &plan.transactional_ids)).await?,
            mirror: self.mirror().await?,
            stopped_for: Duration::ZERO,
            origin,
            repeated_records,
        };
        match status.has_stopped() {
            true => status.stopped_for = self.stopped_at.get_or_insert_with(Instant::now).elapsed(),
            false => self.stopped_at = None,
        }
        Ok(status)
    }

    /// Asks before the application is stopped, so that it does not stay down for an answer.
    fn confirm(&self, plan: &ApplicationPlan, topics: &NameSet, output: &mut Output) -> Result<(), Error> {
        let question = format!("to {}: {}", plan.verb(), quantity(topics.len(), "topic"));
        match (topics.is_empty(), plan.forwards_writes) {
            (true, _) => Ok(()),
            (false, true) => output.confirm_reversible(&question, self.args.yes),
            (false, false) => output.confirm(&question, self.args.yes),
        }
    }

    /// Returns when there is nothing to wait for. Prints each new reason.
    async fn wait(
        &mut self,
        plan: &ApplicationPlan,
        mut reason: String,
        output: &mut Output,
    ) -> Result<(), Error> {
        output.note(&reason);
        while self.begun.elapsed() < self.args.wait.0 {
            tokio::time::sleep(POLL_INTERVAL).await;
            let status = Box::pin(self.status(plan)).await?;
            let MoveStep::Wait(current) = next_step(plan, &status) else {
                return Ok(());
            };
            if current != reason {
                output.note(&current);
                reason = current;
            }
        }
        Err(Error::failed(
            format!("the application cannot start yet: {reason}"),
            format!(
                "run the command again; strom mirror describe {} shows details",
                self.args.mirror
            ),
        ))
    }

    async fn switch(&self, topics: NameSet, output: &mut Output) -> Result<(), Error> {
        let (args, topics) = (self.args, Vec::from_iter(topics));
        let switch_args = SwitchArgs::of_topics(&args.mirror, &topics, false, args.wait, true);
        let action = match args.back {
            true => MirrorAction::Revert,
            false => MirrorAction::Promote,
        };
        let mut switch = Switch::of(action, &switch_args, &self.here.client).await?;
        if !args.back {
            switch = switch.when_quiet().await?;
        }
        Box::pin(switch.run(output)).await
    }
}

/// Fails if this mirror cannot move the group at all.
fn check_mirror(args: &MoveArgs, mirror: &DescribedMirror) -> Result<(), Error> {
    let (name, group) = (&args.mirror, &args.group);
    let (reason, hint) = if mirror.is_standby {
        (
            format!("the mirror {name} is a standby, so its groups start only after a failover"),
            "strom mirror alter makes it an ordinary mirror",
        )
    } else if !NameFilter::of_mirror(&mirror.groups, &mirror.excluded_groups)?.selects(group) {
        (
            format!("the mirror {name} does not copy the group {group}"),
            "use a mirror whose --groups select it",
        )
    } else if args.back && !mirror.forward_writes {
        (
            format!("the mirror {name} copies no records and offsets back"),
            "only a mirror with --forward-writes can move an application back",
        )
    } else {
        return Ok(());
    };
    Err(Error::failed(reason, hint))
}

/// The names that the patterns select. A pattern without a match is misspelled, unless names are hidden.
fn chosen(patterns: &[String], names: &NameSet, kind: &str, has_hidden: bool) -> Result<NameSet, Error> {
    if patterns.is_empty() {
        return Ok(NameSet::new());
    }
    let filter = NameFilter::new(patterns, &[])?;
    let unmatched = filter.unmatched(names.iter().map(String::as_str));
    match unmatched.is_empty() || has_hidden {
        true => Ok(names
            .iter()
            .filter(|name| filter.selects(name))
            .cloned()
            .collect()),
        false => Err(Error::Usage(format!(
            "no {kind} matches {}",
            unmatched.join(", ")
        ))),
    }
}
