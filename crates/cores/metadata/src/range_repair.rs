//! Decides what the other replicas' copies of a damaged range prove, and how long a log that cannot be opened waits for them.

use bytes::Bytes;
use strom_types::BrokerId;

use crate::image::{Image, PartitionState};

/// A quarantined log leaves the ISR after this many repairs that a running replica has not helped with, so that an unclean
/// election becomes possible.
const QUARANTINE_ATTEMPTS_MAX: u32 = 12;

/// The answers of the other replicas during one attempt to repair a range. Each replica answers at most once.
#[derive(Debug)]
pub struct RangeCopies<'a> {
    state: &'a PartitionState,
    last: Option<Bytes>,
    agreeing: usize,
    is_in_isr: bool,
}

impl<'a> RangeCopies<'a> {
    pub fn new(state: &'a PartitionState) -> Self {
        RangeCopies {
            state,
            last: None,
            agreeing: 0,
            is_in_isr: false,
        }
    }

    /// Records that `source` can serve these offsets. `records` is `None` if it has not sent them.
    pub fn add(&mut self, source: BrokerId, records: Option<Bytes>) {
        self.is_in_isr |= self.state.isr.contains(&source);
        self.agreeing = if records == self.last {
            self.agreeing + 1
        } else {
            1
        };
        self.last = records;
    }

    /// Whether all other replicas have sent the same batches.
    pub fn are_unanimous(&self) -> bool {
        self.last.is_some() && self.agreeing + 1 == self.state.replicas.len()
    }

    /// Whether a new copy of the whole log would get past the range.
    pub fn allow_replacement(&self) -> bool {
        self.is_in_isr
    }
}

/// The failed repairs of a quarantined log.
#[derive(Clone, Copy, Default, Debug)]
pub struct QuarantineAttempts(u32);

impl QuarantineAttempts {
    /// Returns whether the replica of broker `id` gives up. It keeps its place in the ISR only while that delays no clean
    /// election.
    pub fn record_failure(&mut self, image: &Image, state: &PartitionState, id: BrokerId) -> bool {
        let is_running =
            |other: &&BrokerId| **other != id && image.broker(**other).is_some_and(|broker| !broker.fenced);
        let running = Vec::from_iter(state.replicas.iter().filter(is_running));
        self.0 = self.0.saturating_add(u32::from(!running.is_empty()));
        let has_successor = running.iter().any(|other| state.may_lead(**other));
        has_successor || state.replicas.len() == 1 || self.0 >= QUARANTINE_ATTEMPTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, ids};

    /// Brokers 1 to 3 are running.
    fn partition(replicas: &[i32], isr: &[i32]) -> (World, PartitionState) {
        let mut world = World::with_active(&[1, 2, 3]);
        let topic = world.create("t", &[&[1, 2, 3]], &[]);
        let mut state = world.partition(topic, 0).clone();
        (state.replicas, state.isr) = (ids(replicas), ids(isr));
        (world, state)
    }

    #[test]
    fn only_the_same_batches_from_all_other_replicas_are_unanimous() {
        let (_, state) = partition(&[1, 2, 3], &[1, 3]);
        for (second, third, are_unanimous) in [
            (Some("a"), Some("a"), true),
            (Some("a"), Some("b"), false),
            (None, Some("a"), false),
            (None, None, false),
        ] {
            let mut copies = RangeCopies::new(&state);
            copies.add(BrokerId(2), second.map(Bytes::from));
            assert!(!copies.are_unanimous() && !copies.allow_replacement());
            copies.add(BrokerId(3), third.map(Bytes::from));
            assert_eq!(copies.are_unanimous(), are_unanimous, "{second:?} {third:?}");
            assert!(copies.allow_replacement());
        }
    }

    #[test]
    fn a_quarantined_log_waits_only_while_a_repair_is_the_way_to_a_clean_leader() {
        let attempts = |replicas: &[i32], isr: &[i32]| {
            let (world, state) = partition(replicas, isr);
            let mut attempts = QuarantineAttempts::default();
            (1..100).find(|_| attempts.record_failure(&world.image, &state, BrokerId(1)))
        };
        assert_eq!(attempts(&[1, 2], &[1, 2]), Some(1));
        assert_eq!(attempts(&[1], &[1]), Some(1));
        assert_eq!(attempts(&[1, 2], &[1]), Some(QUARANTINE_ATTEMPTS_MAX));
        assert_eq!(attempts(&[1, 4], &[1]), None);
    }
}
