//! Measures how long conditions have held without an interruption.

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::Mono;

/// A condition ends with the first round in which it is not observed.
#[derive(Debug, Default)]
pub(super) struct Timers {
    previous_round: BTreeMap<String, Mono>,
    this_round: BTreeMap<String, Mono>,
}

impl Timers {
    pub(super) fn begin_round(&mut self) {
        self.previous_round = std::mem::take(&mut self.this_round);
    }

    /// Records that the condition holds for this object. Returns for how long it has held.
    pub(super) fn observe(&mut self, uid: &str, now: Mono) -> Duration {
        let since = self.previous_round.get(uid).copied().unwrap_or(now);
        self.this_round.insert(uid.to_owned(), since);
        now.since(since)
    }
}
