//! When logs in page-cache mode have to be flushed because of their age (`flush.ms`).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use strom_locks::Mutex;
use strom_types::TopicIdPartition;

use crate::log::Log;

#[derive(Default)]
pub(crate) struct FlushDeadlines(Mutex<BTreeMap<(Instant, TopicIdPartition), Weak<Log>>>);

impl FlushDeadlines {
    /// Each log adds itself only once.
    pub(crate) fn add(&self, at: Instant, id: TopicIdPartition, log: Weak<Log>) {
        self.0.lock().insert((at, id), log);
    }

    pub(crate) fn take_due(&self, now: Instant) -> Vec<Arc<Log>> {
        let mut waiting = self.0.lock();
        let mut due = Vec::new();
        while let Some(next) = waiting.first_entry().filter(|next| next.key().0 <= now) {
            due.extend(next.remove().upgrade());
        }
        due
    }
}
