//! A controller: raft-rs on a virtual disk, and the active controller around `ControllerCore`.

mod active;
mod balancing;
mod broker_streams;
mod demotion_check;
mod heartbeat_replies;
mod members;
mod outbox;
mod recovery;
mod watchers;

use std::collections::VecDeque;
use std::time::Duration;

use strom_controller::{LogLimits, MetadataStateMachine, QuorumChange};
use strom_metadata::{FeatureRange, Image, SUPPORTED_FEATURES};
use strom_proto::v1;
use strom_raft_node::store::{FailAt, FailingStore, MemoryDisk, MemoryStore};
use strom_raft_node::{Driver, DriverConfig, DriverError, RaftRole, StorageId, Tuning};
use strom_types::{Mono, NodeId};

use crate::clock::{MS, SECOND};
use crate::controller_client::CLUSTER_ID;
use crate::message::{Addr, Body, ControllerRequest, Death};
use crate::mutants::Mutant;
use crate::node_context::NodeContext;

use active::Active;
use outbox::{TurnOutput, send_all};
use watchers::Watchers;

const TICK: Duration = Duration::from_millis(50);
/// Entries that a learner may lack when its promotion begins, and entries that may follow until it ends.
const PROMOTION_LAG_MAX: u64 = 10;
const PROMOTION_SLACK: u64 = 100;
/// Messages that are queued for the raft thread. Raft repeats those that are dropped.
const INBOX_MAX: usize = 200;

/// These limits are small, so that slow watchers and members get snapshots in several chunks.
const LIMITS: LogLimits = LogLimits {
    recent_entries_max: 60,
    recent_bytes_max: usize::MAX,
    chunk_bytes: 256,
};

type Raft = Driver<MetadataStateMachine, FailingStore<MemoryStore>>;

pub(crate) struct ControllerNode {
    index: usize,
    voters: usize,
    disk: MemoryDisk,
    storage: StorageId,
    running: Option<Running>,
    /// The mutant: a crash goes back to this copy of the disk.
    stale: Option<(u64, MemoryStore)>,
    /// Until this time the disk hangs, and the raft thread with it. The rest of the process continues.
    hangs_until: u64,
}

struct Running {
    raft: Raft,
    active: Active,
    watchers: Watchers,
    ticked: Mono,
    /// The membership change in progress.
    changing: Option<QuorumChange>,
    /// Messages that wait for the raft thread.
    inbox: VecDeque<(Addr, Body)>,
    /// A restart forgets it.
    promised_timeline: u64,
}

fn node_id(index: usize) -> NodeId {
    NodeId(i32::try_from(index).unwrap_or(i32::MAX))
}

impl ControllerNode {
    pub(crate) fn new(ctx: &mut NodeContext, index: usize, voters: usize) -> Self {
        let storage = u128::from(ctx.rng.next()) + 1;
        ControllerNode {
            index,
            voters,
            disk: MemoryDisk::new(),
            storage: StorageId::from_u128(storage),
            running: None,
            stale: None,
            hangs_until: 0,
        }
    }

    pub(crate) fn addr(&self) -> Addr {
        Addr::Controller(self.index)
    }

    /// The metadata that this controller has applied.
    pub(crate) fn image(&self) -> Option<&Image> {
        self.running
            .as_ref()
            .map(|running| running.raft.machine().image())
    }

    /// The term in which it is the active controller.
    pub(crate) fn leads(&self) -> Option<u64> {
        let running = self.running.as_ref()?;
        running.active.is_leading().then(|| running.raft.status().term)
    }

