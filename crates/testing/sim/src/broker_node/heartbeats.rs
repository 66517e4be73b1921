//! Heartbeats to the active controller, and what their answers decide: the lease and the metadata offset to reach.

use std::time::Duration;

use strom_grpc_client::{BrokerSession, HeartbeatAnswer, LongLeases};
use strom_proto::convert::topic_id_partition;
use strom_proto::v1;
use strom_types::Mono;

use super::BrokerProcess;
use crate::controller_client::endpoints;
use crate::disk::BrokerDisk;
use crate::message::{Addr, Body, ControllerRequest, Route};
use crate::mutants::Mutant;
use crate::network::Link;
use crate::node_context::NodeContext;

const WAITING_INTERVAL: Duration = Duration::from_millis(40);
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Heartbeats {
    next: Mono,
    every: Duration,
    last_answer: Mono,
    stream: Option<Link>,
    long_leases: LongLeases,
    log_queries: Vec<v1::LogQuery>,
    /// The endpoints of the controllers that may lead.
    pub(super) voters: Vec<String>,
}

impl Heartbeats {
    pub(super) fn new(now: Mono, controllers: usize) -> Self {
        Heartbeats {
            next: now,
            every: WAITING_INTERVAL,
            last_answer: now,
            stream: None,
            long_leases: LongLeases::default(),
            log_queries: Vec::new(),
            voters: endpoints(controllers),
        }
    }

    pub(super) fn answered(&mut self, now: Mono) {
        self.last_answer = now;
    }
}

impl BrokerProcess {
    /// Sends a heartbeat if one is due.
    pub(super) fn send_heartbeat(&mut self, ctx: &mut NodeContext, now: Mono, disk: &BrokerDisk) {
        let (own, damaged) = (self.addr(), self.damaged.report());
        let session = &mut self.controller_session;
        if now < session.heartbeats.next {
            return;
        }
        session.heartbeats.next = now + session.heartbeats.every;
        let is_broken = session.heartbeats.stream.is_some_and(|link| ctx.is_broken(link));
        if is_broken || now.since(session.heartbeats.last_answer) > ctx.times.heartbeat_answer_max {
            return self.heartbeat_failed(now, None);
        }
        let to = Addr::at(session.search.target());
        session.heartbeats.stream = session
            .heartbeats
            .stream
            .filter(|link| link.to == to)
            .or_else(|| ctx.connect(own, to));
        if session.heartbeats.stream.is_none() {
            let is_direct = ctx.net.routes.way(own, to, false).route == Route::Direct;
            return self.heartbeat_failed(now, is_direct.then_some(now));
        }
        let request = v1::BrokerHeartbeatRequest {
            broker_id: self.id().get(),
            broker_epoch: self.epoch_number(),
            sent_at: now.0,
            metadata_offset: self.image.index.get(),
            want_fence: false,
            want_shutdown: self.stopping,
            offline_directories: Vec::new(),
            directories: Vec::new(),
            damaged,
            log_reports: self.log_reports(ctx, disk),
            disk_full: false,
            features: Some(strom_metadata::SUPPORTED_FEATURES.to_proto()),
            cluster_id: self.image.cluster_id().to_owned(),
            bad_links: self.bad_links(ctx),
            are_grants_late: self.exchange.grants.are_late(now),
            is_controller_slow: self.links.report.slow_controllers.contains(&to.endpoint()),
            position: self.image.position().map(Into::into),
            directory_positions: Vec::new(),
            wall_ms: Some(ctx.wall(own).0),
            setting_vote: None,
            store_id: Default::default(),
            other_run: None,
            timeline: self.exchange.timeline(),
            endpoint: own.endpoint(),
        };
        let call = ctx.number();
        let request = ControllerRequest::Heartbeat(request);
        ctx.send(own, to, Body::ControllerRequest { call, request });
    }

    fn log_reports(&self, ctx: &NodeContext, disk: &BrokerDisk) -> Vec<v1::LogReport> {
        let report = |query: &v1::LogQuery| {
            let key = topic_id_partition(&query.topic_id, query.partition).ok()?;
            let bounds = disk
                .logs
                .get(&key)
                .map(|log| match ctx.is_without(Mutant::LogComparison) {
                    true => v1::LogBounds::default(),
                    false => log.bounds(self.damaged.contains(key)),
                });
            let partition = self.partitions.get(&key);
            Some(v1::LogReport {
                query: Some(query.clone()),
                bounds,
                high_watermark: partition.map_or(0, |partition| partition.replica.high_watermark()),
            })
        };
        let queries = &self.controller_session.heartbeats.log_queries;
        queries.iter().filter_map(report).collect()
    }

    fn bad_links(&self, ctx: &NodeContext) -> Vec<v1::BadLink> {
        if ctx.is_without(Mutant::Demotion) {
            return Vec::new();
        }
        if ctx.net.false_reporter != Some(self.addr()) {
            return self.links.report.bad_brokers.clone();
        }
        let all = self.image.brokers().map(|broker| v1::BadLink {
            broker_id: broker.id.get(),
            broker_epoch: broker.epoch.get(),
            is_silent: true,
        });
        all.collect()
    }

    /// The assumed leader does not lead or does not answer. The next heartbeat goes to another controller, after a
    /// short pause.
    fn heartbeat_failed(&mut self, now: Mono, leaderless_at: Option<Mono>) {
        let session = &mut self.controller_session;
        let target = session.search.target().to_owned();
        let Heartbeats {
            long_leases, voters, ..
        } = &mut session.heartbeats;
        long_leases.heartbeat_failed(voters, &target, leaderless_at);
        if session.watcher.knows_controllers() {
            long_leases.extend(&mut self.exchange.grants, now);
        }
        session.search.switch(&target, "");
        session.heartbeats.stream = None;
        session.heartbeats.last_answer = now;
        session.heartbeats.next = now + RECONNECT_PAUSE;
    }

    pub(super) fn handle_heartbeat(
        &mut self,
        ctx: &mut NodeContext,
        from: Addr,
        reply: &v1::BrokerHeartbeatReply,
    ) {
        let now = ctx.mono(self.addr());
        let is_target = from == Addr::at(self.controller_session.search.target());
        if self.exchange.is_outdated(reply) {
            if is_target {
                self.heartbeat_failed(now, None);
            }
            return;
        }
        let heartbeats = &mut self.controller_session.heartbeats;
        heartbeats.log_queries.clone_from(&reply.log_queries);
        match HeartbeatAnswer::new(reply, None) {
            HeartbeatAnswer::Counted(session) => {
                self.handle_session(ctx, now, &session);
                if session.is_ahead && is_target {
                    self.heartbeat_failed(now, None);
                }
            }
            HeartbeatAnswer::Ended(_) => {
                self.exchange.grants.revoke();
                self.ended = true;
            }
            HeartbeatAnswer::NotLeader { leaderless_at, .. } => {
                if is_target {
                    self.heartbeat_failed(now, leaderless_at);
                }
            }
        }
    }

    fn handle_session(&mut self, ctx: &NodeContext, now: Mono, session: &BrokerSession) {
        let own = self.addr();
        let controllers = &mut self.controller_session;
        controllers.heartbeats.last_answer = now;
        controllers.watcher.committed(ctx, own, session.committed);
        let heartbeats = &mut controllers.heartbeats;
        self.exchange.renew(session, &mut heartbeats.long_leases, now);
        heartbeats.every = session.interval(self.exchange.grants.lease(), self.stopping, WAITING_INTERVAL);
        self.ended |= self.stopping && session.may_shut_down;
    }
}
