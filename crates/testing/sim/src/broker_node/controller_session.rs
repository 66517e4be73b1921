//! A broker's session with the controllers: registration, heartbeats, ISR changes, producer ids and the metadata watch.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use strom_broker_core::transactions::TransactionCore;
use strom_grpc_client::{
    ALTER_PARTITION, CallError, LeaderSearch, MetadataChange, RetrySafety, alter_partition_outcomes,
};
use strom_metadata::{Reply, SUPPORTED_FEATURES};
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_replication::{Event as ReplicaEvent, IsrChange, IsrMember, RecoveryState};
use strom_transactions::Event;
use strom_types::{BrokerEpoch, Mono, ProducerId, TopicIdPartition};
use uuid::Uuid;

use super::backup::BackupParticipant;
use super::heartbeats::Heartbeats;
use super::{BrokerNode, BrokerProcess};
use crate::controller_client::{CLUSTER_ID, Call, Watcher, endpoints};
use crate::disk::BrokerDisk;
use crate::message::{Addr, Answer, ControllerReply, ControllerRequest, Updates};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

const REGISTER_TIMEOUT: Duration = Duration::from_millis(700);
const PRODUCER_IDS_TIMEOUT: Duration = Duration::from_millis(700);

pub(super) struct ControllerSession {
    /// Finds the active controller.
    pub(super) search: LeaderSearch,
    pub(super) watcher: Watcher,
    register: Option<Call>,
    pub(super) heartbeats: Heartbeats,
    /// ISR changes for the next AlterPartition request.
    queue: Vec<IsrChange>,
    /// The AlterPartition request in flight and its changes. There is at most one.
    alter: Option<(Call, Vec<IsrChange>)>,
    /// Producer ids that are left of the last block.
    producer_ids: Range<i64>,
    producer_ids_call: Option<Call>,
    /// Callers that wait for a producer id.
    producer_id_waiters: Vec<(Addr, u64)>,
    /// Transaction coordinators that need producer ids, and how many.
    refills: Vec<(TopicIdPartition, usize)>,
}

impl ControllerSession {
    pub(super) fn new(ctx: &mut NodeContext, now: Mono, controllers: usize) -> Self {
        ControllerSession {
            search: LeaderSearch::new(endpoints(controllers)),
            watcher: Watcher::new(ctx, now, controllers),
            register: None,
            heartbeats: Heartbeats::new(now, controllers),
            queue: Vec::new(),
            alter: None,
            producer_ids: 0..0,
            producer_ids_call: None,
            producer_id_waiters: Vec::new(),
            refills: Vec::new(),
        }
    }

    /// Returns the changes that the updates make, and follows the controllers that the metadata lists.
    pub(super) fn handle_updates(
        &mut self,
        ctx: &mut NodeContext,
        own: Addr,
        call: u64,
        updates: Updates,
    ) -> Vec<MetadataChange> {
        let changes = self.watcher.handle_updates(ctx, own, call, updates);
        if let Some(known) = self.watcher.controllers() {
            self.search.follow(known.members);
            self.heartbeats.voters = known.voters;
        }
        changes
    }
}

impl BrokerProcess {
    fn register(&mut self, ctx: &mut NodeContext, now: Mono, disk: &BrokerDisk) {
        let (id, own) = (self.id().get(), self.addr());
        let zone = ctx.layout.zone(own);
        let request = || v1::RegisterBrokerRequest {
            cluster_id: CLUSTER_ID.into(),
            broker_id: id,
            incarnation: Bytes::copy_from_slice(self.incarnation.as_bytes()),
            rack: zone.map(|zone| format!("z{zone}")).unwrap_or_default(),
            endpoint: own.endpoint(),
            directories: vec![v1::LogDirectory {
                directory_id: disk.directory_id(),
                online: true,
                ..Default::default()
            }],
            directory_positions: disk.directory_positions(),
            timeline: disk.timeline(),
            previous_clean_epoch: self.clean.map_or(-1, BrokerEpoch::get),
            features: Some(SUPPORTED_FEATURES.to_proto()),
            ..Default::default()
        };
        let session = &mut self.controller_session;
        let call = session.register.get_or_insert_with(|| {
            let request = ControllerRequest::Register(request());
            Call::new(now, REGISTER_TIMEOUT, RetrySafety::Idempotent, request)
        });
        if call.advance(ctx, own, &mut session.search).is_some() {
            session.register = None;
        }
    }

