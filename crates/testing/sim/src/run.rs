//! Runs one seed: bootstrap, a phase with faults, healing, and a phase in which the cluster must converge.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::broker_node::broker_index;
use crate::checker::{FinalState, check};
use crate::clients::ClientNode;
use crate::clock::{MS, SECOND};
use crate::cluster_plan::ClusterPlan;
use crate::disk::uncommitted;
use crate::message::Addr;
use crate::node_context::NodeContext;
use crate::scenario::Scenario;
use crate::settings::Settings;
use crate::world::{UncleanElectionPhase, World};

const BOOT_MAX: u64 = 20 * SECOND;
/// Time until all processes have restarted and watch a controller.
const SETTLE: u64 = SECOND;
const HEAL_MAX: u64 = 60 * SECOND;
/// Time after which tombstones may be gone although nothing was written.
const QUIET: u64 = 4 * SECOND;
/// Long enough that other brokers drop a tombstone that an absent broker has missed.
const AWAY: u64 = 7 * SECOND;
/// Producers continue for this time after the healing, and each must get some acknowledgements.
const LOAD_AFTER: u64 = 2 * SECOND;
const ACKED_AFTER_MIN: u64 = 5;

/// Statistics of a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// Hash over the whole trace.
    pub hash: u64,
    pub events: u64,
    /// Simulated time.
    pub nanos: u64,
    pub acked: u64,
    pub polled: u64,
    pub commits: u64,
    /// Committed transactions.
    pub transactions: u64,
    /// EndTxn requests that arrived while a later transaction of their producer was open.
    pub late_ends: u64,
    pub faults_injected: u64,
    pub leader_epochs: u64,
    pub terms: u64,
    /// Recoveries of a quorum that had lost its majority.
    pub recoveries: u64,
    /// Records that share groups delivered, with repetitions.
    pub deliveries: u64,
    /// Restore points that have reached the object store.
    pub restore_points: u64,
    /// Restore points that the cleanup has deleted.
    pub expired_points: u64,
    /// Copies of compacted logs.
    pub log_copies: u64,
    /// Reassignments that the balancer has started.
    pub balancer_moves: u64,
    /// How often a process has switched to a tunnel.
    pub tunnels: u64,
    pub demotions: u64,
}

/// Runs a seed. An error describes the violation and the state of the cluster.
pub fn run(settings: Settings) -> Result<Outcome, String> {
    let outcome = catch_unwind(AssertUnwindSafe(|| run_phases(settings)));
    outcome.unwrap_or_else(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(format!("panic: {}", text.unwrap_or_default()))
    })
}

fn run_phases(settings: Settings) -> Result<Outcome, String> {
    let mut world = World::new(NodeContext::new(settings));
    world.boot_up()?;
    if world.ctx.scenario == Scenario::Network {
        world.continue_during_fault()?;
        return Ok(world.outcome());
    }
    world.hand_over_calmly()?;
    world.start_faults();
    let storm = world.ctx.rng.range(6, 14) * SECOND;
    let end = world.ctx.now + storm;
    world.run_to(end)?;
    world.heal();
    let settled = world.ctx.now + SETTLE;
    world.run_to(settled)?;
    if world.ctx.scenario == Scenario::Balancer {
        world.lose_broker()?;
    }
    if !world.recover_controllers()? {
        world.lose_controller();
    }
    world.converge()?;
    world.check_history()?;
    world.check_restore_points()?;
    UncleanElectionPhase { world: &mut world }.run()?;
    Ok(world.outcome())
}

impl World {
    pub(crate) fn run_to(&mut self, end: u64) -> Result<(), String> {
        if self.run_until(end) {
            return Ok(());
        }
        let what = self.ctx.invariants.violation.clone().unwrap_or_default();
        Err(self.describe(&what))
    }

