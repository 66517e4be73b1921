//! Heartbeats to the active controller, and what their answers decide: the lease and the metadata offset to reach.

use std::time::Duration;

use strom_grpc_client::{BrokerSession, HeartbeatAnswer, NoLeaderProof};
use strom_proto::v1;
use strom_types::Mono;

use super::BrokerProcess;
use crate::controller_client::{controller, endpoints};
use crate::message::{Addr, Body, ControllerRequest};
use crate::node_context::NodeContext;

const WAITING_INTERVAL: Duration = Duration::from_millis(40);
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);
const ANSWER_MAX: Duration = Duration::from_millis(300);

pub(super) struct Heartbeats {
    next: Mono,
    every: Duration,
    last_answer: Mono,
    no_leader: NoLeaderProof,
}

impl Heartbeats {
    pub(super) fn new(now: Mono, controllers: usize) -> Self {
        Heartbeats {
            next: now,
            every: WAITING_INTERVAL,
            last_answer: now,
            no_leader: NoLeaderProof::new(&endpoints(controllers)),
        }
    }

    pub(super) fn follow(&mut self, voters: &[String]) {
        self.no_leader.follow(voters);
    }

    pub(super) fn answered(&mut self, now: Mono) {
        self.last_answer = now;
    }
}

impl BrokerProcess {
    /// Sends a heartbeat if one is due.
    pub(super) fn send_heartbeat(&mut self, ctx: &mut NodeContext, now: Mono) {
        let (own, damaged) = (self.addr(), self.damaged.report());
        let session = &mut self.controller_session;
        if now < session.heartbeats.next {
            return;
        }
        session.heartbeats.next = now + session.heartbeats.every;
        if now.since(session.heartbeats.last_answer) > ANSWER_MAX {
            return self.heartbeat_failed(now, None);
        }
        let to = controller(session.search.target());
        if ctx.connect(own, to).is_none() {
            return self.heartbeat_failed(now, Some(now));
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
            disk_full: false,
            features: Some(strom_metadata::SUPPORTED_FEATURES.to_proto()),
            cluster_id: self.image.cluster_id().to_owned(),
        };
        let call = ctx.number();
        let request = ControllerRequest::Heartbeat(request);
        ctx.send(own, to, Body::ControllerRequest { call, request });
    }

    /// The assumed leader does not lead or does not answer. The next heartbeat goes to another controller, after a
    /// short pause.
    fn heartbeat_failed(&mut self, now: Mono, leaderless_at: Option<Mono>) {
        let session = &mut self.controller_session;
        let target = session.search.target().to_owned();
        session.heartbeats.no_leader.record(&target, leaderless_at);
        if let Some(since) = session.heartbeats.no_leader.since()
            && session.watcher.knows_controllers()
        {
            self.lease.extended(now, since);
        }
        session.search.switch(&target, "");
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
        match HeartbeatAnswer::new(reply, None) {
            HeartbeatAnswer::Counted(session) => self.handle_session(ctx, now, &session),
            HeartbeatAnswer::Ended(_) => {
                self.lease.revoked();
                self.ended = true;
            }
            HeartbeatAnswer::NotLeader { leaderless_at, .. } => {
                if from == controller(self.controller_session.search.target()) {
                    self.heartbeat_failed(now, leaderless_at);
                }
            }
        }
    }

    fn handle_session(&mut self, ctx: &NodeContext, now: Mono, session: &BrokerSession) {
        let own = self.addr();
        let controllers = &mut self.controller_session;
        controllers.heartbeats.last_answer = now;
        controllers.heartbeats.every = session.interval(self.stopping, WAITING_INTERVAL);
        controllers.watcher.committed(ctx, own, session.committed);
        if session.fenced {
            self.lease.revoked();
        } else {
            self.lease.renewed(session.sent_at, session.timeout);
        }
        self.ended |= self.stopping && session.may_shut_down;
    }
}
