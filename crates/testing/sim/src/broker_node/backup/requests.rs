//! The requests of one task to the object store. They are sent one after the other, each until it is answered.

use std::collections::VecDeque;
use std::time::Duration;

use strom_types::Mono;

use crate::message::{Addr, Body, BucketRequest};
use crate::node_context::NodeContext;

/// A request without an answer is sent again after this time.
const ANSWER_MAX: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct BucketRequests {
    waiting: VecDeque<BucketRequest>,
    /// The call of the first one, and when to repeat it.
    call: Option<(u64, Mono)>,
}

impl BucketRequests {
    pub(super) fn push(&mut self, request: BucketRequest) {
        self.waiting.push_back(request);
    }

    /// Sends the first request if that is due. Returns whether all requests are answered.
    pub(super) fn poll(&mut self, ctx: &mut NodeContext, own: Addr) -> bool {
        let Some(request) = self.waiting.front() else {
            return true;
        };
        let now = ctx.mono(own);
        if self.call.is_none_or(|(_, repeat_at)| repeat_at <= now) {
            let call = self.call.map_or_else(|| ctx.number(), |(call, _)| call);
            self.call = Some((call, now + ANSWER_MAX));
            let request = request.clone();
            ctx.send(own, Addr::Bucket, Body::BucketRequest { call, request });
        }
        false
    }

    /// Returns whether this is the answer to the first request.
    pub(super) fn complete(&mut self, call: u64) -> bool {
        let is_first = self.call.take_if(|(sent, _)| *sent == call).is_some();
        if is_first {
            self.waiting.pop_front();
        }
        is_first
    }
}
