//! The plan of a recovery and the steps after it, for people and programs.

use std::collections::BTreeMap;

use serde::Serialize;
use strom_proto::v1;
use strom_proto::v1::partition_risk::Kind;
use strom_types::quantity;

use crate::output::{Block, View, joined};

const NOTHING_TO_RECOVER: &str = "There is nothing to recover: a controller is active, and no running broker has reported newer \
    metadata. If topics are missing, start the brokers, and run the command again. For partitions without a leader, run \
    `strom topic elect-leader TOPIC --unclean`.";

#[derive(Serialize)]
pub(super) struct RecoveryReport<'a> {
    recovered: bool,
    /// `None` if there is nothing to recover.
    plan: Option<RecoveryPlan<'a>>,
}

#[derive(Serialize)]
struct RecoveryPlan<'a> {
    source: &'a str,
    index: u64,
    topics: u32,
    partitions: u32,
    controllers: &'a [i32],
    brokers: &'a [i32],
    lost_brokers: &'a [i32],
    risks: Vec<PartitionRisk<'a>>,
    recreated_topics: &'a [String],
    lacks_metadata: bool,
    backup_error: Option<&'a str>,
}

#[derive(Serialize)]
struct PartitionRisk<'a> {
    topic: &'a str,
    partition: i32,
    kind: RiskKind,
    /// The broker with the best log, and the end of that log.
    broker_id: Option<i32>,
    end_offset: Option<i64>,
}

/// The worst comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum RiskKind {
    NoLog,
    Incomplete,
    Offline,
    Unconfirmed,
}

impl RiskKind {
    fn explanation(self) -> &'static str {
        match self {
            Self::NoLog => "will stay offline, because no replica has survived",
            Self::Incomplete => {
                "will lose the records that the best surviving replica lacks. It was not in sync"
            }
            Self::Offline => {
                "will stay offline, because no surviving replica was in sync. --accept-loss elects the best one"
            }
            Self::Unconfirmed => {
                "may lack the last records, if the surviving replicas were cut off before the others were lost"
            }
        }
    }
}

impl<'a> PartitionRisk<'a> {
    fn of(risk: &'a v1::PartitionRisk) -> Self {
        PartitionRisk {
            topic: &risk.topic,
            partition: risk.partition,
            kind: match risk.kind() {
                Kind::Offline if risk.broker_id.is_none() => RiskKind::NoLog,
                Kind::Offline => RiskKind::Offline,
                Kind::Incomplete => RiskKind::Incomplete,
                Kind::Unconfirmed => RiskKind::Unconfirmed,
            },
            broker_id: risk.broker_id,
            end_offset: risk.broker_id.and(Some(risk.end_offset)),
        }
    }
}

impl<'a> RecoveryReport<'a> {
    pub(super) fn proposed(plan: Option<&'a v1::RecoveryPlan>) -> Self {
        RecoveryReport {
            recovered: false,
            plan: plan.map(RecoveryPlan::of),
        }
    }

    pub(super) fn completed(plan: Option<&'a v1::RecoveryPlan>) -> Self {
        RecoveryReport {
            recovered: plan.is_some(),
            plan: plan.map(RecoveryPlan::of),
        }
    }
}

impl View for RecoveryReport<'_> {
    fn blocks(&self) -> Vec<Block> {
        let lines = match &self.plan {
            None => vec![NOTHING_TO_RECOVER.to_owned()],
            Some(plan) if self.recovered => plan.next_steps(),
            Some(plan) => [plan.nodes(), plan.metadata_losses(), plan.record_losses()].join(&String::new()),
        };
        lines.into_iter().map(Block::Line).collect()
    }
}

impl<'a> RecoveryPlan<'a> {
    fn of(plan: &'a v1::RecoveryPlan) -> Self {
        RecoveryPlan {
            source: &plan.source,
            index: plan.index,
            topics: plan.topics,
            partitions: plan.partitions,
            controllers: &plan.controllers,
            brokers: &plan.brokers,
            lost_brokers: &plan.lost_brokers,
            risks: plan.risks.iter().map(PartitionRisk::of).collect(),
            recreated_topics: &plan.recreated_topics,
            lacks_metadata: plan.lacks_metadata,
            backup_error: Some(plan.backup_error.as_str()).filter(|error| !error.is_empty()),
        }
    }

