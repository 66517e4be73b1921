//! A broker: replicas and coordinators on a virtual disk, with a synchronous copy of the broker service's code around
//! them.

mod answer_checks;
mod backup;
mod cleaner;
mod controller_session;
mod coordinator;
mod damage;
mod dir_moves;
mod effects;
mod groups;
mod handover;
mod heartbeats;
mod lease;
mod led_log;
mod load_reports;
mod metadata;
mod mutations;
mod partition;
mod peers;
mod recovery;
mod replication;
mod request_handler;
mod shares;
mod transactions;

use std::collections::BTreeMap;

use strom_broker_core::damaged_logs::DamagedLogs;
use strom_broker_core::groups::ClusterEvents;
use strom_broker_core::lease::GrantExchange;
use strom_metadata::Image;
use strom_replication::{Event, Lease, RoleKind, TimeWithLease};
use strom_types::{BrokerEpoch, BrokerId, ErrorCode, FailedBatch, LeaderEpoch, ProducerId, TopicIdPartition};
use uuid::Uuid;

use crate::clock::MS;
use crate::disk::BrokerDisk;
use crate::link_monitor::LinkMonitor;
use crate::message::{Addr, Body};
use crate::node_context::NodeContext;

use answer_checks::AnswerChecker;
use backup::{Backup, BackupParticipant};
use cleaner::LogCleaner;
use controller_session::ControllerSession;
use coordinator::Coordinators;
pub(crate) use coordinator::coordinator_of;
use handover::{HandoverStage, Handovers};
use lease::{LeaseGate, LeaseUpkeep};
use partition::Partition;
use peers::PeerCall;
pub(crate) use recovery::BrokerRecovery;
use shares::LedSharePartition;

pub(crate) struct BrokerNode {
    index: usize,
    pub disk: BrokerDisk,
    controllers: usize,
    /// `None` while the broker is down.
    process: Option<BrokerProcess>,
}

/// The memory of a running broker process.
struct BrokerProcess {
    index: usize,
    incarnation: Uuid,
    /// The epoch of the last process, if it shut down cleanly.
    clean: Option<BrokerEpoch>,
    epoch: Option<BrokerEpoch>,
    /// The metadata that the replicas have applied.
    image: Image,
    is_from_snapshot: bool,
    exchange: GrantExchange,
    upkeep: LeaseUpkeep,
    handovers: Handovers,
    links: LinkMonitor,
    partitions: BTreeMap<TopicIdPartition, Partition>,
    coordinators: Coordinators,
    shares: BTreeMap<TopicIdPartition, LedSharePartition>,
    /// The state of the cluster that group coordinators know.
    cluster: ClusterEvents,
    /// Calls to other brokers that have no answer yet.
    calls: BTreeMap<u64, PeerCall>,
    controller_session: ControllerSession,
    backup: Backup,
    damaged: DamagedLogs,
    /// The first refused batch of each idempotent producer, by gateway and partition, as in
    /// `crates/services/broker-core/src/data/sequence_gate.rs`.
    refused: BTreeMap<(Addr, TopicIdPartition, ProducerId), FailedBatch>,
    /// A controlled shutdown is in progress.
    stopping: bool,
    /// The process exits at the end of this turn.
    ended: bool,
}

impl BrokerProcess {
    fn addr(&self) -> Addr {
        Addr::Broker(self.index)
    }

    fn id(&self) -> BrokerId {
        broker_id(self.index)
    }

    /// The broker epoch in requests: -1 before the registration.
    fn epoch_number(&self) -> i64 {
        self.epoch.map_or(-1, BrokerEpoch::get)
    }

    /// Handles the messages that do not concern a replica.
    fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        match body {
            Body::RestorePointPart(part) => self.backup.collect(&part),
            Body::Ping { path, request } => self.answer_ping(ctx, from, path, &request),
            Body::PingReply { path, reply } => self.handle_ping_reply(ctx, path, reply),
            Body::AwaitRelease { call, epoch, index } => self.await_release(ctx, (from, call), epoch, index),
            _ => {}
        }
    }

    fn refused(&mut self, gateway: Addr, key: TopicIdPartition, id: ProducerId) -> &mut FailedBatch {
        self.refused.entry((gateway, key, id)).or_default()
    }
}

