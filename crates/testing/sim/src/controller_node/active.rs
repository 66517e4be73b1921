//! The active controller, as in the controller service, on the simulated network.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use strom_controller::{Leadership, report_no_leader, unconfirmed};
use strom_metadata::{Answer, Command, ControllerSettings, CoreConfig, CoreEvent, Image, RequestId};
use strom_proto::convert::{error_code, topic_id_partition};
use strom_proto::v1;
use strom_proto::v1::restore_point_report::Report;
use strom_raft_node::{ProposalId, ProposeError, ReadId};
use strom_types::{BrokerEpoch, ErrorCode, MetadataOffset, Mono};
use uuid::Uuid;

use super::balancing::Balancing;
use super::broker_streams::BrokerStreams;
use super::demotion_check::check_demotion;
use super::heartbeat_replies::HeartbeatReplies;
use super::{Raft, TICK};
use crate::broker_node::broker_id;
use crate::controller_client::{CLUSTER_ID, endpoint};
use crate::message::{Addr, Body, ControllerReply, ControllerRequest, Death};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

/// The process was paused if a turn is later than this.
const PAUSE_MIN: Duration = Duration::from_millis(300);

pub(super) struct Active {
    index: usize,
    leadership: Leadership,
    waiting: BTreeMap<RequestId, (Addr, u64)>,
    last_request: u64,
    /// The proposal in flight and its term.
    proposal: Option<(ProposalId, u64)>,
    /// A metadata change that the controller itself has submitted.
    writing: Option<RequestId>,
    /// Answers to requests that wrote no entry. They wait until this node has confirmed that it still leads.
    confirmations: BTreeMap<ReadId, Vec<Answer>>,
    heartbeats: HeartbeatReplies,
    broker_streams: BrokerStreams,
    balancing: Option<Balancing>,
}

impl Active {
    pub(super) fn new(ctx: &NodeContext, index: usize, now: Mono) -> Self {
        let config = CoreConfig {
            settings: ControllerSettings {
                static_configs: ctx.scenario.controller_configs(),
                ..ControllerSettings::default()
            },
            restore_point_rules: ctx.mutant.map(Mutant::restore_point_rules).unwrap_or_default(),
            session_timeout: ctx.times.session,
            demotion: ctx.times.demotion,
            handover_grace: TICK * ctx.times.election_ticks,
            gateway_grace: ctx.times.gateway_grace,
            rebalance_interval: Some(Duration::from_secs(4)),
            random: ctx.now.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ ((index as u64) << 32),
            ..CoreConfig::default()
        };
        Active {
            index,
            leadership: Leadership::new(config, CLUSTER_ID.to_owned(), PAUSE_MIN, now),
            waiting: BTreeMap::new(),
            last_request: 0,
            proposal: None,
            writing: None,
            confirmations: BTreeMap::new(),
            heartbeats: HeartbeatReplies::new(Addr::Controller(index)),
            broker_streams: BrokerStreams::default(),
            balancing: None,
        }
    }

    pub(super) fn is_leading(&self) -> bool {
        self.leadership.is_leading()
    }

    pub(super) fn broker_died(&mut self, death: Death) {
        self.leadership.core().broker_died(death.broker, death.epoch);
    }