    pub(crate) fn describe(&self, what: &str) -> String {
        let mut text = format!("at {:.3} s: {what}", self.ctx.now as f64 / 1e9);
        for (key, state) in self.ctx.invariants.image.partitions() {
            text.push_str(&format!(
                "\n{key}: leader {:?} epoch {} ({}) isr {:?} elr {:?} of {:?} adding {:?} removing {:?}",
                state.leader,
                state.leader_epoch,
                state.partition_epoch,
                state.isr,
                state.elr,
                state.replicas,
                state.adding,
                state.removing,
            ));
        }
        for node in &self.controllers {
            text.push_str(&format!("\n{}", node.describe()));
        }
        for node in &self.brokers {
            text.push_str(&format!("\n{}", node.describe()));
        }
        for client in &self.clients {
            text.push_str(&client.describe());
        }
        text
    }

    /// Runs until all topics exist and have leaders.
    fn boot_up(&mut self) -> Result<(), String> {
        let wanted = self.plan.keys();
        self.until(BOOT_MAX, "the topics have leaders", |world| {
            let image = &world.ctx.invariants.image;
            image.feature_level() >= world.wanted_level
                && wanted.iter().all(|key| {
                    image
                        .partition(*key)
                        .is_some_and(|state| state.leader.is_some() && state.isr.len() == 3)
                })
        })
    }

    pub(crate) fn until(
        &mut self,
        limit: u64,
        what: &str,
        done: impl Fn(&World) -> bool,
    ) -> Result<(), String> {
        let end = self.ctx.now + limit;
        while !done(self) {
            if self.ctx.now >= end {
                return Err(self.describe(&format!("Liveness: not within {} s: {what}", limit / SECOND)));
            }
            self.run_to(self.ctx.now + 50 * MS)?;
        }
        Ok(())
    }

    fn converge(&mut self) -> Result<(), String> {
        let before = self.acked();
        let settle = self.ctx.now + LOAD_AFTER;
        self.run_to(settle)?;
        self.until(
            HEAL_MAX,
            "every partition has a leader and a full ISR",
            World::is_in_sync,
        )?;
        self.until(HEAL_MAX, "every producer is acknowledged again", |world| {
            let now = world.acked();
            now.iter().all(|(client, acked)| {
                before
                    .get(client)
                    .is_some_and(|was| acked - was >= ACKED_AFTER_MIN)
            })
        })?;
        let back = self.pause_one_broker()?;
        for client in &mut self.clients {
            match client {
                ClientNode::Producer(producer) => producer.load = false,
                ClientNode::Writer(writer) => writer.load = false,
                ClientNode::Quiet(reader) => reader.load = false,
                _ => {}
            }
        }
        self.until(HEAL_MAX, "no produce request is in flight", World::is_drained)?;
        self.until(HEAL_MAX, "every record is processed", World::is_processed)?;
        self.until(HEAL_MAX, "no transaction is open", World::is_decided)?;
        self.until(HEAL_MAX, "consumers have read everything", World::is_read)?;
        self.until(
            HEAL_MAX,
            "the group has read and committed everything",
            World::group_is_done,
        )?;
        self.until(HEAL_MAX, "unused offsets have expired", World::has_forgotten)?;
        self.until(
            HEAL_MAX,
            "the share group has finished every record",
            World::is_shared,
        )?;
        self.until(HEAL_MAX, "a restore point has every record", World::is_backed_up)?;
        if let Some((key, offset)) = self.undelivered() {
            return Err(self.describe(&format!("{key}: the share group never got {offset}")));
        }
        if let Some(back) = back {
            self.run_to(back.max(self.ctx.now))?;
            self.until(
                HEAL_MAX,
                "the broker that was paused is in sync",
                World::is_in_sync,
            )?;
        }
        if self.ctx.rng.one_in(4) {
            let quiet = self.ctx.now + QUIET;
            self.run_to(quiet)?;
            let broker = self.ctx.rng.index(self.brokers.len());
            self.wipe(broker);
            self.until(
                HEAL_MAX,
                "the broker with an empty disk is in sync",
                World::is_in_sync,
            )?;
        }
        self.until(HEAL_MAX, "all replicas are equal", World::replicas_are_equal)
    }