pub(crate) fn broker_id(index: usize) -> BrokerId {
    BrokerId(i32::try_from(index).unwrap_or(i32::MAX))
}

pub(crate) fn broker_index(id: BrokerId) -> usize {
    usize::try_from(id.get()).unwrap_or(usize::MAX)
}

impl BrokerNode {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, controllers: usize) -> Self {
        BrokerNode {
            index,
            disk: BrokerDisk::new(&mut ctx.rng),
            controllers,
            process: None,
        }
    }

    pub(crate) fn addr(&self) -> Addr {
        Addr::Broker(self.index)
    }

    pub(crate) fn id(&self) -> BrokerId {
        broker_id(self.index)
    }

    pub(crate) fn start(&mut self, ctx: &mut NodeContext) {
        ctx.start(self.addr());
        let now = ctx.mono(self.addr());
        self.process = Some(BrokerProcess {
            index: self.index,
            incarnation: Uuid::from_bytes(ctx.rng.bytes16()),
            clean: self.disk.clean.take(),
            epoch: None,
            image: Image::empty(),
            is_from_snapshot: false,
            exchange: GrantExchange::new(ctx.times.lease),
            upkeep: LeaseUpkeep::default(),
            handovers: Handovers::default(),
            links: LinkMonitor::new(ctx, self.addr(), self.controllers),
            partitions: BTreeMap::new(),
            coordinators: Coordinators::default(),
            shares: BTreeMap::new(),
            cluster: ClusterEvents::new(self.id()),
            calls: BTreeMap::new(),
            controller_session: ControllerSession::new(ctx, now, self.controllers),
            backup: Backup::new(ctx),
            damaged: DamagedLogs::default(),
            refused: BTreeMap::new(),
            stopping: false,
            ended: false,
        });
    }

    /// Kills the process. A power loss also loses data that was not synced.
    pub(crate) fn crash(&mut self, ctx: &mut NodeContext, power_lost: bool) {
        self.process = None;
        self.disk.crash(power_lost, &mut ctx.rng);
        ctx.stop(self.addr());
    }

    /// Begins a controlled shutdown.
    pub(crate) fn stop(&mut self) {
        if let Some(process) = &mut self.process {
            process.stopping = true;
        }
    }

    /// Shuts the process down cleanly.
    fn close(&mut self, ctx: &mut NodeContext) {
        let keys: Vec<_> = self.partitions();
        for key in keys {
            self.step(ctx, key, Event::Shutdown);
        }
        self.checkpoint();
        let epoch = self.process.as_ref().and_then(|process| process.epoch);
        self.disk.close(epoch);
        self.process = None;
        ctx.stop(self.addr());
    }

    /// A partition whose replica this broker hosts.
    fn partition(&self, key: TopicIdPartition) -> Result<&Partition, ErrorCode> {
        let process = self.process.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let partition = process.partitions.get(&key);
        partition.ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn partitions(&self) -> Vec<TopicIdPartition> {
        let process = self.process.iter();
        process
            .flat_map(|process| process.partitions.keys())
            .copied()
            .collect()
    }

    fn now_with_lease(&self, ctx: &NodeContext) -> TimeWithLease {
        TimeWithLease {
            now: ctx.mono(self.addr()),
            lease: self
                .process
                .as_ref()
                .map_or_else(Lease::default, |process| process.exchange.grants.lease().clone()),
        }
    }

    pub(crate) fn wake(&mut self, ctx: &mut NodeContext) -> u64 {
        self.call_controllers(ctx);
        if let Some(process) = &mut self.process {
            process.links.advance(ctx);
            process.ask_for_grants(ctx);
        }
        HandoverStage { node: self }.advance_handovers(ctx);
        LeaseGate { node: self }.serve_waiting(ctx);
        self.report_load(ctx);
        self.check_damage(ctx);
        for key in self.partitions() {
            self.tick(ctx, key);
            AnswerChecker { node: self }.check_possible_answers(ctx, key);
        }
        LogCleaner { node: self }.clean_logs(ctx);
        self.advance_dir_moves(ctx);
        if ctx.rng.one_in(40) {
            self.checkpoint();
        }
        self.expire_calls(ctx);
        self.run_shares(ctx);
        BackupParticipant::new(self, ctx).run();
        self.run_coordinators(ctx);
        self.close_if_ended(ctx);
        ctx.rng.range(8 * MS, 14 * MS)
    }

    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        match body {
            Body::ControllerReply { call, reply } => self.handle_controller_reply(ctx, from, call, reply),
            Body::Position {
                partition,
                fetch,
                restart,
            } => self.handle_position(ctx, partition, fetch, restart),
            Body::Leader { key, reply, entries } => {
                if let Addr::Broker(leader) = from {
                    self.handle_leader_reply(ctx, broker_id(leader), key, reply, entries);
                }
            }
            Body::Request { call, request } => {
                LeaseGate { node: self }.handle_request(ctx, (from, call), request);
            }
            Body::Answer { call, answer } => self.handle_answer(ctx, call, &answer),
            Body::BucketAnswer { call, answer } => {
                BackupParticipant::new(self, ctx).handle_bucket_answer(call, &answer);
            }
            Body::ReleaseReply { call, is_released } => {
                HandoverStage { node: self }.handle_release(ctx, call, is_released);
            }
            body => {
                if let Some(process) = &mut self.process {
                    process.receive(ctx, from, body);
                }
            }
        }
        HandoverStage { node: self }.advance_handovers(ctx);
        LeaseGate { node: self }.serve_waiting(ctx);
        self.run_coordinators(ctx);
        self.close_if_ended(ctx);
    }

    pub(crate) fn flushed(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        if let Some(log) = self.disk.logs.get_mut(&key) {
            log.finish_flush();
        }
        self.step(ctx, key, Event::LogAdvanced);
        self.complete_appends(ctx, key);
        self.begin_flush(ctx, key);
        self.run_coordinators(ctx);
    }

    fn begin_flush(&mut self, ctx: &mut NodeContext, key: TopicIdPartition) {
        if self.process.is_some() && self.disk.logs.get_mut(&key).is_some_and(|log| log.begin_flush()) {
            ctx.flush(self.index, key);
        }
    }

    fn close_if_ended(&mut self, ctx: &mut NodeContext) {
        if self.process.as_ref().is_some_and(|process| process.ended) {
            self.close(ctx);
        }
    }

    fn checkpoint(&mut self) {
        let Some(process) = &self.process else { return };
        self.disk.store_metadata(&process.image);
        for (key, partition) in &process.partitions {
            self.disk
                .checkpoints
                .insert(*key, partition.replica.high_watermark());
        }
    }

    /// Whether this node serves as the leader of the partition in `epoch`.
    pub(crate) fn leads(&self, key: TopicIdPartition, epoch: LeaderEpoch) -> bool {
        self.process
            .as_ref()
            .and_then(|process| process.partitions.get(&key))
            .is_some_and(|p| p.replica.role() == RoleKind::Leader && p.replica.leader().1 == epoch)
    }

    /// The maximal ISR, if this node leads the partition in `epoch`.
    pub(crate) fn maximal_isr(&self, key: TopicIdPartition, epoch: LeaderEpoch) -> Option<Vec<BrokerId>> {
        let process = self.process.as_ref()?;
        let partition = process.partitions.get(&key)?;
        let leads = partition.replica.role() == RoleKind::Leader && partition.replica.leader().1 == epoch;
        leads.then(|| partition.replica.maximal_isr())
    }

    pub(crate) fn has_short_lease(&self) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.exchange.grants.is_short())
    }

    pub(crate) fn image(&self) -> Option<&Image> {
        self.process.as_ref().map(|process| &process.image)
    }

    pub(crate) fn registered(&self) -> Option<BrokerEpoch> {
        self.process.as_ref()?.epoch
    }

    pub(crate) fn describe(&self) -> String {
        let Some(process) = &self.process else {
            return format!("broker {} is down", self.index);
        };
        let mut text = format!(
            "broker {} epoch {:?} at index {}",
            self.index,
            process.epoch,
            process.image.index.get()
        );
        for (key, partition) in &process.partitions {
            let replica = &partition.replica;
            let log = self.disk.logs.get(key);
            let facts = log.map(|log| (log.start(), log.end(), log.durable(), log.epochs().to_vec()));
            text.push_str(&format!(
                "\n  {key}: {:?} of {:?} isr {:?} hw {} log {facts:?}",
                replica.role(),
                replica.leader(),
                replica.isr(),
                replica.high_watermark(),
            ));
        }
        text
    }
}
