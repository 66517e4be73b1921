//! Changes of a log that take some time to become durable. Until then a crash finds the log before or after the change.

use strom_types::{LeaderEpoch, Offset};

use super::ModelLog;
use crate::rng::Rng;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mutation {
    TruncateTo(Offset),
    RestartAt(Offset),
    AdvanceStart(Offset),
    /// Begins a leader epoch at the end of the log.
    AssignEpoch(LeaderEpoch),
}

/// The state that a crash may find instead of the log in memory.
#[derive(Clone, Debug)]
pub(super) enum PendingMutation {
    /// The disk may still have the old log.
    Before(Box<ModelLog>),
    /// The disk may already have the new log start. In memory it changes only when it is durable.
    NewStart(Offset),
}

impl ModelLog {
    pub(crate) fn is_mutating(&self) -> bool {
        self.pending_mutation.is_some()
    }

    /// Applies a mutation that is not durable yet.
    pub(crate) fn begin_mutation(&mut self, mutation: Mutation) {
        let pending_mutation = match mutation {
            Mutation::AdvanceStart(to) => PendingMutation::NewStart(to),
            _ => PendingMutation::Before(Box::new(self.clone())),
        };
        match mutation {
            Mutation::TruncateTo(to) => self.truncate(to),
            Mutation::RestartAt(start) => self.restart(start),
            Mutation::AssignEpoch(epoch) => self.assign_epoch(epoch, self.end()),
            Mutation::AdvanceStart(_) => {}
        }
        self.pending_mutation = Some(pending_mutation);
    }

    /// The mutation is durable.
    pub(crate) fn finish_mutation(&mut self) {
        if let Some(PendingMutation::NewStart(to)) = self.pending_mutation.take() {
            self.advance_start(to);
        }
    }

    /// Records an fsync during a mutation. It also covers the log before the mutation.
    pub(super) fn extend_pending(&mut self, end: Offset) {
        if let Some(PendingMutation::Before(before)) = &mut self.pending_mutation {
            before.durable = before.durable.max(end.min(before.end()));
        }
    }

    /// Chooses randomly whether a crash finds the log before or after the mutation.
    pub(super) fn recover_mutation(&mut self, rng: &mut Rng) {
        match self.pending_mutation.take() {
            Some(PendingMutation::Before(mut before)) if rng.one_in(2) => {
                before.rotten |= self.rotten;
                *self = *before;
            }
            Some(PendingMutation::NewStart(to)) if rng.one_in(2) => self.advance_start(to),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Content, Entry};

    #[test]
    fn a_crash_finds_the_log_before_or_after_a_mutation() {
        let mut log = ModelLog::default();
        for id in 0..6 {
            log.append(Entry::new(LeaderEpoch(1), id, Content::Plain));
        }
        log.sync();
        let cases = [
            (Mutation::TruncateTo(2), (0, 2), 1),
            (Mutation::RestartAt(9), (9, 9), -1),
            (Mutation::AdvanceStart(4), (4, 6), 1),
            (Mutation::AssignEpoch(LeaderEpoch(3)), (0, 6), 3),
        ];
        for (mutation, bounds, epoch) in cases {
            let state = |log: &ModelLog| {
                let epoch = log.epochs().last().map_or(-1, |last| last.epoch.get());
                ((log.start(), log.end()), epoch)
            };
            let (old, new) = (state(&log), (bounds, epoch));
            let found = (0..20).map(|seed| {
                let mut log = log.clone();
                log.begin_mutation(mutation);
                log.recover(true, &mut Rng::new(seed));
                state(&log)
            });
            let found: Vec<_> = found.collect();
            assert!(found.contains(&old) && found.contains(&new), "{mutation:?}");
            assert!(found.iter().all(|state| [old, new].contains(state)));
            let mut log = log.clone();
            log.begin_mutation(mutation);
            log.finish_mutation();
            log.recover(true, &mut Rng::new(1));
            assert_eq!(state(&log), new, "{mutation:?}");
        }
    }
}