    fn nodes(&self) -> Vec<String> {
        let mut lines = vec![
            format!("Newest metadata: {}, up to entry {}", self.source, self.index),
            format!("Topics: {}, partitions: {}", self.topics, self.partitions),
            format!("Voters of the new quorum: {}", joined(self.controllers)),
            format!("Running brokers: {}", joined(self.brokers)),
        ];
        if !self.lost_brokers.is_empty() {
            lines.push(format!(
                "Brokers whose disks are lost: {}",
                joined(self.lost_brokers)
            ));
        }
        lines
    }

    fn metadata_losses(&self) -> Vec<String> {
        let mut lines =
            vec!["Changes of topics, configs, users and ACLs that no survivor has seen are lost.".to_owned()];
        if self.lacks_metadata {
            lines.push(
                "A broker or the object store shows newer metadata, but has no copy of it. Those changes are lost, too, and so \
                 are records that only newer disks had."
                    .to_owned(),
            );
        }
        if let Some(error) = self.backup_error {
            lines.push(format!(
                "The backup may have newer metadata, but cannot be read: {error}"
            ));
        }
        if !self.recreated_topics.is_empty() {
            lines.push(format!(
                "Missing partitions of these topics are created from their logs: {}. Missing topics lose their configs, and get \
                 unlimited retention. Check their numbers of partitions, because empty ones leave no trace.",
                self.recreated_topics.join(", ")
            ));
        }
        lines
    }

    fn record_losses(&self) -> Vec<String> {
        let mut kinds: BTreeMap<RiskKind, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for risk in &self.risks {
            let topics = kinds.entry(risk.kind).or_default();
            topics.entry(risk.topic).or_default().push(risk.partition);
        }
        let mut lines = Vec::new();
        for (kind, topics) in kinds {
            let count: usize = topics.values().map(Vec::len).sum();
            lines.push(format!(
                "{} {}:",
                quantity(count, "partition"),
                kind.explanation()
            ));
            lines.extend(
                topics
                    .iter()
                    .map(|(topic, partitions)| format!("- {topic}: {}", ranges(partitions))),
            );
        }
        if !self.lacks_metadata
            && u32::try_from(self.risks.len()).is_ok_and(|at_risk| at_risk < self.partitions)
        {
            let all = if lines.is_empty() { "All" } else { "All other" };
            lines.push(format!(
                "{all} partitions keep every record that was acknowledged with acks=all."
            ));
        }
        lines
    }

    fn next_steps(&self) -> Vec<String> {
        let mut steps = vec![
            "Check the cluster: strom cluster health",
            "Start lost nodes with empty disks. Controllers that return with their old disks must reach a recovered one, \
             or they can form a second cluster. Running controllers regain their votes by themselves. Unless \
             controller.quorum.auto.join.enable is set, add later ones: strom quorum add ID",
        ];
        if self
            .risks
            .iter()
            .any(|risk| matches!(risk.kind, RiskKind::Offline | RiskKind::NoLog))
        {
            steps.push(
                "Bring back the disks of offline partitions if you can. Then elect their best logs: strom topic elect-leader \
                 TOPIC --unclean",
            );
        }
        steps.push(
            "Check the latest changes of retention, users and ACLs. Then run: strom cluster safe-mode off",
        );
        let mut lines = vec![format!(
            "The cluster is recovered from the metadata of {}. Safe mode is on, so nothing expires. Next steps:",
            self.source
        )];
        lines.extend(
            steps
                .iter()
                .zip(1..)
                .map(|(step, number)| format!("{number}. {step}")),
        );
        lines
    }
}

/// Such as `0-2, 7`.
fn ranges(partitions: &[i32]) -> String {
    let runs = partitions.chunk_by(|one, next| one.checked_add(1) == Some(*next));
    let texts = runs.map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => joined(single),
    });
    Vec::from_iter(texts).join(", ")
}
