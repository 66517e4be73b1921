//! One kind of request to the object store.

use std::time::Duration;

use strom_types::Mono;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// At most one request is in flight. Each failure in a row doubles the pause before the next one.
#[derive(Debug)]
pub(crate) struct Request<T> {
    in_flight: Option<T>,
    retry_at: Option<Mono>,
    pause: Duration,
}

impl<T> Default for Request<T> {
    fn default() -> Self {
        Request {
            in_flight: None,
            retry_at: None,
            pause: Duration::ZERO,
        }
    }
}

impl<T> Request<T> {
    pub(crate) fn may_begin(&self, now: Mono) -> bool {
        self.in_flight.is_none() && self.retry_at.is_none_or(|at| at <= now)
    }

    pub(crate) fn begin(&mut self, content: T) {
        self.in_flight = Some(content);
    }

    pub(crate) fn in_flight(&self) -> Option<&T> {
        self.in_flight.as_ref()
    }

    /// Returns the request that has succeeded. `None` if there was none in flight.
    pub(crate) fn succeed(&mut self) -> Option<T> {
        let content = self.in_flight.take()?;
        self.retry_at = None;
        self.pause = Duration::ZERO;
        Some(content)
    }

    /// Returns the request that has failed. `None` if there was none in flight.
    pub(crate) fn fail(&mut self, now: Mono) -> Option<T> {
        let content = self.in_flight.take()?;
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        self.retry_at = Some(now + self.pause);
        Some(content)
    }

    /// The cause of the failures may be gone.
    pub(crate) fn end_pause(&mut self) {
        self.retry_at = None;
    }

    pub(crate) fn retry_at(&self) -> Option<Mono> {
        self.retry_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_a_request_succeeds() {
        let mut request = Request::default();
        let mut now = Mono(0);
        let mut pauses = Vec::new();
        for _ in 0..11 {
            assert!(request.may_begin(now));
            request.begin(());
            assert!(!request.may_begin(now + PAUSE_MAX));
            assert_eq!(request.fail(now), Some(()));
            let retry_at = request.retry_at().unwrap();
            pauses.push(retry_at.since(now).as_secs());
            assert!(!request.may_begin(Mono(retry_at.0 - 1)));
            now = retry_at;
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
        request.begin(());
        assert_eq!(request.succeed(), Some(()));
        assert!(request.may_begin(now));
        request.begin(());
        request.fail(now);
        assert_eq!(request.retry_at(), Some(now + PAUSE_MIN));
        assert_eq!((request.fail(now), request.succeed()), (None, None));
    }
}
