//! Shows the plan of a move, and its next step.

use serde::Serialize;
use strom_types::quantity;

use super::plan::{ApplicationPlan, NameSet, listed};
use super::step::{MoveStatus, MoveStep};
use crate::output::{Block, View};

#[derive(Serialize)]
pub(super) struct MoveReport {
    group: String,
    topics: Vec<ApplicationTopic>,
    transactional_ids: NameSet,
    /// Idempotent producers that the source cluster knows in the topics to promote.
    other_producers: NameSet,
    /// Finished records that a share group gets again; null if that is unknown.
    repeated_records: Option<i64>,
    /// `refused`, `wait`, `promote`, `revert` or `ready`.
    step: &'static str,
    message: String,
}

#[derive(Serialize)]
struct ApplicationTopic {
    topic: String,
    is_read: bool,
    is_written: bool,
    /// Null if the mirror has not begun to copy the topic.
    state: Option<&'static str>,
    /// `promote`, `revert` or null.
    action: Option<&'static str>,
}

impl MoveReport {
    pub(super) fn new(plan: &ApplicationPlan, status: &MoveStatus, step: &MoveStep) -> Self {
        let (states, to_switch) = (status.topic_states(), plan.topics_to_switch(&status.mirror));
        let topics = plan.reads.union(&plan.writes).map(|topic| ApplicationTopic {
            topic: topic.clone(),
            is_read: plan.reads.contains(topic),
            is_written: plan.writes.contains(topic),
            state: states.get(topic.as_str()).copied(),
            action: to_switch.contains(topic).then_some(plan.verb()),
        });
        let (step, message) = match step {
            MoveStep::Refuse { reason, .. } => ("refused", reason.clone()),
            MoveStep::Wait(reason) => ("wait", reason.clone()),
            MoveStep::Switch => (plan.verb(), listed(&to_switch)),
            MoveStep::Finish(text) => ("ready", text.clone()),
        };
        MoveReport {
            group: plan.request.group.clone(),
            topics: topics.collect(),
            transactional_ids: plan.transactional_ids.clone(),
            other_producers: plan.other_producers.clone(),
            repeated_records: status.repeated_records,
            step,
            message,
        }
    }

    /// The plan alone. The operator must confirm it before the first step.
    pub(super) fn without_step(self) -> Self {
        MoveReport {
            message: String::new(),
            ..self
        }
    }
}

impl ApplicationTopic {
    fn row(&self) -> Vec<String> {
        let usage = match (self.is_read, self.is_written) {
            (true, true) => "reads, writes",
            (true, false) => "reads",
            (false, _) => "writes",
        };
        let cells = [
            self.topic.as_str(),
            usage,
            self.state.unwrap_or("-"),
            self.action.unwrap_or("-"),
        ];
        cells.map(str::to_owned).into()
    }
}

impl View for MoveReport {
    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        if !self.topics.is_empty() {
            let rows = self.topics.iter().map(ApplicationTopic::row).collect();
            blocks.push(Block::table(&["TOPIC", "APPLICATION", "STATE", "ACTION"], rows));
        }
        for (text, names) in [
            ("transactional ids", &self.transactional_ids),
            ("these producers must stop, too", &self.other_producers),
        ] {
            if !names.is_empty() {
                blocks.push(Block::Line(format!("{text}: {}", listed(names))));
            }
        }
        if self.repeated_records != Some(0) {
            let count = match self.repeated_records {
                Some(count) => format!("up to {}", quantity(count, "finished record")),
                None => "an unknown number of finished records".to_owned(),
            };
            blocks.push(Block::Line(format!("the share group gets {count} again")));
        }
        // The error repeats the reason of a refusal.
        if !self.message.is_empty() && self.step != "refused" {
            blocks.push(Block::Line(format!("{}: {}", self.step, self.message)));
        }
        blocks
    }
}
