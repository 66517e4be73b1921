//! Whether a process is in steady contact with the cluster.

use std::time::Duration;

use strom_types::Mono;

use crate::path::HISTORY;

/// A contact counts for this number of rounds. Contact is also lost if so many of the last twelve rounds brought no new one,
/// because connections that carry records do not recover in the short moments in which a flapping link is up.
pub(crate) const CONTACT_ROUNDS: u32 = 6;
/// Only a contact that is at most this old, and has lasted this long, ends a loss. Otherwise, a gateway would take its clients
/// back and lose them again.
const REGAINED_ROUNDS: u32 = 3;

#[derive(Debug)]
pub(crate) struct Contact {
    round: Duration,
    /// It grows by one round in each round, so a pause of this process adds little.
    age: Duration,
    /// The time of the newest contact, and the same at the end of the last round.
    newest: Mono,
    newest_before: Mono,
    /// One bit for each round, set if it brought no new contact. The newest is the lowest.
    gaps: u16,
    was_lost: bool,
}

impl Contact {
    pub(crate) fn new(round: Duration) -> Self {
        Contact {
            round,
            age: Duration::ZERO,
            newest: Mono(0),
            newest_before: Mono(0),
            gaps: 0,
            was_lost: false,
        }
    }

    /// Returns whether this is the most recent contact.
    pub(crate) fn record(&mut self, now: Mono, age: Duration) -> bool {
        self.newest = self.newest.max(Mono(0) + now.since(Mono(0)).saturating_sub(age));
        let is_recent = age < self.age;
        self.age = self.age.min(age);
        is_recent
    }

    pub(crate) fn end_round(&mut self) {
        // Two reports of the same contact differ by the jitter of their round trips.
        let is_gap = self.newest.since(self.newest_before) < self.round / 5;
        self.newest_before = self.newest;
        self.gaps = ((self.gaps << 1) | u16::from(is_gap)) & HISTORY;
        self.age += self.round;
        self.was_lost = self.is_lost();
    }

    pub(crate) fn is_lost(&self) -> bool {
        let rounds = match self.was_lost {
            true => REGAINED_ROUNDS,
            false => CONTACT_ROUNDS,
        };
        let is_unsteady =
            self.gaps.count_ones() >= CONTACT_ROUNDS && self.gaps.trailing_zeros() < REGAINED_ROUNDS;
        self.age > self.round * rounds || is_unsteady
    }
}
