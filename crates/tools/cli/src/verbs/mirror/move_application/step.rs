//! Decides the next step of a move from its plan and the current state of both clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_kafka_codec::messages::describe_mirrors_response::{DescribedMirror, MirrorTopic};
use strom_operations::mirror_status::{TopicStatus, written_directly};

use super::plan::{ApplicationPlan, NameSet, listed};
use crate::kafka::TopicPartition;
use crate::kafka::admin::share_groups::SharePosition;
use crate::kafka::consume::offsets::Offsets;

/// A leader notices a direct write only when it copies it, and a MIRRORING topic can be 10 seconds behind.
const NOTICE_DELAY: Duration = Duration::from_secs(15);

/// A group in one cluster.
#[derive(Debug, Default)]
pub(super) struct GroupActivity {
    pub(super) has_members: bool,
    pub(super) is_share: bool,
    pub(super) offsets: Offsets,
    pub(super) assigned_topics: NameSet,
}

#[derive(Debug, Default)]
pub(super) struct MoveStatus {
    pub(super) mirror: DescribedMirror,
    /// In the cluster that the application leaves.
    pub(super) origin: GroupActivity,
    pub(super) destination: GroupActivity,
    /// The application's transactional ids with an open transaction.
    pub(super) open_transactions: NameSet,
    /// For how long the application is known to have been stopped.
    pub(super) stopped_for: Duration,
    /// Finished records that a share group would get again. `None` = unknown.
    pub(super) repeated_records: Option<i64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum MoveStep {
    Refuse {
        reason: String,
        hint: String,
    },
    Wait(String),
    /// Promote or revert the topics of the plan.
    Switch,
    /// Only the operator has something left to do.
    Finish(String),
}

impl MoveStatus {
    pub(super) fn has_stopped(&self) -> bool {
        !self.origin.has_members && self.open_transactions.is_empty()
    }

    pub(super) fn topic_states(&self) -> BTreeMap<&str, &'static str> {
        let topics = self.mirror.mirror_topics.iter();
        topics
            .map(|one| (one.topic.as_str(), TopicStatus::of_copy(one).state))
            .collect()
    }
}

pub(super) fn next_step(plan: &ApplicationPlan, status: &MoveStatus) -> MoveStep {
    check_plan(plan)
        .or_else(|| check_topics(plan, status))
        .or_else(|| check_stopped(plan, status))
        .or_else(|| check_switched(plan, status))
        .or_else(|| check_offsets(plan, status))
        .unwrap_or_else(|| finish(plan, status))
}

fn refusal(reason: String, hint: &str) -> MoveStep {
    MoveStep::Refuse {
        reason,
        hint: hint.to_owned(),
    }
}

fn check_plan(plan: &ApplicationPlan) -> Option<MoveStep> {
    if let Some((reason, hint)) = &plan.obstacle {
        return Some(refusal(reason.clone(), hint));
    }
    if !plan.other_ids.is_empty() {
        return Some(refusal(
            format!(
                "other transactional ids write to the topics to {}: {}",
                plan.verb(),
                listed(&plan.other_ids)
            ),
            "stop their applications, and move them too: add their ids with --transactional-ids",
        ));
    }
    (!plan.doubts.is_empty()).then(|| {
        refusal(
            format!("the plan for the application may be incomplete: {}", plan.doubts.join("; ")),
            "add what belongs to it with --topics and --transactional-ids, and confirm the plan with --no-others",
        )
    })
}

/// Comes before the stop, so that the application is not down while its topics are copied.
fn check_topics(plan: &ApplicationPlan, status: &MoveStatus) -> Option<MoveStep> {
    let (states, is_back) = (status.topic_states(), plan.request.is_back);
    let (mut broken, mut late) = (NameSet::new(), NameSet::new());
    for topic in plan.reads.union(&plan.writes) {
        let state = states.get(topic.as_str()).copied().unwrap_or("not copied yet");
        let names = match (state, is_back) {
            ("FAILED", _) | ("DIVERGED", true) => &mut broken,
            ("MIRRORING" | "PROMOTED", _)
            | ("PROMOTING" | "DIVERGED", false)
            | ("COPYING" | "REVERTING", true) => continue,
            _ => &mut late,
        };
        names.insert(format!("{topic} is {state}"));
    }
    if !broken.is_empty() {
        let reason = format!("the clusters may have different records: {}", listed(&broken));
        return Some(refusal(
            reason,
            "strom mirror describe --partitions shows the reason",
        ));
    }
    (!late.is_empty()).then(|| MoveStep::Wait(format!("waiting for its topics: {}", listed(&late))))
}