    /// Sometimes pauses a broker, so that it misses the last records. Returns when it resumes.
    fn pause_one_broker(&mut self) -> Result<Option<u64>, String> {
        if !self.ctx.rng.one_in(3) {
            return Ok(None);
        }
        let broker = self.ctx.rng.index(self.brokers.len());
        let back = self.ctx.now + AWAY;
        self.pause(Addr::Broker(broker), back);
        self.run_to(self.ctx.now + LOAD_AFTER)?;
        Ok(Some(back))
    }

    fn acked(&self) -> BTreeMap<usize, u64> {
        let of = |(at, client): (usize, &ClientNode)| match client {
            ClientNode::Producer(producer) => Some((at, producer.acked_least())),
            ClientNode::Writer(writer) => Some((at, writer.committed())),
            _ => None,
        };
        self.clients.iter().enumerate().filter_map(of).collect()
    }

    fn check_history(&self) -> Result<(), String> {
        let mut last = FinalState::default();
        let ClusterPlan {
            ordered,
            plain,
            transactional,
            ..
        } = &self.plan;
        for key in [ordered, plain, transactional].into_iter().flatten() {
            let leader = self
                .ctx
                .invariants
                .image
                .partition(*key)
                .and_then(|state| state.leader);
            let node = leader.and_then(|id| self.brokers.get(broker_index(id)));
            if let Some(log) = node.and_then(|node| node.disk.logs.get(key)) {
                let entries = log.read(log.start(), log.end(), usize::MAX);
                let uncommitted = uncommitted(entries.iter().rev().map(|(offset, entry)| (*offset, entry)));
                for (offset, entry) in &entries {
                    if entry.is_marker() {
                        last.markers.insert(entry.id);
                    } else if uncommitted.contains(offset) {
                        last.aborted.insert(entry.id);
                    }
                }
                let values = entries.iter().map(|(_, entry)| entry.id).collect();
                last.logs.insert(*key, (log.start(), values));
            }
        }
        let found = check(&self.ctx.history, &last);
        match found.first() {
            None => Ok(()),
            Some(first) => {
                let what = format!("{:?}: {} ({} anomalies)", first.kind, first.what, found.len());
                Err(self.describe(&what))
            }
        }
    }

    fn check_restore_points(&mut self) -> Result<(), String> {
        self.bucket.check_all(&mut self.ctx);
        let violation = self.ctx.invariants.violation.as_ref();
        violation.map_or(Ok(()), |what| Err(self.describe(what)))
    }

    fn outcome(&self) -> Outcome {
        Outcome {
            hash: self.ctx.trace.hash(),
            events: self.ctx.trace.lines(),
            nanos: self.ctx.now,
            acked: self.ctx.history.acked,
            polled: self.ctx.history.polled,
            commits: self.ctx.history.committed,
            transactions: self.ctx.history.transactions,
            late_ends: self.ctx.late_ends,
            tunnels: self.ctx.tunnels,
            demotions: self.ctx.demotions,
            faults_injected: self.faults_injected,
            leader_epochs: self.leader_epochs(),
            terms: u64::try_from(self.ctx.invariants.terms()).unwrap_or(0),
            recoveries: u64::from(self.recovered),
            deliveries: self.ctx.invariants.shares.deliveries,
            restore_points: u64::try_from(self.ctx.restore_points.stored.len()).unwrap_or(0),
            expired_points: self.ctx.restore_points.expired,
            log_copies: u64::try_from(self.ctx.restore_points.copies.len()).unwrap_or(0),
            balancer_moves: u64::try_from(self.ctx.balancer_moves.len()).unwrap_or(0),
        }
    }
}
