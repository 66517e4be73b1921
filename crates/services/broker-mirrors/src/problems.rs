//! What a mirror cannot do on this broker, for operators.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_proto::v1;
use tracing::warn;

/// Limit for the problems that one task reports.
const PROBLEMS_MAX: usize = 1_000;

/// The task that has found a problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reporter {
    Topics,
    Groups,
    Writes,
    ReverseOffsets,
}

/// Messages by subject: a topic, a group, or nothing for the whole mirror.
type Messages = Vec<(String, String)>;

#[derive(Default)]
pub(crate) struct Problems(Mutex<BTreeMap<Reporter, Messages>>);

impl Problems {
    /// Replaces the earlier problems of this task. New ones are logged.
    pub(crate) fn set(&self, mirror: &str, reporter: Reporter, mut problems: Messages) {
        problems.truncate(PROBLEMS_MAX);
        let before = self.0.lock().insert(reporter, problems.clone());
        let before = before.unwrap_or_default();
        for (subject, problem) in problems.iter().filter(|problem| !before.contains(problem)) {
            warn!(mirror, %subject, %problem, "a mirror is incomplete");
        }
    }

    pub(crate) fn to_proto(&self) -> Vec<v1::MirrorProblem> {
        let problems = self.0.lock();
        let problems = problems.values().flatten();
        let problems = problems.map(|(subject, message)| v1::MirrorProblem {
            subject: subject.clone(),
            message: message.clone(),
        });
        problems.collect()
    }
}
