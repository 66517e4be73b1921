//! Limits the size of replies to clients that read slowly.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Clients should read a reply within this time, so that its memory is soon free for others.
const TAKEN_WITHIN: Duration = Duration::from_secs(1);

/// The maximum size of a client's next reply. There is no limit until the client has been slow.
#[derive(Debug)]
pub(crate) struct ReplyLimit(AtomicUsize);

impl Default for ReplyLimit {
    fn default() -> Self {
        ReplyLimit(AtomicUsize::new(usize::MAX))
    }
}

impl ReplyLimit {
    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub(crate) fn record(&self, bytes: usize, took: Duration) {
        let limit = match took.checked_sub(TAKEN_WITHIN) {
            // The kernel buffers large amounts at once, so a fast write does not prove that the client is fast.
            None => self.bytes().saturating_mul(2),
            Some(_) => {
                let millis = usize::try_from(took.as_millis()).unwrap_or(usize::MAX).max(1);
                bytes.saturating_mul(1000) / millis
            }
        };
        self.0.store(limit.max(1), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_clients_get_replies_that_they_can_read_in_a_second() {
        const MIB: usize = 1 << 20;
        let limit = ReplyLimit::default();
        limit.record(100, Duration::from_millis(1));
        assert_eq!(limit.bytes(), usize::MAX);
        limit.record(24 * MIB, Duration::from_secs(12));
        assert_eq!(limit.bytes(), 2 * MIB);
        limit.record(2 * MIB, Duration::from_millis(900));
        assert_eq!(limit.bytes(), 4 * MIB);
        limit.record(0, Duration::MAX);
        assert_eq!(limit.bytes(), 1);
    }
}
