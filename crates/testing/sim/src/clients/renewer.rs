//! An operator that sometimes deletes a topic and creates it again with the same name.

use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::TopicId;

use crate::clock::MS;
use crate::message::{Addr, Body, ControllerRequest};
use crate::node_context::NodeContext;

pub(super) const TOPIC: &str = "quiet";
/// Shortest and longest time until a topic is deleted.
const KEPT_MS: (u64, u64) = (500, 6_000);

pub(crate) struct Renewer {
    index: usize,
    controllers: usize,
    /// The current topic, or the one to create.
    id: TopicId,
    delete_at: u64,
    /// Time of the next request.
    ask_at: u64,
}

impl Renewer {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, controllers: usize) -> Self {
        Renewer {
            index,
            controllers,
            id: TopicId::from_bytes(ctx.rng.bytes16()),
            delete_at: u64::MAX,
            ask_at: 0,
        }
    }

    pub(super) fn wake(&mut self, ctx: &mut NodeContext) {
        let present = ctx.invariants.image.topic_by_name(TOPIC).map(|topic| topic.id);
        match present {
            Some(id) if id == self.id => {
                if self.delete_at == u64::MAX {
                    self.delete_at = ctx.now + ctx.rng.range(KEPT_MS.0, KEPT_MS.1) * MS;
                }
                if ctx.now >= self.delete_at && !ctx.healed {
                    self.id = TopicId::from_bytes(ctx.rng.bytes16());
                    self.delete_at = u64::MAX;
                }
            }
            Some(old) => self.send_request(ctx, ControllerRequest::DeleteTopics(delete(old))),
            None => self.send_request(ctx, ControllerRequest::CreateTopics(create(self.id))),
        }
    }

    /// Repeats a request until the metadata contains the change. Answers may be lost.
    fn send_request(&mut self, ctx: &mut NodeContext, request: ControllerRequest) {
        if ctx.now < self.ask_at {
            return;
        }
        self.ask_at = ctx.now + 100 * MS;
        let (call, controller) = (ctx.number(), ctx.rng.index(self.controllers));
        let body = Body::ControllerRequest { call, request };
        ctx.send(Addr::Client(self.index), Addr::Controller(controller), body);
    }
}

fn delete(id: TopicId) -> v1::DeleteTopicsRequest {
    v1::DeleteTopicsRequest {
        topics: vec![v1::TopicName {
            name: String::new(),
            topic_id: topic_id_bytes(id),
        }],
    }
}

fn create(id: TopicId) -> v1::CreateTopicsRequest {
    // With a lower value, the loss of one disk may destroy the last replica in sync, if the other replicas crashed
    // earlier.
    let configs = [("min.insync.replicas".to_owned(), "2".to_owned())];
    let topic = v1::NewTopic {
        name: TOPIC.to_owned(),
        partitions: 2,
        replication_factor: 3,
        topic_id: topic_id_bytes(id),
        configs: configs.into(),
        ..Default::default()
    };
    v1::CreateTopicsRequest {
        topics: vec![topic],
        validate_only: false,
    }
}
