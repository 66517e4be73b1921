//! The operator: creates topics, elects preferred leaders and reassigns partitions.

use strom_metadata::Reply;
use strom_proto::v1;
use strom_types::Mono;

use super::TIMEOUT;
use crate::message::{Addr, Body, ControllerReply, ControllerRequest};
use crate::node_context::NodeContext;

pub(crate) struct Admin {
    index: usize,
    controllers: usize,
    target: usize,
    topics: v1::CreateTopicsRequest,
    created: bool,
    asked: Option<(u64, Mono)>,
}

impl Admin {
    pub(crate) fn new(index: usize, controllers: usize, topics: v1::CreateTopicsRequest) -> Self {
        Admin {
            index,
            controllers,
            target: 0,
            topics,
            created: false,
            asked: None,
        }
    }

    pub(crate) fn elect(&self, ctx: &mut NodeContext) {
        let request = v1::ElectLeadersRequest {
            unclean: false,
            partitions: Vec::new(),
            all: true,
        };
        self.send_to_all(ctx, &ControllerRequest::ElectLeaders(request));
    }

    pub(crate) fn reassign(&self, ctx: &mut NodeContext, wish: v1::PartitionReassignment) {
        self.send_to_all(ctx, &ControllerRequest::reassign(wish));
    }

    /// Sends a request to all controllers. The leader carries it out.
    pub(crate) fn send_to_all(&self, ctx: &mut NodeContext, request: &ControllerRequest) {
        let call = ctx.number();
        for controller in 0..self.controllers {
            let body = Body::ControllerRequest {
                call,
                request: request.clone(),
            };
            ctx.send(Addr::Client(self.index), Addr::Controller(controller), body);
        }
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let addr = Addr::Client(self.index);
        let now = ctx.mono(addr);
        if self.created || self.asked.is_some_and(|(_, at)| now.since(at) < TIMEOUT / 10) {
            return;
        }
        self.target = (self.target + 1) % self.controllers.max(1);
        let call = ctx.number();
        let request = ControllerRequest::CreateTopics(self.topics.clone());
        let to = Addr::Controller(self.target);
        ctx.send(addr, to, Body::ControllerRequest { call, request });
        self.asked = Some((call, now));
    }

    pub(super) fn handle_reply(&mut self, reply: &ControllerReply) {
        if let ControllerReply::Reply(Reply::CreateTopics(reply)) = reply {
            // Creating a topic again with the same id is a success.
            self.created |= reply.results.iter().all(|result| result.error.is_none());
        }
    }
}
