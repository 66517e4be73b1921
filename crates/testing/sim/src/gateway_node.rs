//! A gateway: routes requests by its watched metadata and translates errors. It has no other state.

mod codes;
mod stance;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use strom_grpc_client::{LeaderSearch, RetrySafety};
use strom_links::GatewayStance;
use strom_metadata::{Image, Reply};
use strom_proto::v1;
use strom_types::{
    AdmittedBatch, ErrorCode, GROUP_METADATA_TOPIC, LeaderEpoch, MetadataOffset, Mono, ProducerBatch,
    ProducerOrder, TRANSACTION_STATE_TOPIC, TopicIdPartition, leaves_gap,
};

use crate::broker_node::{broker_index, coordinator_of};
use crate::clock::MS;
use crate::controller_client::{Call, Watcher, endpoints};
use crate::link_monitor::LinkMonitor;
use crate::message::{Addr, Answer, Body, ControllerReply, ControllerRequest, Request};
use crate::network::Link;
use crate::node_context::NodeContext;

use codes::{CallKind, call_kind, failed, refused, unanswered, unreachable};

struct Pending {
    client: (Addr, u64),
    kind: CallKind,
    deadline: Mono,
    link: Link,
    ordered: Option<(TopicIdPartition, AdmittedBatch)>,
}

/// A produce stream: the broker, its incarnation, and the connection.
type Stream = (usize, u64, u64);

/// The registration at the controllers. It is repeated, because the answer contains the leader's committed index.
struct Registration {
    request: v1::RegisterGatewayRequest,
    search: LeaderSearch,
    call: Option<Call>,
    next: Mono,
}

struct Running {
    watcher: Watcher,
    links: LinkMonitor,
    stance: GatewayStance,
    /// The metadata index that a returning gateway waits for, and until when.
    catch_up: Option<(MetadataOffset, Mono)>,
    registration: Registration,
    pending: BTreeMap<u64, Pending>,
    /// The order of each client's batches, as in `crates/services/gateway/src/produce_order.rs`.
    orders: BTreeMap<(Addr, TopicIdPartition), ProducerOrder<Stream>>,
    /// Answers to produce requests of each client, in the order of the requests.
    replies: BTreeMap<Addr, VecDeque<(u64, Option<Answer>)>>,
}

impl Running {
    fn order(&mut self, client: Addr, key: TopicIdPartition) -> &mut ProducerOrder<Stream> {
        self.orders.entry((client, key)).or_default()
    }

    /// Admits a batch for `target`. Returns `None` if there is no target, or if the batch would overtake an earlier
    /// one.
    fn admit(
        &mut self,
        ctx: &NodeContext,
        own: Addr,
        (client, key): (Addr, TopicIdPartition),
        batch: ProducerBatch,
        target: Option<usize>,
    ) -> Option<Option<(TopicIdPartition, AdmittedBatch)>> {
        let order = self.order(client, key);
        let Some(index) = target else {
            order.record_unsent(batch);
            return None;
        };
        let to = Addr::Broker(index);
        let stream = (index, ctx.incarnation(to), ctx.net.connection(own, to));
        order.admit(batch, stream).map(|admitted| Some((key, admitted)))
    }

    fn register(&mut self, ctx: &mut NodeContext, own: Addr, now: Mono) {
        let registration = &mut self.registration;
        if self.stance == GatewayStance::Serving && registration.call.is_none() && now >= registration.next {
            registration.next = now + ctx.times.registration_interval;
            let request = ControllerRequest::RegisterGateway(registration.request.clone());
            let call = Call::new(
                now,
                ctx.times.registration_answer_max,
                RetrySafety::Idempotent,
                request,
            );
            registration.call = Some(call);
        }
        if let Some(call) = &mut registration.call
            && call.advance(ctx, own, &mut registration.search).is_some()
        {
            registration.call = None;
        }
    }

    fn expect_reply(&mut self, (client, call): (Addr, u64)) {
        self.replies.entry(client).or_default().push_back((call, None));
    }

