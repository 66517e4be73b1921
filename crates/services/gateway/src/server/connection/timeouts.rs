//! The timeouts of a connection: login, incomplete requests, idle time and throttling.

use std::time::Duration;

use tokio::time::Instant;

/// Time for the login, starting when the connection is open.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
const PARTIAL_FRAME_BYTES_PER_SECOND: u64 = 1024;
/// How often the progress of an incomplete frame is checked.
const PARTIAL_FRAME_CHECK: Duration = Duration::from_secs(1);

pub(super) struct ConnectionTimeouts {
    opened: Instant,
    last_active: Instant,
    /// The client has exceeded a quota. Its next request starts at this time.
    throttled_until: Option<Instant>,
    /// When the first byte of the incomplete frame arrived.
    partial_since: Option<Instant>,
    /// When the incomplete frame is checked next.
    check_due: Instant,
}

impl ConnectionTimeouts {
    pub(super) fn new(now: Instant) -> Self {
        ConnectionTimeouts {
            opened: now,
            last_active: now,
            throttled_until: None,
            partial_since: None,
            check_due: now,
        }
    }

    pub(super) fn record_activity(&mut self, now: Instant) {
        self.last_active = now;
    }

    /// When to call [`super::Connection::check_timeouts`] next.
    pub(super) fn next_check(&self, is_logged_in: bool, idle_max: Duration) -> Instant {
        let due = match (self.throttled_until, self.partial_since) {
            // Other timeouts do not apply while the client is throttled.
            (Some(end), _) => end,
            (None, Some(_)) => self.check_due,
            (None, None) => self.last_active + idle_max,
        };
        match is_logged_in {
            true => due,
            false => due.min(self.opened + LOGIN_TIMEOUT),
        }
    }

    pub(super) fn is_login_overdue(&self, now: Instant) -> bool {
        now >= self.opened + LOGIN_TIMEOUT
    }

    pub(super) fn is_idle(&self, now: Instant, idle_max: Duration) -> bool {
        now >= self.last_active + idle_max
    }

    pub(super) fn throttle(&mut self, now: Instant, rest: Duration) {
        self.throttled_until = self.throttled_until.max(now.checked_add(rest));
    }

    pub(super) fn is_throttled(&self) -> bool {
        self.throttled_until.is_some()
    }

    /// Ends the throttling if it is over. The time does not count against the client.
    pub(super) fn end_throttling(&mut self, now: Instant, grace: Duration) {
        if self.throttled_until.is_some_and(|end| end <= now) {
            self.throttled_until = None;
            self.record_activity(now);
            self.restart_partial_frame(now, grace);
        }
    }

    /// Records whether a frame has arrived in part.
    pub(super) fn update_partial_frame(&mut self, is_partial: bool, now: Instant, grace: Duration) {
        if !is_partial {
            self.partial_since = None;
        } else if self.partial_since.is_none() {
            self.expect_rest_of_frame(now, grace);
        }
    }

    /// A frame is complete.
    pub(super) fn frame_ended(&mut self) {
        self.partial_since = None;
    }

    /// Starts the time limit for the remaining bytes of a frame.
    pub(super) fn expect_rest_of_frame(&mut self, now: Instant, grace: Duration) {
        self.partial_since = Some(now);
        self.check_due = now + grace;
    }

    /// Restarts the time limit for an incomplete frame after a delay that the client did not cause.
    pub(super) fn restart_partial_frame(&mut self, now: Instant, grace: Duration) {
        if self.partial_since.is_some() {
            self.expect_rest_of_frame(now, grace);
        }
    }

    /// Whether the incomplete frame, of which `arrived` bytes are here, is too slow. `None` if there is no such frame.
    pub(super) fn is_slow(&mut self, arrived: usize, now: Instant, grace: Duration) -> Option<bool> {
        let age = now - self.partial_since?;
        self.check_due = now + PARTIAL_FRAME_CHECK;
        let due = age.as_secs() * PARTIAL_FRAME_BYTES_PER_SECOND;
        Some(age > grace && (arrived as u64) < due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const GRACE: Duration = Duration::from_secs(10);
    const IDLE: Duration = Duration::from_secs(600);

    #[test]
    fn the_login_has_its_own_timeout() {
        let begun = Instant::now();
        let timeouts = ConnectionTimeouts::new(begun);
        assert_eq!(timeouts.next_check(true, IDLE), begun + IDLE);
        assert_eq!(timeouts.next_check(false, IDLE), begun + LOGIN_TIMEOUT);
        assert!(!timeouts.is_login_overdue(begun + LOGIN_TIMEOUT - SECOND));
        assert!(timeouts.is_login_overdue(begun + LOGIN_TIMEOUT));
    }

    #[test]
    fn incomplete_frames_must_grow_after_the_grace_period() {
        let begun = Instant::now();
        let mut timeouts = ConnectionTimeouts::new(begun);
        assert_eq!(timeouts.is_slow(0, begun, GRACE), None);
        timeouts.update_partial_frame(true, begun, GRACE);
        assert_eq!(timeouts.next_check(true, IDLE), begun + GRACE);
        assert_eq!(timeouts.is_slow(1, begun + GRACE, GRACE), Some(false));
        let late = begun + GRACE + SECOND;
        assert_eq!(timeouts.is_slow(11 * 1024, late, GRACE), Some(false));
        assert_eq!(timeouts.is_slow(11 * 1024 - 1, late, GRACE), Some(true));
        assert_eq!(timeouts.next_check(true, IDLE), late + SECOND);
    }

    #[test]
    fn throttling_does_not_count_as_idle_time() {
        let begun = Instant::now();
        let mut timeouts = ConnectionTimeouts::new(begun);
        timeouts.update_partial_frame(true, begun, GRACE);
        timeouts.throttle(begun, SECOND * 60);
        timeouts.throttle(begun, SECOND);
        let end = begun + SECOND * 60;
        assert_eq!(timeouts.next_check(true, IDLE), end, "not before");
        timeouts.end_throttling(end - SECOND, GRACE);
        assert!(timeouts.is_throttled());
        timeouts.end_throttling(end, GRACE);
        assert!(!timeouts.is_throttled() && !timeouts.is_idle(end, SECOND));
        assert_eq!(timeouts.is_slow(1, end + GRACE, GRACE), Some(false));
    }
}
