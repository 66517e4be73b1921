//! The requests for which a client is waiting, and the load that its connection causes.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use strom_kafka_codec::{ApiKey, ByteStr, Resource};
use strom_locks::Mutex;
use strom_types::Mono;
use uuid::Uuid;

/// Rates cover between one and two of these periods.
const PERIOD_MS: u64 = 10_000;

/// A request that has started, and has no answer yet.
pub(crate) struct PendingRequest {
    pub api: ApiKey,
    pub client_id: Option<Arc<str>>,
    started: Mono,
    /// Set when the request is decoded.
    target: OnceLock<RequestTarget>,
    /// The ACLs have refused a part of it, which was recorded with the reason.
    pub is_refused: AtomicBool,
    /// It was recorded as waiting.
    pub is_late: AtomicBool,
}

/// A [`Resource`] that shares the request's frame.
struct RequestTarget {
    group: Option<ByteStr>,
    transactional_id: Option<ByteStr>,
    topic: Option<ByteStr>,
    topic_id: Uuid,
    partition: Option<i32>,
    wait_ms_max: u64,
}

impl PendingRequest {
    pub(crate) fn new(api: ApiKey, client_id: Option<Arc<str>>, started: Mono) -> Self {
        PendingRequest {
            api,
            client_id,
            started,
            target: OnceLock::new(),
            is_refused: AtomicBool::new(false),
            is_late: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_target(&self, resource: Resource<'_>, wait_ms_max: i32) {
        self.target.get_or_init(|| RequestTarget {
            group: resource.group.cloned(),
            transactional_id: resource.transactional_id.cloned(),
            topic: resource.topic.cloned(),
            topic_id: resource.topic_id,
            partition: resource.partition,
            wait_ms_max: u64::try_from(wait_ms_max).unwrap_or(0),
        });
    }

    pub(crate) fn resource(&self) -> Resource<'_> {
        self.target
            .get()
            .map_or_else(Resource::default, |target| Resource {
                group: target.group.as_ref(),
                transactional_id: target.transactional_id.as_ref(),
                topic: target.topic.as_ref(),
                topic_id: target.topic_id,
                partition: target.partition,
            })
    }

    /// How much longer the client has waited than it wanted to.
    pub(crate) fn overdue_ms(&self, now: Mono) -> u64 {
        let intended_ms = match self.api {
            // These wait for the other members of the group.
            ApiKey::JoinGroup | ApiKey::SyncGroup => u64::MAX,
            _ => self.target.get().map_or(0, |target| target.wait_ms_max),
        };
        now.ms_since(self.started).saturating_sub(intended_ms)
    }
}

/// Only the connection's own task changes it, so its lock is free unless a report is being made.
#[derive(Default)]
pub(crate) struct ConnectionActivity {
    state: Mutex<ActivityState>,
    /// Since when the next request has been waiting for memory. 0 = it does not.
    lacks_memory_since: AtomicU64,
    /// The API whose request the client keeps repeating, as its index plus 1, and since when. 0 = none.
    retried_api: AtomicUsize,
    retried_since: AtomicU64,
    /// The correlation id of ApiVersions, while nothing but the login has followed. Otherwise 0.
    greeting: AtomicU32,
    produces_without_acks: AtomicBool,
}

#[derive(Default)]
struct ActivityState {
    pending: VecDeque<Arc<PendingRequest>>,
    previous: LoadPeriod,
    current: LoadPeriod,
}

#[derive(Clone, Copy, Default)]
struct LoadPeriod {
    /// `None` = the connection was idle.
    begun: Option<Mono>,
    requests: u64,
    request_bytes: u64,
    reply_bytes: u64,
}

impl ActivityState {
    fn advance(&mut self, now: Mono) {
        let age_ms = self.current.begun.map_or(u64::MAX, |begun| now.ms_since(begun));
        if age_ms >= PERIOD_MS {
            let ended = std::mem::take(&mut self.current);
            self.previous = if age_ms < 2 * PERIOD_MS {
                ended
            } else {
                LoadPeriod::default()
            };
            self.current.begun = Some(now);
        }
    }
}

impl ConnectionActivity {
    pub(crate) fn begin(&self, request: Arc<PendingRequest>, bytes: usize) {
        let mut state = self.state.lock();
        state.advance(request.started);
        state.current.requests += 1;
        state.current.request_bytes += u64::try_from(bytes).unwrap_or(0);
        state.pending.push_back(request);
    }

    /// Requests end in the order in which they began.
    pub(crate) fn end_oldest(&self) -> Option<Arc<PendingRequest>> {
        self.state.lock().pending.pop_front()
    }