    fn reply(&mut self, ctx: &mut NodeContext, own: Addr, (client, call): (Addr, u64), answer: Answer) {
        let queue = self.replies.entry(client).or_default();
        match queue.iter_mut().find(|(expected, _)| *expected == call) {
            None => ctx.answer(own, (client, call), answer),
            Some((_, slot)) => *slot = Some(answer),
        }
        while let Some((call, Some(answer))) = queue.front().cloned() {
            queue.pop_front();
            ctx.answer(own, (client, call), answer);
        }
    }

    fn complete_batch(&mut self, pending: &Pending, code: ErrorCode) {
        if let Some((key, admitted)) = pending.ordered {
            self.order(pending.client.0, key)
                .complete(admitted, leaves_gap(code));
        }
    }
}

pub(crate) struct GatewayNode {
    index: usize,
    controllers: usize,
    brokers: usize,
    running: Option<Running>,
}

impl GatewayNode {
    pub(crate) fn new(index: usize, controllers: usize, brokers: usize) -> Self {
        GatewayNode {
            index,
            controllers,
            brokers,
            running: None,
        }
    }

    pub(crate) fn addr(&self) -> Addr {
        Addr::Gateway(self.index)
    }

    pub(crate) fn image(&self) -> Option<&Image> {
        self.running.as_ref().map(|running| running.watcher.image())
    }

    pub(crate) fn start(&mut self, ctx: &mut NodeContext) {
        ctx.start(self.addr());
        let now = ctx.mono(self.addr());
        self.running = Some(Running {
            watcher: Watcher::new(ctx, now, self.controllers),
            links: LinkMonitor::new(ctx, self.addr(), self.controllers),
            stance: GatewayStance::Serving,
            catch_up: None,
            registration: Registration {
                request: registration(ctx, self.index),
                search: LeaderSearch::new(endpoints(self.controllers)),
                call: None,
                next: now,
            },
            pending: BTreeMap::new(),
            orders: BTreeMap::new(),
            replies: BTreeMap::new(),
        });
    }

    pub(crate) fn crash(&mut self, ctx: &mut NodeContext) {
        self.running = None;
        ctx.stop(self.addr());
    }

