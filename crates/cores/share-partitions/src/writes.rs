//! Changes that are not durable yet.

use std::time::Duration;

use strom_types::{Mono, Offset, RequestId};

const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// One write is under way at a time. Further changes are joined into the next one.
#[derive(Default)]
pub(crate) struct Writes {
    pub(crate) next: Changes,
    in_flight: Option<Changes>,
    /// The stored state may differ from the current one, apart from acquisitions.
    is_outdated: bool,
    /// Whether the caller knows that a write is needed.
    is_announced: bool,
    /// Without a waiting request, a failed write is repeated at this time.
    retry_at: Option<Mono>,
    retry_delay: Duration,
}

/// What has to be done when a write has ended.
#[derive(Default)]
pub(crate) struct Changes {
    /// Requests with acknowledgements, which wait for their replies.
    pub(crate) requests: Vec<RequestId>,
    /// The acknowledged records.
    pub(crate) acknowledged: Vec<(Offset, Offset)>,
    /// Records to be copied to the dead-letter topic as soon as this is stored.
    pub(crate) dead_letters: Vec<(Offset, Offset)>,
}

impl Writes {
    /// The state that is to be stored has changed.
    pub(crate) fn changed(&mut self) {
        self.is_outdated = true;
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.is_outdated && self.in_flight.is_none()
    }

    /// Whether the caller must be asked for a write now. Returns true once for each write.
    pub(crate) fn announce(&mut self, now: Mono) -> bool {
        let is_due = !self.next.requests.is_empty() || self.retry_at.is_none_or(|at| at <= now);
        let is_needed = self.is_outdated && is_due && self.in_flight.is_none() && !self.is_announced;
        self.is_announced |= is_needed;
        is_needed
    }

    /// Whether a write begins now, which contains all changes so far.
    pub(crate) fn begin(&mut self) -> bool {
        if !self.is_announced || self.in_flight.is_some() {
            return false;
        }
        self.is_announced = false;
        self.is_outdated = false;
        self.in_flight = Some(std::mem::take(&mut self.next));
        true
    }

    /// The changes of the write that has ended.
    pub(crate) fn end(&mut self) -> Option<Changes> {
        self.in_flight.take()
    }

    pub(crate) fn end_retry_delay(&mut self) {
        self.retry_at = None;
        self.retry_delay = Duration::ZERO;
    }

    /// What was stored is unknown, so it must be written again.
    pub(crate) fn failed(&mut self, now: Mono) {
        self.is_outdated = true;
        self.retry_delay = (self.retry_delay * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        self.retry_at = Some(now + self.retry_delay);
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        let waits = self.is_outdated && !self.is_announced && self.in_flight.is_none();
        self.retry_at.filter(|_| waits)
    }

    /// All requests that wait for a reply.
    pub(crate) fn take_requests(&mut self) -> Vec<RequestId> {
        let in_flight = self
            .in_flight
            .iter_mut()
            .flat_map(|changes| changes.requests.drain(..));
        in_flight.chain(self.next.requests.drain(..)).collect()
    }
}