    fn handle_registration(&mut self, ctx: &mut NodeContext, epoch: BrokerEpoch, disk: &mut BrokerDisk) {
        if epoch.timeline() < disk.promised_timeline {
            // The recovered metadata may have this incarnation, and would return the same epoch.
            self.incarnation = Uuid::from_bytes(ctx.rng.bytes16());
            return;
        }
        let now = ctx.mono(self.addr());
        self.epoch = Some(epoch);
        self.exchange.registered(epoch);
        let session = &mut self.controller_session;
        session.watcher.begin_at_registration(ctx, epoch);
        session.heartbeats.answered(now);
        disk.wiped = false;
        ctx.trace
            .line(ctx.now, format_args!("broker {} has epoch {epoch}", self.index));
    }

    pub(super) fn propose_isr(&mut self, change: IsrChange) {
        self.controller_session.queue.push(change);
    }

    /// Sends the queued ISR changes, or continues the request in flight. Returns the error of a request that has
    /// failed.
    fn send_alter(&mut self, ctx: &mut NodeContext, now: Mono) -> Option<CallError> {
        let (id, epoch, own) = (self.id().get(), self.epoch_number(), self.addr());
        let session = &mut self.controller_session;
        if session.alter.is_none() && !session.queue.is_empty() {
            let changes = std::mem::take(&mut session.queue);
            let request = ControllerRequest::AlterPartition(v1::AlterPartitionRequest {
                broker_id: id,
                broker_epoch: epoch,
                partitions: changes.iter().map(to_wire).collect(),
            });
            let safety = if ctx.is_without(Mutant::LostAnswer) {
                RetrySafety::Idempotent
            } else {
                ALTER_PARTITION
            };
            session.alter = Some((Call::new(now, ctx.times.alter_max, safety, request), changes));
        }
        let (call, _) = session.alter.as_mut()?;
        call.advance(ctx, own, &mut session.search)
    }

    fn answer_producer_id(&mut self, ctx: &mut NodeContext, to: (Addr, u64)) {
        match self.controller_session.producer_ids.next() {
            Some(id) => ctx.answer(self.addr(), to, Answer::ProducerId(id)),
            None => self.controller_session.producer_id_waiters.push(to),
        }
    }

    /// Requests a block of producer ids if a client or a coordinator waits for one.
    fn request_producer_ids(&mut self, ctx: &mut NodeContext, now: Mono) {
        let (id, epoch, own) = (self.id().get(), self.epoch_number(), self.addr());
        let session = &mut self.controller_session;
        if session.producer_id_waiters.is_empty() && session.refills.is_empty() {
            return;
        }
        let call = session.producer_ids_call.get_or_insert_with(|| {
            let request = ControllerRequest::AllocateProducerIds(v1::AllocateProducerIdsRequest {
                broker_id: id,
                broker_epoch: epoch,
            });
            Call::new(now, PRODUCER_IDS_TIMEOUT, RetrySafety::Idempotent, request)
        });
        if call.advance(ctx, own, &mut session.search).is_some() {
            session.producer_ids_call = None;
        }
    }
}

impl BrokerNode {
    /// Sends the controllers what is due.
    pub(super) fn call_controllers(&mut self, ctx: &mut NodeContext) {
        let (now, own) = (ctx.mono(self.addr()), self.addr());
        let Some(process) = &mut self.process else { return };
        if process.epoch.is_none() {
            return process.register(ctx, now, &self.disk);
        }
        process.send_heartbeat(ctx, now, &self.disk);
        if let Some(error) = process.send_alter(ctx, now) {
            self.conclude_alter(ctx, Err(error));
        }
        if let Some(process) = &mut self.process {
            process.request_producer_ids(ctx, now);
            process
                .controller_session
                .watcher
                .advance(ctx, own, &process.links.report);
        }
    }

    fn conclude_alter(&mut self, ctx: &mut NodeContext, outcome: Result<v1::AlterPartitionReply, CallError>) {
        let process = self.process.as_mut();
        let alter = process.and_then(|process| process.controller_session.alter.take());
        let Some((_, changes)) = alter else { return };
        let errors = alter_partition_outcomes(outcome, changes.len());
        for (change, error) in changes.into_iter().zip(errors) {
            let event = ReplicaEvent::AlterPartitionResult(change.result(error));
            self.step(ctx, change.partition, event);
        }
    }

