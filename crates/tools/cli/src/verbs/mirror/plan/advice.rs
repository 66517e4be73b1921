//! The sentences at the end of a plan.

use strom_operations::partition_names::named;

use crate::kafka::KafkaError;

#[derive(Default)]
pub(super) struct Advice {
    /// What needs a decision or has to be done by hand.
    pub(super) tasks: Vec<String>,
    /// What is not copied, and what a mirror cannot promise for this source.
    pub(super) notes: Vec<String>,
}

impl Advice {
    /// Adds a task if it concerns any names.
    pub(super) fn task(&mut self, text: &str, names: &[String]) {
        self.tasks.extend(sentence(text, names));
    }

    /// Adds a note if it concerns any names.
    pub(super) fn note(&mut self, text: &str, names: &[String]) {
        self.notes.extend(sentence(text, names));
    }

    pub(super) fn unread(&mut self, what: &str, error: &KafkaError) {
        self.tasks.push(format!(
            "check {what} by hand, because they cannot be read: {error}"
        ));
    }
}

fn sentence(text: &str, names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| format!("{text}: {}", named(names)))
}