fn check_stopped(plan: &ApplicationPlan, status: &MoveStatus) -> Option<MoveStep> {
    if !plan.needs_switch() || status.has_stopped() {
        return None;
    }
    Some(MoveStep::Wait(match status.origin.has_members {
        true => "stop the application now; waiting until its group has no members".to_owned(),
        false => format!(
            "waiting for its transactions to end: {}",
            listed(&status.open_transactions)
        ),
    }))
}

fn check_switched(plan: &ApplicationPlan, status: &MoveStatus) -> Option<MoveStep> {
    let names = plan.topics_to_switch(&status.mirror);
    if names.is_empty() {
        return None;
    }
    let mut topics = status.mirror.mirror_topics.clone();
    topics.retain(|one| names.contains(one.topic.as_str()));
    let recent = NameSet::from_iter(written_directly(&topics));
    if plan.request.is_back || recent.is_empty() {
        return Some(MoveStep::Switch);
    }
    let since_stop = topics
        .iter()
        .filter(|one| is_written_within(one, status.stopped_for));
    let since_stop = &NameSet::from_iter(since_stop.map(|one| one.topic.to_string())) & &recent;
    if since_stop.is_empty() {
        let text = "waiting for a minute without direct writes to the source cluster";
        return Some(MoveStep::Wait(text.to_owned()));
    }
    let producers = match plan.other_producers.is_empty() {
        true => "it is not idempotent, so the source cluster does not know it".to_owned(),
        false => format!("the source cluster knows {}", listed(&plan.other_producers)),
    };
    Some(refusal(
        format!(
            "another producer still writes to {} directly; {producers}",
            listed(&since_stop)
        ),
        "move or stop that producer, and run the command again",
    ))
}

fn is_written_within(topic: &MirrorTopic, time: Duration) -> bool {
    let mut ages = topic
        .partitions
        .iter()
        .filter_map(|one| u64::try_from(one.written_ms).ok());
    ages.any(|age_ms| Duration::from_millis(age_ms) + NOTICE_DELAY < time)
}

/// Strom holds new members back until it has their offsets. The source cluster cannot do that.
fn check_offsets(plan: &ApplicationPlan, status: &MoveStatus) -> Option<MoveStep> {
    if !plan.request.is_back || status.destination.has_members {
        return None;
    }
    let mut behind = NameSet::new();
    for (key, offset) in &status.origin.offsets {
        let has_arrived = status
            .destination
            .offsets
            .get(key)
            .is_some_and(|there| there >= offset);
        if !has_arrived && plan.request.copied.contains(&*key.topic) {
            behind.insert(key.topic.to_string());
        }
    }
    let text = "waiting until the source cluster has its offsets";
    (!behind.is_empty()).then(|| MoveStep::Wait(format!("{text} in {}", listed(&behind))))
}

fn finish(plan: &ApplicationPlan, status: &MoveStatus) -> MoveStep {
    let cluster = match plan.request.is_back {
        true => "the source cluster",
        false => "this cluster",
    };
    MoveStep::Finish(
        match (status.origin.has_members, status.destination.has_members) {
            (true, _) => format!("restart the application with the address of {cluster}"),
            (false, false) => format!("start the application with the address of {cluster}"),
            (false, true) => format!("the application has moved to {cluster}"),
        },
    )
}

/// The finished records after the start offsets. Only these offsets are copied back. `None` = unknown.
pub(super) fn finished_records(
    positions: &BTreeMap<TopicPartition, SharePosition>,
    ends: &Offsets,
) -> Option<i64> {
    positions.iter().try_fold(0_i64, |sum, (key, position)| {
        let finished = ends
            .get(key)?
            .checked_sub(position.start_offset)?
            .checked_sub(position.lag?)?;
        sum.checked_add(finished.max(0))
    })
}
