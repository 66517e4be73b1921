//! A call to the active controller: `ControllerClient::call` as a state machine.

use std::time::Duration;

use strom_grpc_client::{Attempts, CallError, LeaderSearch, RetrySafety};
use strom_metadata::Reply;
use strom_types::Mono;

use crate::message::{Addr, Body, ControllerReply, ControllerRequest};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;

pub(crate) struct Call {
    request: ControllerRequest,
    limit: Duration,
    began: Mono,
    attempts: Attempts,
    state: State,
}

enum State {
    /// The next attempt begins at this time.
    Pause(Mono),
    Sent {
        call: u64,
        target: String,
        link: Link,
    },
}

impl Call {
    pub(crate) fn new(now: Mono, limit: Duration, safety: RetrySafety, request: ControllerRequest) -> Self {
        Call {
            request,
            limit,
            began: now,
            attempts: Attempts::new(limit, safety),
            state: State::Pause(now),
        }
    }

    /// Sends the next attempt or handles a timeout. Returns the error if the call has failed.
    pub(crate) fn advance(
        &mut self,
        ctx: &mut NodeContext,
        own: Addr,
        search: &mut LeaderSearch,
    ) -> Option<CallError> {
        let now = ctx.mono(own);
        match &self.state {
            State::Pause(until) if now < *until => None,
            State::Pause(_) => {
                let target = search.target().to_owned();
                let to = Addr::at(&target);
                let Some(link) = ctx.connect(own, to) else {
                    let reason = "connection refused".to_owned();
                    return self.failed(ctx, now, search, CallError::Unreachable { target, reason });
                };
                let call = ctx.number();
                let request = self.request.clone();
                ctx.send(own, to, Body::ControllerRequest { call, request });
                self.state = State::Sent { call, target, link };
                None
            }
            State::Sent { target, link, .. }
                if ctx.is_broken(*link) || now.since(self.began) >= self.limit =>
            {
                let (target, reason) = (target.clone(), "no answer".to_owned());
                self.failed(ctx, now, search, CallError::Indeterminate { target, reason })
            }
            State::Sent { .. } => None,
        }
    }

    /// Handles an answer to the current attempt. Returns the outcome if the call has ended.
    pub(crate) fn handle_reply(
        &mut self,
        ctx: &NodeContext,
        own: Addr,
        search: &mut LeaderSearch,
        (answered, reply): (u64, &ControllerReply),
    ) -> Option<Result<Reply, CallError>> {
        let State::Sent { call, target, .. } = &self.state else {
            return None;
        };
        if *call != answered {
            return None;
        }
        match reply {
            ControllerReply::Reply(reply) => Some(Ok(reply.clone())),
            ControllerReply::Refused(error) => {
                let error = CallError::of_service(target, error.clone());
                self.failed(ctx, ctx.mono(own), search, error).map(Err)
            }
            _ => None,
        }
    }

    fn failed(
        &mut self,
        ctx: &NodeContext,
        now: Mono,
        search: &mut LeaderSearch,
        error: CallError,
    ) -> Option<CallError> {
        let asked = match &self.state {
            State::Sent { target, .. } => target.clone(),
            State::Pause(_) => search.target().to_owned(),
        };
        search.failed(&asked, &error);
        let last = error.clone();
        match self.attempts.failed(now.since(self.began), error) {
            Ok(pause) => {
                self.state = State::Pause(now + pause);
                None
            }
            Err(_) if ctx.is_without(Mutant::LostAnswer) => Some(last),
            Err(error) => Some(error),
        }
    }
}
