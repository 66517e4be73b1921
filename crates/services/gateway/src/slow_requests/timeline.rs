//! Records where a request spends its time.
//!
//! The timer belongs to the request's task, like the current span of `tracing`, so every function that calls another
//! service can add to it. Timers are reused. Nothing is allocated unless the request is slow.

use std::cell::RefCell;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use strom_proto::v1::{FetchTimes, ProduceTimes};
use strom_tasks::Clock;
use strom_types::{BrokerId, Mono};

use super::PeerClock;

/// Number of partitions that are recorded for a slow request.
const PARTITIONS_MAX: usize = 3;

tokio::task_local! {
    static TIMER: RequestTimer;
}

/// Records the timeline of one request after the other.
#[derive(Default)]
pub(crate) struct RequestTimer(Box<RefCell<Timeline>>);

impl RequestTimer {
    /// Starts a new timeline. A request that takes longer than `slow_after` is slow.
    pub(crate) fn begin(&mut self, arrived: Mono, slow_after: Duration) {
        *self.0.get_mut() = Timeline {
            arrived,
            slow_after,
            ..Default::default()
        };
    }

    pub(crate) fn timeline(&mut self) -> &mut Timeline {
        self.0.get_mut()
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline {
    arrived: Mono,
    slow_after: Duration,
    /// The first error code in the reply.
    pub error: i16,
    /// How long calls to other services took. Overlapping calls count once.
    pub remote: Duration,
    remote_until: Mono,
    /// How long the client wanted to wait, for example for new records.
    pub waited: Duration,
    /// The call that delayed the request most.
    pub longest: Option<ServiceCall>,
    pub partitions: Vec<String>,
}

/// One call to another service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceCall {
    pub with: Service,
    pub took: Duration,
    /// How much longer the request took because of this call.
    added: Duration,
    /// The time to the leader, and the times that the leader reported.
    pub leader: Option<(Duration, LeaderTimes)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Service {
    Controller,
    Broker(BrokerId),
}

/// The times that a leader reports for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LeaderTimes {
    /// By the leader's clock.
    pub received: Mono,
    pub waited: Duration,
    /// The time to check and append records, or to read them.
    pub worked: Duration,
    pub synced: Duration,
    pub followers: Duration,
    pub last_follower: Option<BrokerId>,
}

impl LeaderTimes {
    pub(crate) fn total(&self) -> Duration {
        let parts = [self.waited, self.worked, self.synced, self.followers];
        parts.into_iter().fold(Duration::ZERO, Duration::saturating_add)
    }
}

impl From<ProduceTimes> for LeaderTimes {
    fn from(times: ProduceTimes) -> Self {
        LeaderTimes {
            received: Mono(times.received_ns),
            waited: Duration::ZERO,
            worked: Duration::from_micros(times.append_us),
            synced: Duration::from_micros(times.sync_us),
            followers: Duration::from_micros(times.followers_us),
            last_follower: times.last_follower.map(BrokerId),
        }
    }
}

impl From<FetchTimes> for LeaderTimes {
    fn from(times: FetchTimes) -> Self {
        LeaderTimes {
            received: Mono(times.received_ns),
            waited: Duration::from_micros(times.wait_us),
            worked: Duration::from_micros(times.read_us),
            ..Default::default()
        }
    }
}

impl Timeline {
    fn add(&mut self, service_call: ServiceCall, sent: Mono, answered: Mono) {
        let added = answered.since(sent.max(self.remote_until));
        self.remote += added;
        self.remote_until = self.remote_until.max(answered);
        if self.longest.is_none_or(|longest| longest.added < added) {
            self.longest = Some(ServiceCall {
                added,
                ..service_call
            });
        }
    }

    fn is_slow(&self) -> bool {
        self.remote_until.since(self.arrived).saturating_sub(self.waited) >= self.slow_after
    }
}

/// Runs `work` with a timer, and returns both.
pub(crate) async fn timed<F: Future>(timer: RequestTimer, work: F) -> (F::Output, RequestTimer) {
    let mut work = pin!(TIMER.scope(timer, work));
    let output = work.as_mut().await;
    let timer = work.as_mut().take_value();
    (output, timer.unwrap_or_default())
}

/// Adds to the current request's timeline. Does nothing outside of a request.
fn record(add: impl FnOnce(&mut Timeline)) {
    let _ = TIMER.try_with(|timer| add(&mut timer.0.borrow_mut()));
}

pub(crate) fn record_error(code: i16) {
    record(|timeline| timeline.error = code);
}

/// Calls another service, and records how long it took.
pub(crate) async fn timed_call<F: Future>(with: Service, clock: &Clock, call: F) -> F::Output {
    let sent = clock.mono();
    let answer = call.await;
    let answered = clock.mono();
    let service_call = ServiceCall {
        with,
        took: answered.since(sent),
        added: Duration::ZERO,
        leader: None,
    };
    record(|timeline| timeline.add(service_call, sent, answered));
    answer
}

/// One request to a partition leader over a stream.
pub(crate) struct LeaderCall<'a> {
    pub leader: BrokerId,
    pub clock: &'a PeerClock,
    pub sent: Mono,
    /// How long the leader may wait for records.
    pub wait_max: Duration,
}

