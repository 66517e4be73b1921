//! The pings of a broker or a gateway: `LinkMonitor` of `strom-grpc-client` on the virtual network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strom_grpc_client::KnownControllers;
use strom_links::{LinkEffect, LinkReport, Links, PathFailure, PathId, PathRoute, Peer, Topology};
use strom_metadata::Image;
use strom_proto::v1;
use strom_types::Mono;

use crate::controller_client::endpoints;
use crate::message::{Addr, Body, PingPath, Route};
use crate::mutants::Mutant;
use crate::network::{Obstacle, Reachability, Way};
use crate::node_context::NodeContext;

pub(crate) struct LinkMonitor {
    own: Addr,
    links: Links,
    configured: KnownControllers,
    paths: BTreeMap<(Addr, PathId), Route>,
    next_round: Mono,
    pub report: LinkReport,
}

fn route_of(route: &PathRoute) -> Route {
    match route {
        PathRoute::Direct => Route::Direct,
        PathRoute::Tunnel(relay) => Route::Tunnel(Addr::at(relay)),
    }
}

impl LinkMonitor {
    pub(crate) fn new(ctx: &mut NodeContext, own: Addr, controllers: usize) -> Self {
        let mut monitor = LinkMonitor {
            own,
            links: Links::new(ctx.times.links, !ctx.is_without(Mutant::Tunnels)),
            configured: KnownControllers::configured(endpoints(controllers)),
            paths: BTreeMap::new(),
            next_round: ctx.mono(own),
            report: LinkReport::default(),
        };
        monitor.follow(ctx, &Image::empty());
        monitor
    }

    /// Also breaks the connections to brokers that have just been fenced or demoted, as in
    /// `crates/io/grpc-client/src/routes.rs`.
    pub(crate) fn follow(&mut self, ctx: &mut NodeContext, image: &Image) {
        let known = KnownControllers::of(image, None);
        let topology = Topology::new(image, known.as_ref().unwrap_or(&self.configured).with_ids());
        let standing = |peer: &Peer| peer.live_broker().map(|broker| (broker.epoch, broker.demoted));
        for (endpoint, peer) in &self.links.topology().peers {
            let (before, after) = (standing(peer), topology.peers.get(endpoint).and_then(standing));
            if before.is_some_and(|(epoch, _)| after != before && after != Some((epoch, false))) {
                ctx.net.reset(self.own, Addr::at(endpoint));
            }
        }
        let own = BTreeSet::from([self.own.endpoint()]);
        for (endpoint, effect) in self.links.follow(Arc::new(topology), own) {
            self.carry_out(ctx, &endpoint, effect);
        }
    }

    /// Begins a round of pings if one is due.
    pub(crate) fn advance(&mut self, ctx: &mut NodeContext) {
        let now = ctx.mono(self.own);
        if now < self.next_round {
            return;
        }
        self.next_round = now + ctx.times.links.round;
        for (endpoint, effect) in self.links.round(now) {
            self.carry_out(ctx, &endpoint, effect);
        }
        self.report = self.links.report(now);
    }

    pub(crate) fn ask_for_grants(&mut self, ctx: &mut NodeContext, grantee: v1::Grantee) {
        let paths = self.links.paths_to_brokers();
        let paths: Vec<_> = paths.map(|(endpoint, id)| (Addr::at(endpoint), id)).collect();
        for (peer, id) in paths {
            self.ping(ctx, peer, id, Some(grantee));
        }
    }

    /// Records a reply, and returns its verified parts.
    pub(crate) fn handle_reply(
        &mut self,
        ctx: &mut NodeContext,
        path: PingPath,
        reply: v1::PingReply,
    ) -> Option<v1::PingReply> {
        self.paths.get(&(path.peer, path.id))?;
        let endpoint = path.peer.endpoint();
        let reply = self.links.topology().verified(&endpoint, reply);
        if let Some(effect) = self
            .links
            .answered(ctx.mono(self.own), &endpoint, path.id, &reply)
        {
            self.carry_out(ctx, &endpoint, effect);
        }
        Some(reply)
    }

    fn carry_out(&mut self, ctx: &mut NodeContext, endpoint: &str, effect: LinkEffect) {
        let (own, peer) = (self.own, Addr::at(endpoint));
        match effect {
            LinkEffect::Open(id, route) => drop(self.paths.insert((peer, id), route_of(&route))),
            LinkEffect::Close(id) => drop(self.paths.remove(&(peer, id))),
            LinkEffect::Ping(id) => self.ping(ctx, peer, id, None),
            LinkEffect::Reroute(route) => {
                let route = route.as_ref().map_or(Route::Closed, route_of);
                ctx.trace
                    .line(ctx.now, format_args!("{own:?} calls {peer:?}: {route:?}"));
                ctx.tunnels += u64::from(matches!(route, Route::Tunnel(_)));
                ctx.net.routes.choose(own, peer, route);
                ctx.net.reset(own, peer);
            }
        }
    }

    fn ping(&mut self, ctx: &mut NodeContext, peer: Addr, id: PathId, grantee: Option<v1::Grantee>) {
        let Some(route) = self.paths.get(&(peer, id)).copied() else {
            return;
        };
        let caller = self.own;
        let callee = match ctx.net.routes.obstacles.get(&(caller, peer)) {
            Some(Obstacle::WrongNode(other)) if route == Route::Direct => *other,
            _ => peer,
        };
        if ctx.reach(Way {
            caller,
            callee,
            route,
        }) == Reachability::Refused
        {
            let failure = PathFailure {
                reason: "connection refused".to_owned(),
                is_refused: route == Route::Direct,
            };
            return self.links.failed(&peer.endpoint(), id, failure);
        }
        let request = v1::PingRequest {
            sent_at: ctx.mono(caller).0,
            grantee,
            ..v1::PingRequest::default()
        };
        let path = PingPath { peer, id, route };
        ctx.send(caller, callee, Body::Ping { path, request });
    }
}
