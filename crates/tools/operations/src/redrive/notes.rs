//! The sentences of a report about side effects, and about the letters that need no action.

use strom_redrive::{RedriveReport, TopicReport};
use strom_types::{REDRIVE_TOPIC_SUFFIX, quantity};

use crate::partition_names::named;

/// `is_compacted` is about the dead-letter topic.
pub(super) fn notes(report: &RedriveReport, is_compacted: bool) -> Vec<String> {
    let mut notes: Vec<String> = report.topics.iter().flat_map(topic_notes).collect();
    let source = &report.dead_letter_topic;
    if report.duplicates > 0 {
        let letters = quantity(report.duplicates, "dead letter");
        notes.push(format!(
            "Left out: {letters} for records that were already sent back."
        ));
    }
    if report.other_records > 0 {
        let records = quantity(report.other_records, "record");
        notes.push(format!(
            "Left out: {records} in {source} from other groups or producers."
        ));
    }
    if report.expired > 0 {
        let letters = quantity(report.expired, "dead letter");
        notes.push(format!(
            "Lost: up to {letters} that {source} deleted after the last run."
        ));
    }
    if report.uncertain > 0 {
        let records = quantity(report.uncertain, "record");
        notes.push(format!(
            "The group may get up to {records} twice. It is unknown what an interrupted run has delivered."
        ));
    }
    if report.first_run && report.records > 0 && !report.executed {
        notes.push(format!(
            "{source}{REDRIVE_TOPIC_SUFFIX} has no progress of this group, so no letter counts as sent back."
        ));
    }
    if is_compacted {
        notes.push(format!(
            "{source} is compacted, so it loses letters with the same key. Set its cleanup.policy to delete."
        ));
    }
    notes
}

fn topic_notes(report: &TopicReport) -> Vec<String> {
    let topic = &report.topic;
    let groups = match report.other_groups.is_empty() {
        true => String::new(),
        false => format!(" These groups read it: {}.", named(&report.other_groups)),
    };
    let mut notes = vec![format!(
        "All other consumers of {topic} get these records again.{groups}"
    )];
    if report.compacted {
        notes.push(format!(
            "{topic} is compacted. These records replace newer records with the same key."
        ));
    }
    if report.from_earlier_topic > 0 {
        let records = quantity(report.from_earlier_topic, "record");
        notes.push(format!(
            "{topic} seems to have been created again. It gets {records} of the earlier topic."
        ));
    }
    if report.without_topic_id > 0 {
        let letters = quantity(report.without_topic_id, "dead letter");
        notes.push(format!(
            "The topic id is missing in {letters}. If {topic} was created again, the wrong records may be sent."
        ));
    }
    notes
}
