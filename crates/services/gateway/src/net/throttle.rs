//! How long a connection is throttled because its client has exceeded a quota (KIP-219). The client's next request
//! waits.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// Throttle time since the last reply, in milliseconds.
#[derive(Default)]
pub(crate) struct Throttle(AtomicU32);

impl Throttle {
    /// If several quotas are exceeded, the longest time applies.
    pub(crate) fn extend(&self, rest: Duration) {
        let millis = u32::try_from(rest.as_millis()).unwrap_or(u32::MAX);
        if millis > 0 {
            self.0.fetch_max(millis, Relaxed);
        }
    }

    /// The throttle time in the client's next reply.
    pub(crate) fn ahead_ms(&self) -> Option<i32> {
        match self.0.load(Relaxed) {
            0 => None,
            millis => Some(i32::try_from(millis).unwrap_or(i32::MAX)),
        }
    }

    /// Returns the throttle time that starts now.
    pub(crate) fn take(&self) -> Option<Duration> {
        match self.0.swap(0, Relaxed) {
            0 => None,
            millis => Some(Duration::from_millis(millis.into())),
        }
    }
}
