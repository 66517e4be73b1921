//! The requests whose replies are being written.

use strom_kafka_codec::ApiKey;
use strom_types::Mono;

use super::in_flight::InFlightRequest;
use crate::gateway_state::GatewayState;
use crate::net::ConnectionInfo;
use crate::slow_requests::{CompletedRequest, RequestTimer, Stages};

/// Number of timers to reuse: as many as a producer has requests in flight by default.
const SPARE_MAX: usize = 5;

#[derive(Default)]
pub(super) struct ReplyBatch {
    /// Each request with the size of its reply, and the time at which the replies before it had been written. The
    /// requests hold their memory permits.
    requests: Vec<(InFlightRequest, Mono, usize)>,
    timers: Vec<RequestTimer>,
    /// When the last reply to a Metadata request was written.
    pub(super) metadata_sent: Option<Mono>,
}

impl ReplyBatch {
    /// Returns the timer of an earlier request, or a new one.
    pub(super) fn spare_timer(&mut self) -> RequestTimer {
        self.timers.pop().unwrap_or_default()
    }

    pub(super) fn push(&mut self, request: InFlightRequest, next: Mono, reply_bytes: usize) {
        self.requests.push((request, next, reply_bytes));
    }

    /// Reports the durations of the requests once their replies have been written.
    pub(super) fn complete(&mut self, gateway: &GatewayState, connection: &ConnectionInfo) {
        if self.requests.is_empty() {
            return;
        }
        let sent = gateway.clock().mono();
        for (mut request, next, reply_bytes) in self.requests.drain(..) {
            if request.key == ApiKey::Metadata {
                self.metadata_sent = Some(sent);
            }
            let completed = CompletedRequest {
                api: request.key,
                version: request.version,
                client_id: request.client_id.as_deref().unwrap_or_default(),
                request_bytes: request.bytes,
                reply_bytes,
                stages: Stages {
                    arrived: request.arrived,
                    throttled_until: request.throttled_until,
                    started: request.started,
                    answered: request.answered,
                    next,
                    sent,
                },
                timeline: request.timer.timeline(),
                is_traced: request.is_traced,
            };
            gateway.slow_requests().record(connection, completed);
            if self.timers.len() < SPARE_MAX {
                self.timers.push(request.timer);
            }
        }
        self.requests.shrink_to(SPARE_MAX);
    }
}
