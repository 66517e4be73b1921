//! A classic group that is Dead while its tombstones are written.

use std::sync::Arc;

use super::group::ClassicGroup;
use super::state::ClassicState;
use crate::context::Context;
use crate::timers::Timer;

impl ClassicGroup {
    pub(crate) fn mark_dead(&mut self, cx: &mut Context<'_>, reason: &str) {
        for member_id in std::mem::take(&mut self.pending_join) {
            cx.timers.cancel(&Timer::Session(Arc::clone(&self.id), member_id));
        }
        let became_empty = self.state_since;
        self.transition(cx, ClassicState::Dead, reason);
        // Kept in case the tombstones cannot be written. Otherwise the group would appear to have become empty later.
        self.state_since = became_empty;
    }

    /// The group's tombstones are definitely not in the log.
    pub(crate) fn restore(&mut self, cx: &mut Context<'_>) {
        if self.state == ClassicState::Dead {
            let became_empty = self.state_since;
            self.transition(cx, ClassicState::Empty, "the tombstone could not be written");
            self.state_since = became_empty;
        }
    }
}
