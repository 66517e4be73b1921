//! The broker's lease without the active controller, as in `crates/services/broker/src/lifecycle/grants.rs`, and the
//! requests that wait for a grant.

use strom_proto::v1;
use strom_replication::LeaseState;
use strom_types::Mono;

use super::request_handler::RequestHandler;
use super::{BrokerNode, BrokerProcess};
use crate::message::{Addr, Body, PingPath, Request};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

#[derive(Default)]
pub(super) struct LeaseUpkeep {
    next_ask: Mono,
    /// Requests that have arrived in a gap between grants, with their callers.
    waiting: Vec<((Addr, u64), Request)>,
}

impl BrokerProcess {
    pub(super) fn answer_ping(
        &self,
        ctx: &mut NodeContext,
        from: Addr,
        path: PingPath,
        ping: &v1::PingRequest,
    ) {
        let (image, now) = (self.controller_session.watcher.image(), ctx.mono(self.addr()));
        let answer = |epoch| self.exchange.answer((self.id(), epoch), image, ping.grantee, now);
        let reply = v1::PingReply {
            sent_at: ping.sent_at,
            broker: self.epoch.map(answer),
            ..v1::PingReply::default()
        };
        ctx.send(self.addr(), from, Body::PingReply { path, reply });
    }

    pub(super) fn handle_ping_reply(&mut self, ctx: &mut NodeContext, path: PingPath, reply: v1::PingReply) {
        let verified = self.links.handle_reply(ctx, path, reply);
        let Some((sent_at, mut reply)) = verified.and_then(|reply| Some((reply.sent_at, reply.broker?)))
        else {
            return;
        };
        if ctx.is_without(Mutant::DeposedAt) {
            reply.deposed_at = reply.deposed_at.map(|_| 0);
        }
        self.exchange
            .answered(Mono(sent_at), &reply, ctx.mono(self.addr()));
    }

    /// Asks the other brokers for grants while that of the controller is about to end.
    pub(super) fn ask_for_grants(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.addr());
        if now < self.upkeep.next_ask {
            return;
        }
        self.upkeep.next_ask = now + ctx.times.lease.interval();
        if self.exchange.grants.lease().needs_brokers(now) {
            let grantee = v1::Grantee {
                broker_id: self.id().get(),
                broker_epoch: self.epoch_number(),
            };
            self.links.ask_for_grants(ctx, grantee);
        }
    }
}

/// Holds requests back in a gap between grants, and lets them continue.
pub(super) struct LeaseGate<'a> {
    pub(super) node: &'a mut BrokerNode,
}

impl LeaseGate<'_> {
    /// Records are appended at once, because only their acknowledgements need a grant.
    pub(super) fn handle_request(&mut self, ctx: &mut NodeContext, caller: (Addr, u64), request: Request) {
        if matches!(request, Request::Produce { .. } | Request::ProducerId) {
            return RequestHandler::new(self.node, ctx, caller).serve(request);
        }
        if let Some(process) = &mut self.node.process {
            process.upkeep.waiting.push((caller, request));
        }
    }

    /// Serves the requests that wait, unless the broker is in a gap between grants.
    pub(super) fn serve_waiting(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.node.addr());
        let Some(process) = &mut self.node.process else {
            return;
        };
        if process.exchange.grants.lease().state(now) != LeaseState::Pending {
            for (caller, request) in std::mem::take(&mut process.upkeep.waiting) {
                RequestHandler::new(self.node, ctx, caller).serve(request);
            }
        }
    }
}
