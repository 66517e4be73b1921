//! What a run has sent back, or would send, and what it has left out.

use serde::Serialize;
use strom_types::Offset;

use crate::letter::Obstacle;
use crate::progress::LetterPositions;

/// Number of letters that are listed for each obstacle.
const EXAMPLES_MAX: usize = 10;

#[derive(Clone, Debug, Default, Serialize)]
pub struct RedriveReport {
    pub group: String,
    pub dead_letter_topic: String,
    pub executed: bool,
    /// Whether the end of the dead-letter topic, or the requested end, was reached.
    pub complete: bool,
    /// Number of records that are sent back.
    pub records: u64,
    pub topics: Vec<TopicReport>,
    /// Number of letters whose record was already sent back.
    pub duplicates: u64,
    /// Number of records in the dead-letter topic that are not letters of this group.
    pub other_records: u64,
    /// Number of offsets that were deleted from the dead-letter topic before a run read them.
    pub expired: u64,
    /// Number of records of an interrupted run that are sent again, although the group may have got them.
    pub uncertain: u64,
    /// Whether no progress of an earlier run was found.
    pub first_run: bool,
    pub unsendable: Vec<UnsendableLetters>,
    /// Sentences about the side effects, and about the letters that need no action.
    pub notes: Vec<String>,
    /// Where reading has stopped. A run with this end sends what the preview has shown.
    pub until: LetterPositions,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct TopicReport {
    pub topic: String,
    pub records: u64,
    /// The other groups with offsets in the topic, as far as the user may list them. Only in a preview.
    pub other_groups: Vec<String>,
    pub compacted: bool,
    /// Number of copies from an earlier topic with this name.
    pub from_earlier_topic: u64,
    /// Number of records whose letters have no topic id.
    pub without_topic_id: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct UnsendableLetters {
    pub reason: Obstacle,
    pub message: String,
    pub letters: u64,
    /// The first ones.
    pub examples: Vec<LetterOffset>,
}

/// A position in the dead-letter topic.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct LetterOffset {
    pub partition: i32,
    pub offset: Offset,
}

impl RedriveReport {
    pub fn unsendable_count(&self) -> u64 {
        self.unsendable.iter().map(|unsendable| unsendable.letters).sum()
    }

    /// Whether there is nothing new for the group since the last run.
    pub fn is_empty(&self) -> bool {
        self.records == 0 && self.duplicates == 0 && self.expired == 0 && self.unsendable.is_empty()
    }

    /// Counts a record. The closure adds details about it.
    pub(crate) fn add_record(&mut self, topic: &str, describe: impl FnOnce(&mut TopicReport)) {
        let found = self
            .topics
            .binary_search_by(|known| known.topic.as_str().cmp(topic));
        let index = found.unwrap_or_else(|index| {
            let report = TopicReport {
                topic: topic.to_owned(),
                ..Default::default()
            };
            self.topics.insert(index, report);
            index
        });
        if let Some(report) = self.topics.get_mut(index) {
            self.records += 1;
            report.records += 1;
            describe(report);
        }
    }

    /// Undoes [`add_record`](Self::add_record).
    pub(crate) fn remove_record(&mut self, topic: &str, describe: impl FnOnce(&mut TopicReport)) {
        if let Some(report) = self.topics.iter_mut().find(|known| known.topic == topic) {
            self.records -= 1;
            report.records -= 1;
            describe(report);
        }
        self.topics.retain(|known| known.records > 0);
    }

    /// `refusal` is the broker's error. Only the first one is kept.
    pub(crate) fn add_unsendable(&mut self, reason: Obstacle, letter: LetterOffset, refusal: Option<&str>) {
        match self.unsendable.iter_mut().find(|known| known.reason == reason) {
            Some(known) => {
                known.letters += 1;
                known.examples.push(letter);
                known.examples.truncate(EXAMPLES_MAX);
            }
            None => self.unsendable.push(UnsendableLetters {
                reason,
                message: match refusal {
                    Some(refusal) => format!("{reason} ({refusal})"),
                    None => reason.to_string(),
                },
                letters: 1,
                examples: vec![letter],
            }),
        }
    }
}