impl LeaderCall<'_> {
    /// Records the call when it has been answered or given up. Older brokers return no `times`. The names of
    /// `partitions` are kept only if the client's request is slow by now.
    pub(crate) fn record<N, P>(&self, times: Option<LeaderTimes>, partitions: N)
    where
        N: FnOnce() -> P,
        P: Iterator<Item = String>,
    {
        let answered = self.clock.local().mono();
        let took = answered.since(self.sent);
        let leader = times.map(|times| {
            let ways = took.saturating_sub(times.total());
            (self.clock.time_to_leader(self.sent, times.received, ways), times)
        });
        let call = ServiceCall {
            with: Service::Broker(self.leader),
            took,
            added: Duration::ZERO,
            leader,
        };
        let waited = times.map_or(took.min(self.wait_max), |times| times.waited);
        record(|timeline| {
            timeline.add(call, self.sent, answered);
            timeline.waited = timeline.waited.max(waited);
            if timeline.is_slow() {
                let left = PARTITIONS_MAX.saturating_sub(timeline.partitions.len());
                timeline.partitions.extend(partitions().take(left));
            }
        });
    }
}

#[cfg(test)]
pub(super) mod testing {
    use super::*;

    pub(in crate::slow_requests) const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    pub(in crate::slow_requests) const fn at(millis: u64) -> Mono {
        Mono(millis * 1_000_000)
    }

    /// The timeline of a request that has called one broker.
    pub(in crate::slow_requests) fn answered_by(
        id: i32,
        sent: Mono,
        answered: Mono,
        leader: Option<(Duration, LeaderTimes)>,
    ) -> Timeline {
        let mut timeline = Timeline::default();
        timeline.add(service_call(id, answered.since(sent), leader), sent, answered);
        timeline
    }

    pub(super) fn service_call(
        id: i32,
        took: Duration,
        leader: Option<(Duration, LeaderTimes)>,
    ) -> ServiceCall {
        ServiceCall {
            with: Service::Broker(BrokerId(id)),
            took,
            added: Duration::ZERO,
            leader,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::testing::{at, ms, service_call};
    use super::*;

    #[test]
    fn the_call_that_delays_the_request_most_is_kept() {
        let mut timer = RequestTimer::default();
        timer.begin(at(0), ms(50));
        let timeline = timer.timeline();
        let add = |timeline: &mut Timeline, id, sent: Duration, answered: Duration| {
            timeline.add(
                service_call(id, answered - sent, None),
                at(0) + sent,
                at(0) + answered,
            );
        };
        add(timeline, 1, ms(10), ms(20));
        // These calls run at the same time as the first one, and only the first of them adds time.
        add(timeline, 2, ms(10), ms(40));
        add(timeline, 3, ms(10), ms(40));
        assert_eq!(timeline.remote, ms(30));
        assert_eq!(timeline.longest.unwrap().with, Service::Broker(BrokerId(2)));
        assert!(!timeline.is_slow());
        add(timeline, 4, ms(50), ms(80));
        assert_eq!(timeline.remote, ms(60));
        assert_eq!(timeline.longest.unwrap().with, Service::Broker(BrokerId(4)));
        assert!(timeline.is_slow());
        timeline.waited = ms(31);
        assert!(!timeline.is_slow(), "the client wanted to wait");
    }

    #[tokio::test]
    async fn each_request_has_its_own_timeline() {
        let work = async {
            record_error(7);
            timed_call(Service::Controller, &Clock::system(), async { "answer" }).await
        };
        let (answer, mut timer) = timed(RequestTimer::default(), work).await;
        assert_eq!((answer, timer.timeline().error), ("answer", 7));
        assert_eq!(timer.timeline().longest.unwrap().with, Service::Controller);
        let (answer, mut timer) = timed(timer, async { "then" }).await;
        assert_eq!((answer, timer.timeline().error), ("then", 7));
        record_error(8);
        timer.begin(at(1), ms(1));
        assert_eq!(timer.timeline().error, 0, "of the request before");
    }
}
