//! Short interruptions of a link. Each delays requests, but together they can spoil too few pings for a bad link.

/// A link flaps after this number of interruptions, if each follows the last one within this number of rounds.
const FLAPPING_COUNT: u32 = 4;
const GAP_ROUNDS_MAX: u32 = 20;

#[derive(Debug, Default)]
pub(crate) struct Interruptions {
    count: u32,
    rounds_since_last: u32,
}

impl Interruptions {
    /// `silent_rounds` is the number of the last rounds without any reply.
    pub(crate) fn end_round(&mut self, silent_rounds: u32) {
        if silent_rounds == 1 {
            (self.count, self.rounds_since_last) = (self.count.saturating_add(1), 0);
        } else if self.rounds_since_last < GAP_ROUNDS_MAX {
            self.rounds_since_last += 1;
        } else {
            self.count = 0;
        }
    }

    pub(crate) fn is_flapping(&self) -> bool {
        self.count >= FLAPPING_COUNT
    }
}