    /// Submits a metadata change without a client.
    pub(super) fn write(&mut self, command: Command) {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        if self.leadership.core().enqueue(command, id).is_ok() {
            self.writing = Some(id);
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(super) fn is_seen_by_brokers(&mut self, index: MetadataOffset) -> bool {
        self.leadership.core().is_seen_by_brokers(index)
    }

    fn addr(&self) -> Addr {
        Addr::Controller(self.index)
    }

    pub(super) fn handle_request(
        &mut self,
        ctx: &mut NodeContext,
        raft: &mut Raft,
        (from, call): (Addr, u64),
        request: ControllerRequest,
    ) {
        let command = match request {
            ControllerRequest::Heartbeat(heartbeat) => {
                let now = ctx.mono(self.addr());
                self.leadership.begin_turn(now);
                let reply = self.leadership.core().heartbeat(&heartbeat, now);
                if reply.error == 0 {
                    return self.heartbeats.add(ctx, (from, call), reply);
                }
                let reply = report_no_leader(&raft.status(), reply);
                return self.reply(ctx, (from, call), ControllerReply::Heartbeat(reply));
            }
            // The watchers handle this request.
            ControllerRequest::Watch(_) => return,
            ControllerRequest::RestorePoint(report) => return self.follow_restore_point(ctx, from, report),
            ControllerRequest::Load(report) => {
                let now = ctx.mono(self.addr());
                return self
                    .balancing
                    .iter_mut()
                    .for_each(|own| own.balancer.report(&report, now));
            }
            ControllerRequest::RegisterGateway(request) => {
                if let Ok(id) = Uuid::from_slice(&request.gateway_id) {
                    self.leadership.core().gateway_connected(id);
                    let now = ctx.mono(self.addr());
                    self.leadership.core().gateway_disconnected(id, now);
                }
                Command::RegisterGateway(request)
            }
            ControllerRequest::Register(request) => Command::RegisterBroker(request),
            ControllerRequest::AlterPartition(mut request) => {
                if ctx.is_without(Mutant::AddedWait) {
                    count_added(self.leadership.core().image(), &mut request);
                }
                Command::AlterPartition(request)
            }
            ControllerRequest::AllocateProducerIds(request) => Command::AllocateProducerIds(request),
            ControllerRequest::CreateTopics(request) => Command::CreateTopics(request),
            ControllerRequest::DeleteTopics(request) => Command::DeleteTopics(request),
            ControllerRequest::ElectLeaders(request) => Command::ElectLeaders(request),
            ControllerRequest::UpdateFeatures(request) => Command::UpdateFeatures {
                request,
                controllers: Vec::new(),
            },
            ControllerRequest::EndSafeMode => Command::AlterSafeMode(v1::AlterSafeModeRequest::default()),
            ControllerRequest::Reassign(request) => Command::AlterPartitionReassignments(request),
        };
        self.last_request += 1;
        let id = RequestId(self.last_request);
        match self.leadership.core().enqueue(command, id) {
            Ok(()) => drop(self.waiting.insert(id, (from, call))),
            Err(error) => self.reply(ctx, (from, call), self.refusal(raft, error)),
        }
    }

    fn follow_restore_point(&mut self, ctx: &NodeContext, from: Addr, report: v1::RestorePointReport) {
        let Addr::Broker(broker) = from else { return };
        let (broker, now) = (broker_id(broker), ctx.mono(self.addr()));
        if let Some(Report::Hello(hello)) = report.report {
            self.broker_streams.add(ctx, self.addr(), broker);
            let epoch = BrokerEpoch(hello.broker_epoch);
            return self.leadership.core().broker_connected(broker, epoch, now);
        }
        self.leadership.core().restore_point_report(broker, report, now);
    }

    /// Adds the leader's endpoint to an error if another node leads.
    fn refusal(&self, raft: &Raft, mut error: v1::ServiceError) -> ControllerReply {
        let leader = raft.status().leader.filter(|_| !self.leadership.is_leading());
        if let Some(leader) = leader.and_then(|leader| usize::try_from(leader.get()).ok())
            && leader != self.index
            && error_code(error.code) == ErrorCode::NotController
        {
            error.leader_endpoint = endpoint(leader);
        }
        ControllerReply::Refused(error)
    }

    fn reply(&self, ctx: &mut NodeContext, (to, call): (Addr, u64), reply: ControllerReply) {
        ctx.send(self.addr(), to, Body::ControllerReply { call, reply });
    }

    /// One turn: handles outcomes, changes of leadership and confirmations, and makes the next proposal.
    pub(super) fn advance(
        &mut self,
        ctx: &mut NodeContext,
        raft: &mut Raft,
        proposed: &[(ProposalId, Result<u64, ProposeError>)],
        read: &[(ReadId, bool)],
    ) {
        let now = ctx.mono(self.addr());
        self.leadership.begin_turn(now);
        for (id, outcome) in proposed {
            if let Some((_, term)) = self.proposal.take_if(|(proposed, _)| proposed == id) {
                self.conclude(ctx, raft, term, outcome);
            }
        }
        self.follow(ctx, raft);
        if self.leadership.core().should_step_down(now) {
            raft.step_down();
        }
        for broker in self.broker_streams.remove_broken(ctx) {
            self.leadership.core().broker_disconnected(broker, now);
        }
        for (id, confirmed) in read {
            if let Some(answers) = self.confirmations.remove(id) {
                self.answer(ctx, if *confirmed { answers } else { unconfirmed(answers) });
            }
        }
        self.heartbeats.advance(ctx, raft, read);
        self.balance(ctx, raft, now);
        if self.proposal.is_none() {
            self.propose(ctx, raft);
        }
    }

    fn balance(&mut self, ctx: &mut NodeContext, raft: &Raft, now: Mono) {
        self.balancing.take_if(|_| !self.leadership.is_leading());
        if let Some(balancing) = &mut self.balancing
            && let Some(command) = balancing.step(ctx, raft.machine().image(), now)
        {
            self.last_request += 1;
            let id = RequestId(self.last_request);
            balancing.submitted = self.leadership.core().enqueue(command, id).ok().map(|()| id);
        }
    }

    fn follow(&mut self, ctx: &mut NodeContext, raft: &Raft) {
        let now = ctx.mono(self.addr());
        let image = || raft.machine().image().clone();
        let change = self.leadership.follow(&raft.status(), image, now);
        if let Some(answers) = change.lost {
            ctx.trace
                .line(ctx.now, format_args!("controller {} steps down", self.index));
            self.answer(ctx, answers);
            self.drop_unconfirmed(ctx);
        }
        if change.gained {
            self.heartbeats.leads_from = raft.machine().image().index;
            self.balancing = Balancing::new(ctx.scenario, now);
            let term = self.leadership.term();
            ctx.trace.line(
                ctx.now,
                format_args!("controller {} is active in term {term}", self.index),
            );
        }
    }

    /// Fails the answers that still wait for a confirmation, because the leadership has ended.
    fn drop_unconfirmed(&mut self, ctx: &mut NodeContext) {
        for (_, answers) in std::mem::take(&mut self.confirmations) {
            self.answer(ctx, unconfirmed(answers));
        }
        self.heartbeats.fail_all(ctx);
        self.proposal = None;
    }

    fn propose(&mut self, ctx: &mut NodeContext, raft: &mut Raft) {
        let now = ctx.mono(self.addr());
        let next = self.leadership.next_batch(now, ctx.wall(self.addr()));
        for event in &next.events {
            ctx.trace
                .line(ctx.now, format_args!("controller {}: {event:?}", self.index));
            if let CoreEvent::Demotion(demotion) = event {
                ctx.demotions += u64::from(demotion.cause.is_some());
                let result = check_demotion(ctx, self.leadership.core().image(), *demotion);
                ctx.invariants
                    .check(format_args!("broker {}", demotion.broker), result);
            }
        }
        for command in next.commands {
            self.broker_streams.send(ctx, command);
        }
        if !next.answers.is_empty() {
            match raft.read_index() {
                Ok(id) => drop(self.confirmations.insert(id, next.answers)),
                Err(_) => self.answer(ctx, unconfirmed(next.answers)),
            }
        }
        let Some(batch) = next.batch else { return };
        let term = self.leadership.term();
        match raft.propose(term, batch.encode_to_vec().into()) {
            Ok(id) => self.proposal = Some((id, term)),
            Err(refused) => self.conclude(ctx, raft, term, &Err(refused)),
        }
    }

    fn conclude(
        &mut self,
        ctx: &mut NodeContext,
        raft: &Raft,
        term: u64,
        outcome: &Result<u64, ProposeError>,
    ) {
        let now = ctx.mono(self.addr());
        let image = || raft.machine().image().clone();
        let answers = self.leadership.conclude(term, outcome, image, now);
        self.answer(ctx, answers);
        if !self.leadership.is_leading() {
            self.drop_unconfirmed(ctx);
        }
    }

    fn answer(&mut self, ctx: &mut NodeContext, answers: Vec<Answer>) {
        for answer in answers {
            self.writing.take_if(|own| *own == answer.request);
            if let Some(balancing) = &mut self.balancing {
                balancing.submitted.take_if(|own| *own == answer.request);
            }
            let Some(to) = self.waiting.remove(&answer.request) else {
                continue;
            };
            let reply = match answer.reply {
                Ok(reply) => ControllerReply::Reply(reply),
                Err(error) => ControllerReply::Refused(error),
            };
            self.reply(ctx, to, reply);
        }
    }
}

/// The mutant: adds replicas to the ISR before they have caught up.
fn count_added(image: &Image, request: &mut v1::AlterPartitionRequest) {
    for asked in &mut request.partitions {
        let key = topic_id_partition(&asked.topic_id, asked.partition).ok();
        let adding = key
            .and_then(|key| image.partition(key))
            .map(|state| &state.adding);
        for broker in adding.into_iter().flatten().filter_map(|id| image.broker(*id)) {
            if asked
                .new_isr
                .iter()
                .all(|member| member.broker_id != broker.id.get())
            {
                asked.new_isr.push(v1::IsrMember {
                    broker_id: broker.id.get(),
                    broker_epoch: broker.epoch.get(),
                });
            }
        }
    }
}