    pub(crate) fn start(&mut self, ctx: &mut NodeContext) {
        ctx.start(self.addr());
        let setup = DriverConfig {
            node_id: node_id(self.index),
            cluster_id: CLUSTER_ID.into(),
            voters: (0..self.voters).map(node_id).collect(),
            new_storage: self.storage,
            seed: ctx.rng.next(),
            incarnation: ctx.incarnation(self.addr()),
            tick: TICK,
            tuning: Tuning {
                election_ticks: usize::try_from(ctx.times.election_ticks).unwrap_or(8),
                heartbeat_ticks: 2,
                snapshot_every_entries: 40,
                keep_entries: 10,
                promotion_lag_max: (!ctx.is_without(Mutant::LearnersFirst)).then_some(PROMOTION_LAG_MAX),
                ..Tuning::default()
            },
            // A new cluster gets the highest level.
            features: FeatureRange {
                max: ctx.level.first(),
                ..SUPPORTED_FEATURES
            }
            .to_proto(),
        };
        // Some disks fail after a random number of writes, which is a crash between two writes.
        let breaks = !ctx.healed && ctx.rng.one_in(4);
        let writes = if breaks { ctx.rng.range(5, 200) } else { u64::MAX };
        let at = if ctx.rng.one_in(2) {
            FailAt::Before
        } else {
            FailAt::After
        };
        let store = match self.stale.take() {
            Some((_, stale)) => stale,
            None => self.disk.open(),
        };
        match Driver::open(
            setup,
            FailingStore::new(store, writes, at),
            MetadataStateMachine::new(LIMITS).0,
        ) {
            Ok(raft) => {
                let ticked = ctx.mono(self.addr());
                self.running = Some(Running {
                    raft,
                    active: Active::new(ctx, self.index, ticked),
                    watchers: Watchers::new(ticked, ctx.times.quorum_check),
                    ticked,
                    changing: None,
                    inbox: VecDeque::new(),
                    promised_timeline: 0,
                });
                self.act(ctx, |_| Ok(()));
            }
            Err(error) => self.broken(ctx, &error.to_string()),
        }
    }

    /// A power loss. A random prefix of the unsynced writes survives.
    pub(crate) fn crash(&mut self, ctx: &mut NodeContext) {
        self.running = None;
        self.hangs_until = 0;
        let unsynced = u64::try_from(self.disk.unsynced()).unwrap_or(0);
        let kept = ctx.rng.below(unsynced + 1);
        self.disk.crash(usize::try_from(kept).unwrap_or(0));
        ctx.stop(self.addr());
    }

    fn broken(&mut self, ctx: &mut NodeContext, error: &str) {
        if !error.contains("injected") {
            ctx.invariants.fail(format!("controller {}: {error}", self.index));
        }
        self.crash(ctx);
    }

    /// The disk hangs until this time.
    pub(crate) fn hang(&mut self, until: u64) {
        self.hangs_until = self.hangs_until.max(until);
    }

