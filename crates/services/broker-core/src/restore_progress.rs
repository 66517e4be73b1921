//! What is being restored here, and why it does not continue, for the health and the metrics of the broker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use strom_locks::Mutex;
use strom_types::quantity;

/// Problems that the health lists.
const SHOWN_MAX: usize = 3;

#[derive(Default)]
pub struct RestoreProgress {
    /// Partitions whose logs this broker is filling or has to fill.
    partitions: AtomicU64,
    /// How many of them come from the trash.
    from_trash: AtomicU64,
    bytes: AtomicU64,
    /// By partition or other object, as operators know it.
    problems: Mutex<BTreeMap<String, String>>,
}

impl RestoreProgress {
    pub fn set_partitions(&self, count: usize) {
        self.partitions.store(count as u64, Ordering::Relaxed);
    }

    pub fn set_from_trash(&self, count: usize) {
        self.from_trash.store(count as u64, Ordering::Relaxed);
    }

    pub fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns whether the problem is new.
    pub fn failed(&self, what: &str, problem: String) -> bool {
        let mut problems = self.problems.lock();
        problems.insert(what.to_owned(), problem.clone()) != Some(problem)
    }

    pub fn solved(&self, what: &str) {
        self.problems.lock().remove(what);
    }

    /// Forgets all other problems.
    pub fn keep_only(&self, what: &str) {
        self.problems.lock().retain(|known, _| known == what);
    }

    pub fn partitions(&self) -> u64 {
        self.partitions.load(Ordering::Relaxed)
    }

    /// Bytes of records that were restored since the start.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// For operators. `None` if nothing is being restored.
    pub fn describe(&self) -> Option<String> {
        let (partitions, problems) = (self.partitions(), self.problems.lock());
        if partitions == 0 && problems.is_empty() {
            return None;
        }
        let source = match self.from_trash.load(Ordering::Relaxed) {
            0 => "a backup",
            count if count < partitions => "a backup and the trash",
            _ => "the trash",
        };
        let mut text = format!("restoring {} from {source}", quantity(partitions, "partition"));
        for (what, problem) in problems.iter().take(SHOWN_MAX) {
            text.push_str(&format!("; {what}: {problem}"));
        }
        if let Some(more @ 1..) = problems.len().checked_sub(SHOWN_MAX) {
            text.push_str(&format!("; {more} more with problems"));
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_are_shown_until_they_are_solved() {
        let progress = RestoreProgress::default();
        assert_eq!(progress.describe(), None);
        progress.set_partitions(2);
        assert!(progress.failed("orders-1", "no access".to_owned()));
        assert!(
            !progress.failed("orders-1", "no access".to_owned()),
            "logged once"
        );
        assert_eq!(
            progress.describe().as_deref(),
            Some("restoring 2 partitions from a backup; orders-1: no access")
        );
        progress.solved("orders-1");
        progress.set_from_trash(2);
        assert_eq!(
            progress.describe().unwrap(),
            "restoring 2 partitions from the trash"
        );
        progress.set_partitions(0);
        assert_eq!(progress.describe(), None);
    }
}
