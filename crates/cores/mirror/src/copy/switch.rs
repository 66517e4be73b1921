//! The attempts to move a partition's writes to the other cluster. Clients' writes wait during an attempt.

use std::time::Duration;

use strom_types::Mono;

/// A write whose outcome is unknown, or one of an earlier leader, can reach the source for this long.
pub(crate) const LATE_WRITE_MAX: Duration = Duration::from_secs(15);
/// An attempt that takes longer is given up, so that clients do not wait.
const ATTEMPT_MAX: Duration = Duration::from_millis(750);
/// The time between two attempts.
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Switch {
    began: Option<Mono>,
    not_before: Mono,
}

impl Switch {
    pub(super) fn holds_writes(&self) -> bool {
        self.began.is_some()
    }

    /// Begins an attempt if `may_begin`, and ends one that is overdue or may not continue. Returns whether an attempt
    /// continues that has held the writes before this call.
    pub(super) fn advance(&mut self, now: Mono, may_begin: bool, may_continue: bool) -> bool {
        let Some(began) = self.began else {
            self.began = (may_begin && may_continue && now >= self.not_before).then_some(now);
            return false;
        };
        let continues = may_continue && now.since(began) < ATTEMPT_MAX;
        if !continues {
            (self.began, self.not_before) = (None, now + ATTEMPT_INTERVAL);
        }
        continues
    }
}
