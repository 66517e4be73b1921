//! The requests of a connection that are being handled, and whether the next one may start.

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::poll;
use futures::stream::{FuturesOrdered, StreamExt};
use strom_kafka_codec::ApiKey;
use strom_tasks::Clock;
use strom_types::Mono;

use crate::api::Concurrency;
use crate::config::ConnectionLimits;
use crate::net::{MemoryPermit, Reply, RequestFailure};
use crate::server::handling_time::measured;
use crate::slow_requests::{RequestTimer, timed};

/// Requests that wait for others or for records. A client can repeat them if it gets no reply.
const WAITING: [ApiKey; 3] = [ApiKey::Fetch, ApiKey::JoinGroup, ApiKey::SyncGroup];

/// A request whose handler has returned.
pub(super) struct FinishedRequest {
    pub(super) request: InFlightRequest,
    pub(super) result: Result<Reply, RequestFailure>,
}

pub(super) struct InFlightRequest {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) client_id: Option<Arc<str>>,
    /// Processing time without waits. 0 if no quota is set.
    pub(super) worked: Duration,
    pub(super) concurrency: Concurrency,
    pub(super) bytes: usize,
    pub(super) arrived: Mono,
    /// When the throttling before this request ended.
    pub(super) throttled_until: Mono,
    pub(super) started: Mono,
    pub(super) answered: Mono,
    pub(super) timer: RequestTimer,
    /// The request is part of a trace.
    pub(super) is_traced: bool,
    /// The request's memory, released when the reply has been written.
    pub(super) _memory: MemoryPermit,
}

impl InFlightRequest {
    /// Waits for the reply. `has_quotas` = measure the processing time.
    pub(super) async fn finish(
        mut self,
        reply: impl Future<Output = Result<Reply, RequestFailure>>,
        has_quotas: bool,
        clock: Clock,
    ) -> FinishedRequest {
        let reply = timed(std::mem::take(&mut self.timer), reply);
        let (result, timer) = match has_quotas {
            true => {
                let (outcome, worked) = measured(reply).await;
                self.worked = worked;
                outcome
            }
            false => reply.await,
        };
        (self.timer, self.answered) = (timer, clock.mono());
        FinishedRequest {
            request: self,
            result,
        }
    }
}

/// A queue: requests complete in the order in which they started.
#[derive(Default)]
pub(super) struct InFlight {
    requests: FuturesOrdered<BoxFuture<'static, FinishedRequest>>,
    /// Number of requests that must be answered before the gateway may stop.
    expected: usize,
    bytes: usize,
    /// A `Serial` request is running.
    is_serial: bool,
    /// The API of a running `OneAtATime` request.
    single: Option<ApiKey>,
}

impl InFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Whether a request is in flight that the client could not safely repeat.
    pub(super) fn expects_answer(&self) -> bool {
        self.expected > 0
    }

    /// Whether another request may start. `next` = its API, if known.
    pub(super) fn admits(&self, next: Option<i16>, limits: &ConnectionLimits) -> bool {
        !self.is_serial
            && self.single.is_none_or(|running| next != Some(running.as_i16()))
            && self.requests.len() < limits.in_flight_max
            && self.bytes < limits.in_flight_bytes_max
    }

    pub(super) fn begin(&mut self, key: ApiKey, concurrency: Concurrency, bytes: usize) {
        match concurrency {
            Concurrency::Serial => self.is_serial = true,
            Concurrency::OneAtATime => self.single = Some(key),
            Concurrency::Pipelined => {}
        }
        self.bytes += bytes;
        self.expected += usize::from(!WAITING.contains(&key));
    }

    pub(super) fn push(&mut self, request: BoxFuture<'static, FinishedRequest>) {
        self.requests.push_back(request);
    }

    pub(super) async fn next(&mut self) -> Option<FinishedRequest> {
        let finished = self.requests.next().await?;
        self.end(&finished.request);
        Some(finished)
    }

    /// The next completed request, if there is one already.
    pub(super) async fn next_ready(&mut self) -> Option<FinishedRequest> {
        let Poll::Ready(finished) = poll!(self.requests.next()) else {
            return None;
        };
        let finished = finished?;
        self.end(&finished.request);
        Some(finished)
    }

    fn end(&mut self, request: &InFlightRequest) {
        self.bytes -= request.bytes;
        self.expected -= usize::from(!WAITING.contains(&request.key));
        match request.concurrency {
            Concurrency::Serial => self.is_serial = false,
            Concurrency::OneAtATime => self.single = None,
            Concurrency::Pipelined => {}
        }
    }
}
