//! The end of the source that a promotion has to reach.

use strom_types::{Mono, Offset};

use super::SourceExtent;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Promotion {
    /// The source's end after the promotion began.
    end: Option<Offset>,
    ask_after: Mono,
}

impl Promotion {
    pub(super) fn needs_end(&self, now: Mono, source: Option<SourceExtent>) -> bool {
        now >= self.ask_after && !source.is_some_and(|source| self.is_reached(source.end))
    }

    /// Until the source has replicated the end, an election can remove records before it, and producers can add more.
    pub(super) fn set_end(&mut self, end: Offset, replicated_end: Offset, ask_after: Mono) {
        if !self.is_reached(replicated_end) {
            (self.end, self.ask_after) = (Some(end), ask_after);
        }
    }

    pub(super) fn ask_again(&mut self, at: Mono) {
        (self.end, self.ask_after) = (None, at);
    }

    /// Forgets an end that was reached too late to show that nobody has written since.
    pub(super) fn expire_end(&mut self, now: Mono, log_end: Offset) {
        if self.is_reached(log_end) && now >= self.ask_after {
            self.end = None;
        }
    }

    pub(super) fn is_reached(&self, log_end: Offset) -> bool {
        self.end.is_some_and(|end| log_end >= end)
    }

    /// The number of records that are missing. `None` = the source's end is unknown.
    pub(super) fn missing(&self, log_end: Offset) -> Option<i64> {
        self.end.map(|end| (end - log_end).max(0))
    }
}
