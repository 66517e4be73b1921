//! Model clients, which react to acknowledgements, errors, timeouts and rebalances as real ones do.

mod admin;
mod consumer;
mod member;
mod membership;
mod prober;
mod processor;
mod producer;
mod quiet;
mod renewer;
mod share_member;
mod transactions;
mod writer;

use std::time::Duration;

use strom_types::TopicIdPartition;

use crate::clock::MS;
use crate::message::{Addr, Body, Request};
use crate::node_context::NodeContext;
use crate::times::Times;

pub(crate) use admin::Admin;
pub(crate) use consumer::{Consumer, Isolation};
pub(crate) use member::{Member, TOPIC};
pub(crate) use prober::Prober;
pub(crate) use processor::Processor;
pub(crate) use producer::{Mode, Producer};
pub(crate) use quiet::{QUIET_GROUP, QuietReader};
pub(crate) use renewer::Renewer;
pub(crate) use share_member::ShareMember;
pub(crate) use writer::Writer;

/// Timeout of most requests.
const TIMEOUT: Duration = Times::SHORT.client_request_max;

pub(crate) enum ClientNode {
    Admin(Admin),
    Producer(Producer),
    Consumer(Consumer),
    Member(Member),
    Writer(Writer),
    Processor(Box<Processor>),
    Quiet(Box<QuietReader>),
    Renewer(Renewer),
    Share(ShareMember),
    Prober(Prober),
}

impl ClientNode {
    pub(crate) fn wake(&mut self, ctx: &mut NodeContext) -> u64 {
        match self {
            ClientNode::Admin(admin) => admin.wake(ctx),
            ClientNode::Producer(producer) => producer.wake(ctx),
            ClientNode::Consumer(consumer) => consumer.wake(ctx),
            ClientNode::Member(member) => member.wake(ctx),
            ClientNode::Writer(writer) => writer.wake(ctx),
            ClientNode::Processor(processor) => processor.wake(ctx),
            ClientNode::Quiet(reader) => reader.wake(ctx),
            ClientNode::Renewer(renewer) => renewer.wake(ctx),
            ClientNode::Share(member) => member.wake(ctx),
            ClientNode::Prober(prober) => prober.wake(ctx),
        }
        ctx.rng.range(8 * MS, 14 * MS)
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            ClientNode::Member(member) => member.describe(),
            ClientNode::Writer(writer) => writer.describe(),
            ClientNode::Processor(processor) => processor.describe(),
            ClientNode::Quiet(reader) => reader.describe(),
            ClientNode::Share(member) => member.describe(),
            _ => String::new(),
        }
    }

    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, body: Body) {
        match (self, body) {
            (ClientNode::Admin(admin), Body::ControllerReply { reply, .. }) => admin.handle_reply(&reply),
            (ClientNode::Producer(producer), Body::Answer { call, answer }) => {
                producer.handle_answer(ctx, call, &answer);
            }
            (ClientNode::Consumer(consumer), Body::Answer { call, answer }) => {
                consumer.handle_answer(ctx, call, answer);
            }
            (ClientNode::Member(member), Body::Answer { call, answer }) => {
                member.handle_answer(ctx, call, answer);
            }
            (ClientNode::Writer(writer), Body::Answer { call, answer }) => {
                writer.handle_answer(ctx, call, &answer);
            }
            (ClientNode::Processor(processor), Body::Answer { call, answer }) => {
                processor.handle_answer(ctx, call, answer);
            }
            (ClientNode::Quiet(reader), Body::Answer { call, answer }) => {
                reader.handle_answer(ctx, call, &answer);
            }
            (ClientNode::Share(member), Body::Answer { call, answer }) => {
                member.handle_answer(ctx, call, answer);
            }
            (ClientNode::Prober(prober), Body::Answer { call, answer }) => {
                prober.handle_answer(ctx, call, &answer);
            }
            _ => {}
        }
    }

    /// The kind of request that has had no success for the longest time, and the simulated time of its last one.
    pub(crate) fn oldest_success(&self) -> Option<(u64, String)> {
        match self {
            ClientNode::Prober(prober) => prober.oldest_success(),
            ClientNode::Writer(writer) => Some((writer.committed_at, "a transaction".to_owned())),
            _ => None,
        }
    }
}

/// A gateway, its incarnation, and the number of the connection to it.
type Connection = (usize, u64, u64);

/// A client's connection to the cluster. It uses one gateway at a time.
#[derive(Clone, Debug)]
struct Caller {
    index: usize,
    gateway: usize,
    gateways: usize,
}

impl Caller {
    fn new(ctx: &mut NodeContext, index: usize, gateways: usize) -> Self {
        Caller {
            index,
            gateway: ctx.rng.index(gateways),
            gateways,
        }
    }

    fn addr(&self) -> Addr {
        Addr::Client(self.index)
    }

    fn send_request(&self, ctx: &mut NodeContext, request: Request) -> u64 {
        let call = ctx.number();
        let to = Addr::Gateway(self.gateway);
        ctx.send(self.addr(), to, Body::Request { call, request });
        call
    }

    /// Identifies the current connection to the gateway.
    fn connection(&self, ctx: &NodeContext) -> Connection {
        let gateway = Addr::Gateway(self.gateway);
        (
            self.gateway,
            ctx.incarnation(gateway),
            ctx.net.connection(self.addr(), gateway),
        )
    }

    /// Whether the gateway has closed its ports.
    fn is_refused(&self, ctx: &NodeContext) -> bool {
        ctx.net.routes.refuses((self.addr(), Addr::Gateway(self.gateway)))
    }

    /// Closes the connection and uses the next gateway.
    fn reconnect(&mut self, ctx: &mut NodeContext) {
        ctx.net.break_connection(self.addr(), Addr::Gateway(self.gateway));
        self.gateway = (self.gateway + 1) % self.gateways.max(1);
    }
}

/// Partitions of a topic in ascending order.
pub(crate) type Keys = Vec<TopicIdPartition>;
