//! The topics that this gateway is creating automatically.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_locks::Mutex;
use strom_types::Mono;

/// How long a gateway waits before it tries to create the same topic again. Clients request missing topics all the
/// time.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// Number of topics whose failures are remembered.
const FAILURES_MAX: usize = 1_000;

/// Lets a thousand clients that request the same missing topic cause only one call to the controllers.
#[derive(Default)]
pub(crate) struct AutoTopicCreation {
    in_flight: Mutex<BTreeSet<String>>,
    /// Internal topics for which a failed creation has been logged.
    warned: Mutex<BTreeSet<String>>,
    /// Why topics could not be created recently, and until when this counts.
    failures: Mutex<BTreeMap<String, (String, Mono)>>,
}

/// The right to create one topic, until this is dropped.
pub(crate) struct CreationClaim<'a> {
    creation: &'a AutoTopicCreation,
    topic: String,
}

impl AutoTopicCreation {
    /// `None` if another request is creating the topic.
    pub(crate) fn claim(&self, topic: &str) -> Option<CreationClaim<'_>> {
        let first = self.in_flight.lock().insert(topic.to_owned());
        first.then(|| CreationClaim {
            creation: self,
            topic: topic.to_owned(),
        })
    }

    /// Why the topic could not be created, if that was a short time ago.
    pub(crate) fn recent_failure(&self, topic: &str, now: Mono) -> Option<String> {
        let failures = self.failures.lock();
        let (reason, until) = failures.get(topic)?;
        (now < *until).then(|| reason.clone())
    }

    pub(crate) fn remember_failure(&self, topic: String, reason: String, now: Mono) {
        let mut failures = self.failures.lock();
        if failures.len() >= FAILURES_MAX {
            failures.retain(|_, (_, until)| now < *until);
        }
        if failures.len() < FAILURES_MAX {
            failures.insert(topic, (reason, now + RETRY_AFTER));
        }
    }

    pub(crate) fn is_first_warning(&self, topic: &str) -> bool {
        self.warned.lock().insert(topic.to_owned())
    }
}

impl CreationClaim<'_> {
    pub(crate) fn topic(&self) -> &str {
        &self.topic
    }
}

impl Drop for CreationClaim<'_> {
    fn drop(&mut self) {
        self.creation.in_flight.lock().remove(&self.topic);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_remembered_for_a_short_time() {
        let creation = AutoTopicCreation::default();
        let now = Mono(7);
        creation.remember_failure("t".to_owned(), "no brokers".to_owned(), now);
        assert_eq!(creation.recent_failure("t", now).as_deref(), Some("no brokers"));
        assert_eq!(creation.recent_failure("t", now + RETRY_AFTER), None);
        assert_eq!(creation.recent_failure("u", now), None);
        for topic in 0..2 * FAILURES_MAX {
            creation.remember_failure(topic.to_string(), String::new(), now);
        }
        assert_eq!(creation.failures.lock().len(), FAILURES_MAX);
    }
}