    /// The client gets no other reply before that to this request.
    pub(crate) fn oldest(&self) -> Option<Arc<PendingRequest>> {
        self.state.lock().pending.front().cloned()
    }

    /// Returns whether the request is part of setting up the connection.
    pub(crate) fn record_setup(&self, api: ApiKey, correlation_id: u32) -> bool {
        let is_setup = matches!(
            api,
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
        );
        if api == ApiKey::ApiVersions || !is_setup {
            self.greeting
                .store(if is_setup { correlation_id } else { 0 }, Relaxed);
        }
        is_setup
    }

    /// The correlation id of ApiVersions, if the client has set up the connection, but has not used it.
    pub(crate) fn unused_greeting(&self) -> Option<u32> {
        Some(self.greeting.load(Relaxed)).filter(|id| *id > 0)
    }

    pub(crate) fn record_produce_without_acks(&self) {
        self.produces_without_acks.store(true, Relaxed);
    }

    /// Whether the client has ever sent a Produce request with acks=0.
    pub(crate) fn produces_without_acks(&self) -> bool {
        self.produces_without_acks.load(Relaxed)
    }

    pub(crate) fn count_reply(&self, bytes: usize) {
        self.state.lock().current.reply_bytes += u64::try_from(bytes).unwrap_or(0);
    }

    pub(crate) fn set_lacks_memory(&self, since: Option<Mono>) {
        self.lacks_memory_since
            .store(since.map_or(0, |since| since.0), Relaxed);
    }

    pub(crate) fn lacks_memory_since(&self) -> Option<Mono> {
        Some(Mono(self.lacks_memory_since.load(Relaxed))).filter(|since| since.0 > 0)
    }

    /// Records that the client must repeat a request. Returns how long no request of this API has succeeded.
    pub(crate) fn retry(&self, api: ApiKey, now: Mono) -> u64 {
        if self.retried_api.swap(api.index() + 1, Relaxed) != api.index() + 1 {
            self.retried_since.store(now.0, Relaxed);
        }
        now.ms_since(Mono(self.retried_since.load(Relaxed)))
    }

    pub(crate) fn succeed(&self, api: ApiKey) {
        if self.retried_api.load(Relaxed) == api.index() + 1 {
            self.retried_api.store(0, Relaxed);
        }
    }

    /// Requests, their bytes, and the bytes of replies, each per second.
    pub(crate) fn rates(&self, now: Mono) -> [f64; 3] {
        let state = self.state.lock();
        let (previous, current) = (state.previous, state.current);
        let is_recent = current
            .begun
            .is_some_and(|begun| now.ms_since(begun) < 2 * PERIOD_MS);
        let Some(begun) = previous.begun.or(current.begun).filter(|_| is_recent) else {
            return [0.0; 3];
        };
        let seconds = now.since(begun).as_secs_f64().max(1.0);
        [
            previous.requests + current.requests,
            previous.request_bytes + current.request_bytes,
            previous.reply_bytes + current.reply_bytes,
        ]
        .map(|total| total as f64 / seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    #[test]
    fn long_polls_and_joins_wait_on_purpose() {
        let overdue_ms = |api, wait_ms_max| {
            let request = PendingRequest::new(api, None, at(10));
            request.set_target(Resource::default(), wait_ms_max);
            request.overdue_ms(at(70))
        };
        assert_eq!(overdue_ms(ApiKey::Produce, 0), 60_000);
        assert_eq!(overdue_ms(ApiKey::Fetch, 55_000), 5_000);
        assert_eq!(overdue_ms(ApiKey::JoinGroup, 0), 0);
    }

    #[test]
    fn retries_last_until_the_same_api_succeeds() {
        let activity = ConnectionActivity::default();
        assert_eq!(activity.retry(ApiKey::EndTxn, at(1)), 0);
        activity.succeed(ApiKey::Metadata);
        assert_eq!(activity.retry(ApiKey::EndTxn, at(5)), 4_000);
        activity.succeed(ApiKey::EndTxn);
        assert_eq!(activity.retry(ApiKey::EndTxn, at(6)), 0);
    }

    #[test]
    fn rates_show_the_recent_load() {
        let activity = ConnectionActivity::default();
        for second in 0..100 {
            let bytes = if second < 50 { 9_000 } else { 100 };
            activity.begin(
                Arc::new(PendingRequest::new(ApiKey::Fetch, None, at(second))),
                bytes,
            );
            activity.end_oldest();
            activity.count_reply(7);
        }
        assert_eq!(activity.rates(at(100)), [1.0, 100.0, 7.0]);
        assert_eq!(activity.rates(at(110)), [0.0; 3]);
    }
}