    pub(crate) fn wake(&mut self, ctx: &mut NodeContext) -> u64 {
        let (now, own) = (ctx.mono(self.addr()), self.addr());
        if let Some(running) = &mut self.running {
            running.watchers.feed(ctx, own, running.raft.machine().log());
        }
        if ctx.now < self.hangs_until {
            return ctx.rng.range(8 * MS, 14 * MS);
        }
        while let Some((from, body)) = self
            .running
            .as_mut()
            .and_then(|running| running.inbox.pop_front())
        {
            self.receive(ctx, from, body);
        }
        if ctx.is_without(Mutant::RaftSync) && self.stale.as_ref().is_none_or(|(at, _)| ctx.now > at + SECOND)
        {
            self.stale = Some((ctx.now, self.disk.durable()));
        }
        let mut due = false;
        if let Some(running) = &mut self.running
            && now.since(running.ticked) >= TICK
        {
            // Missed ticks are not repeated.
            running.ticked = now;
            due = true;
            running.watchers.request_read_index(now, &mut running.raft);
        }
        self.act(ctx, |raft| if due { raft.tick() } else { Ok(()) });
        self.advance_quorum_change(ctx);
        ctx.rng.range(8 * MS, 14 * MS)
    }

    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        let own = self.addr();
        let Some(running) = &mut self.running else { return };
        if let Body::ControllerRequest { call, request } = &body
            && let Some(reply) = running.refuse_if_superseded(request)
        {
            ctx.send(own, from, Body::ControllerReply { call: *call, reply });
            return self.act(ctx, |_| Ok(()));
        }
        let body = match body {
            Body::ControllerRequest {
                call,
                request: ControllerRequest::Watch(request),
            } => return running.watchers.open(ctx, own, (from, call), &request),
            Body::Ping { path, request } => {
                let controller = v1::ControllerPingReply {
                    cluster_id: CLUSTER_ID.to_owned(),
                    node_id: node_id(self.index).get(),
                    has_quorum: running.watchers.has_quorum(ctx.mono(own)),
                };
                let reply = v1::PingReply {
                    sent_at: request.sent_at,
                    controller: Some(controller),
                    ..v1::PingReply::default()
                };
                return ctx.send(own, from, Body::PingReply { path, reply });
            }
            body => body,
        };
        if ctx.now < self.hangs_until {
            if running.inbox.len() < INBOX_MAX {
                running.inbox.push_back((from, body));
            }
            return;
        }
        match body {
            Body::Raft(envelope) => self.act(ctx, |raft| raft.step(&envelope)),
            Body::Snapshot(snapshot) => {
                let me = self.running.as_ref().map(|running| running.raft.id());
                self.act(ctx, |raft| raft.install_snapshot(snapshot));
                if let Some(peer) = me {
                    let delivered = true;
                    ctx.send(self.addr(), from, Body::SnapshotFate { peer, delivered });
                }
            }
            Body::SnapshotFate { peer, delivered } => self.act(ctx, |raft| {
                raft.report_snapshot(peer, delivered);
                Ok(())
            }),
            Body::ControllerRequest { call, request } => {
                if let Some(Running { raft, active, .. }) = &mut self.running {
                    active.handle_request(ctx, raft, (from, call), request);
                }
                self.act(ctx, |_| Ok(()));
            }
            _ => {}
        }
    }

    pub(crate) fn on_death(&mut self, ctx: &mut NodeContext, death: Death) {
        if let Some(running) = &mut self.running {
            running.active.broker_died(death);
        }
        self.act(ctx, |_| Ok(()));
    }

    /// Passes an action to raft, handles all resulting output, and runs a turn of the active controller.
    fn act(&mut self, ctx: &mut NodeContext, action: impl FnOnce(&mut Raft) -> Result<(), DriverError>) {
        if ctx.now < self.hangs_until {
            return;
        }
        let Some(Running {
            raft,
            active,
            watchers,
            ..
        }) = &mut self.running
        else {
            return;
        };
        let mut outcome = action(raft);
        loop {
            let mut out = TurnOutput::default();
            let mut turns = 0;
            while outcome.is_ok() && raft.has_ready() {
                outcome = raft.on_ready(&mut out);
                turns += 1;
                if turns > 2000 {
                    ctx.invariants
                        .fail(format!("controller {} never comes to rest", self.index));
                    return;
                }
            }
            let status = raft.status();
            if status.role == RaftRole::Leader {
                ctx.invariants.on_raft_leader(self.index, status.term);
                if raft.machine().image().controllers().next().is_some() {
                    let lag_max = PROMOTION_LAG_MAX + PROMOTION_SLACK;
                    ctx.invariants.on_members(&raft.describe(), lag_max);
                }
            }
            send_all(ctx, self.index, &mut out);
            ctx.invariants.on_image(self.index, raft.machine().image());
            if outcome.is_err() {
                break;
            }
            watchers.handle_reads(&out.read);
            active.advance(ctx, raft, &out.proposed, &out.read);
            if !raft.has_ready() {
                return;
            }
        }
        if let Err(error) = outcome {
            self.broken(ctx, &error.to_string());
        }
    }

    pub(crate) fn describe(&self) -> String {
        match &self.running {
            None => format!("controller {} is down", self.index),
            Some(running) => format!("controller {} {:?}", self.index, running.raft.status()),
        }
    }
}