    /// Answers with a producer id, at once or when the next block arrives.
    pub(super) fn answer_producer_id(&mut self, ctx: &mut NodeContext, to: (Addr, u64)) {
        if let Some(process) = &mut self.process {
            process.answer_producer_id(ctx, to);
        }
    }

    pub(super) fn refill_producer_ids(&mut self, coordinator: TopicIdPartition, count: usize) {
        if let Some(process) = &mut self.process {
            process.controller_session.refills.push((coordinator, count));
        }
    }

    pub(super) fn handle_controller_reply(
        &mut self,
        ctx: &mut NodeContext,
        from: Addr,
        call: u64,
        reply: ControllerReply,
    ) {
        match reply {
            ControllerReply::Heartbeat(reply) => {
                if let Some(process) = &mut self.process {
                    process.handle_heartbeat(ctx, from, &reply);
                }
            }
            ControllerReply::Updates(updates) => self.handle_updates(ctx, call, updates),
            ControllerReply::RestorePoint(command) => BackupParticipant::new(self, ctx).obey(from, command),
            reply => self.handle_reply_to_call(ctx, (call, &reply)),
        }
    }

    /// Passes a reply to the call in flight that it answers.
    fn handle_reply_to_call(&mut self, ctx: &mut NodeContext, answer: (u64, &ControllerReply)) {
        let own = self.addr();
        let Some(process) = &mut self.process else { return };
        let ControllerSession {
            search,
            watcher,
            register,
            alter,
            producer_ids_call,
            ..
        } = &mut process.controller_session;
        if let ControllerReply::Refused(_) = answer.1 {
            watcher.refused(ctx, own, answer.0);
        }
        let mut handle_reply = |call: &mut Call| call.handle_reply(ctx, own, search, answer);
        if let Some(outcome) = register.as_mut().and_then(&mut handle_reply) {
            *register = None;
            if let Ok(Reply::RegisterBroker(reply)) = outcome {
                process.handle_registration(ctx, BrokerEpoch(reply.broker_epoch), &mut self.disk);
            }
        } else if let Some(outcome) = producer_ids_call.as_mut().and_then(&mut handle_reply) {
            *producer_ids_call = None;
            if let Ok(Reply::AllocateProducerIds(reply)) = outcome {
                self.handle_producer_ids(ctx, reply.first..reply.first + i64::from(reply.count));
            }
        } else if let Some(outcome) = alter.as_mut().and_then(|(call, _)| handle_reply(call)) {
            let outcome = outcome.map(|reply| match reply {
                Reply::AlterPartition(reply) => reply,
                _ => v1::AlterPartitionReply::default(),
            });
            self.conclude_alter(ctx, outcome);
        }
    }

    fn handle_producer_ids(&mut self, ctx: &mut NodeContext, mut block: Range<i64>) {
        let Some(process) = &mut self.process else { return };
        let session = &mut process.controller_session;
        let waiters = std::mem::take(&mut session.producer_id_waiters);
        let refills = std::mem::take(&mut session.refills);
        let refills = refills.into_iter().map(|(coordinator, count)| {
            let ids = block.by_ref().take(count).map(ProducerId);
            (coordinator, Event::ProducerIds(ids.collect()))
        });
        let refills: Vec<_> = refills.collect();
        // Keeping only a few ids makes the broker request the next block soon.
        session.producer_ids = block.start..block.end.min(block.start + 3);
        for (coordinator, ids) in refills {
            self.notify::<TransactionCore>(ctx, coordinator, ids);
        }
        for to in waiters {
            self.answer_producer_id(ctx, to);
        }
    }
}

fn to_wire(change: &IsrChange) -> v1::AlterPartition {
    let member = |member: &IsrMember| v1::IsrMember {
        broker_id: member.broker.get(),
        broker_epoch: member.epoch.get(),
    };
    v1::AlterPartition {
        topic_id: topic_id_bytes(change.partition.topic_id),
        partition: change.partition.partition,
        leader_epoch: change.leader_epoch.get(),
        partition_epoch: change.partition_epoch.get(),
        new_isr: change.new_isr.iter().map(member).collect(),
        recovery_state: match change.recovery_state {
            RecoveryState::Recovered => v1::RecoveryState::Recovered as i32,
            RecoveryState::Recovering => v1::RecoveryState::Recovering as i32,
        },
    }
}