    pub(crate) fn wake(&mut self, ctx: &mut NodeContext) -> u64 {
        let (now, addr) = (ctx.mono(self.addr()), self.addr());
        if let Some(running) = &mut self.running {
            running.watcher.advance(ctx, addr, &running.links.report);
            running.links.advance(ctx);
            running.follow_stance(ctx, addr);
            running.register(ctx, addr, now);
            let late = running.pending.extract_if(.., |_, pending| {
                pending.deadline <= now || ctx.is_broken(pending.link)
            });
            for (_, pending) in late.collect::<Vec<_>>() {
                running.complete_batch(&pending, ErrorCode::RequestTimedOut);
                let answer = failed(pending.kind, &unanswered(), LeaderEpoch::NONE);
                running.reply(ctx, addr, pending.client, answer);
            }
        }
        ctx.rng.range(9 * MS, 15 * MS)
    }

    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        match body {
            Body::ControllerReply { call, reply } => self.handle_controller_reply(ctx, call, reply),
            Body::Request { call, request } => self.forward(ctx, (from, call), request),
            Body::PingReply { path, reply } => {
                if let Some(running) = &mut self.running {
                    running.links.handle_reply(ctx, path, reply);
                }
            }
            Body::Answer { call, answer } => {
                let addr = self.addr();
                let Some(running) = &mut self.running else { return };
                let Some(pending) = running.pending.remove(&call) else {
                    return;
                };
                let code = match &answer {
                    Answer::Error { code, .. } => *code,
                    _ => ErrorCode::None,
                };
                running.complete_batch(&pending, code);
                let answer = match answer {
                    Answer::Error { code, epoch } => failed(pending.kind, &refused(code), epoch),
                    answer => answer,
                };
                running.reply(ctx, addr, pending.client, answer);
            }
            _ => {}
        }
    }

    fn handle_controller_reply(&mut self, ctx: &mut NodeContext, call: u64, reply: ControllerReply) {
        let own = self.addr();
        let Some(running) = &mut self.running else { return };
        match reply {
            ControllerReply::Updates(updates) => {
                for change in running.watcher.handle_updates(ctx, own, call, updates) {
                    running.links.follow(ctx, &change.image);
                }
                if let Some(known) = running.watcher.controllers() {
                    running.registration.search.follow(known.members);
                }
            }
            reply => {
                if let ControllerReply::Refused(_) = reply {
                    running.watcher.refused(ctx, own, call);
                }
                let Registration {
                    search, call: asked, ..
                } = &mut running.registration;
                let outcome = asked
                    .as_mut()
                    .and_then(|asked| asked.handle_reply(ctx, own, search, (call, &reply)));
                if outcome.is_some() {
                    *asked = None;
                }
                if let Some(Ok(Reply::RegisterGateway(reply))) = outcome {
                    let committed = MetadataOffset(reply.metadata_offset);
                    running.watcher.committed(ctx, own, committed);
                }
            }
        }
    }

    fn forward(&mut self, ctx: &mut NodeContext, client: (Addr, u64), request: Request) {
        let addr = self.addr();
        let now = ctx.mono(addr);
        let brokers = self.brokers;
        let Some(running) = &mut self.running else { return };
        if let Request::Metadata { key } = request {
            let known = running.watcher.image().partition(key);
            let answer = known.map_or_else(
                || Answer::error(ErrorCode::UnknownTopicOrPartition),
                |state| Answer::Epoch(state.leader_epoch),
            );
            return ctx.answer(addr, client, answer);
        }
        let kind = call_kind(&request);
        let image = running.watcher.image();
        let key = match &request {
            Request::Group { group, .. } => coordinator_of(image, GROUP_METADATA_TOPIC, group),
            Request::Transaction { id, .. } => coordinator_of(image, TRANSACTION_STATE_TOPIC, id),
            other => other.partition(),
        };
        let target = match &request {
            Request::ProducerId => Some(ctx.rng.index(brokers)),
            _ => key
                .and_then(|key| image.partition(key))
                .and_then(|state| state.leader)
                .map(broker_index),
        };
        if matches!(request, Request::Produce { .. }) {
            running.expect_reply(client);
        }
        let link = target.and_then(|index| ctx.connect(addr, Addr::Broker(index)));
        let reachable = link.and(target);
        let ordered = match ordered(&request) {
            None => Some(None),
            Some((key, batch)) => running.admit(ctx, addr, (client.0, key), batch, reachable),
        };
        let (Some(link), Some(ordered)) = (link, ordered) else {
            let answer = failed(kind, &unreachable(), LeaderEpoch::NONE);
            return running.reply(ctx, addr, client, answer);
        };
        let call = ctx.number();
        let limit = if kind == CallKind::Coordinator {
            ctx.times.coordinator_call_max
        } else {
            ctx.times.leader_call_max
        };
        let pending = Pending {
            client,
            kind,
            deadline: now + limit,
            link,
            ordered,
        };
        running.pending.insert(call, pending);
        ctx.send(addr, link.to, Body::Request { call, request });
    }
}

fn registration(ctx: &mut NodeContext, index: usize) -> v1::RegisterGatewayRequest {
    v1::RegisterGatewayRequest {
        gateway_id: Bytes::copy_from_slice(&ctx.rng.bytes16()),
        listeners: vec![v1::GatewayListener {
            name: "PLAINTEXT".into(),
            host: format!("g{index}"),
            bootstrap_port: 9092,
            per_broker_port_base: 0,
        }],
        features: Some(strom_metadata::SUPPORTED_FEATURES.to_proto()),
        ..Default::default()
    }
}

fn ordered(request: &Request) -> Option<(TopicIdPartition, ProducerBatch)> {
    match request {
        Request::Produce { key, producer, .. } => Some((*key, (*producer)?)),
        _ => None,
    }
}
