//! What happens before and after `strom cluster recover`: changes that the controllers lose, and nodes that fail or return.

use strom_proto::v1;
use strom_types::TopicIdPartition;

use super::coordinator::RecoveryCoordinator;
use super::{ChangedTopics, LOST, RECOVERY_MAX, RECREATED, has};
use crate::broker_node::broker_id;
use crate::feature_level::FeatureLevel;
use crate::message::{Addr, ControllerRequest};
use crate::world::World;

/// Except in the first case, one controller survives without the last entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ControllerLoss {
    /// All three start with empty disks, and form a new cluster.
    AllEmptied,
    /// Two start with empty disks, before or after the recovery.
    ReplacedBefore,
    ReplacedAfter,
    /// Two return with their disks, and may elect a leader.
    ReturningDuring,
    ReturningAfter,
}

pub(super) struct Disaster<'a> {
    world: &'a mut World,
    loss: ControllerLoss,
    survivor: usize,
    /// The broker that is lost with its disk.
    lost_broker: Option<usize>,
}

impl<'a> Disaster<'a> {
    pub(super) fn draw(world: &'a mut World) -> Self {
        let (rng, plan) = (&mut world.ctx.quorum_rng, &world.plan);
        let loss = match rng.below(6) {
            // In other runs, a new cluster would begin below level 10.
            0 | 1 if world.ctx.level == FeatureLevel::Current => ControllerLoss::AllEmptied,
            2 => ControllerLoss::ReplacedBefore,
            3 => ControllerLoss::ReplacedAfter,
            4 => ControllerLoss::ReturningDuring,
            _ => ControllerLoss::ReturningAfter,
        };
        let survivor = rng.index(3);
        let loses_broker = !plan.page_cache && !plan.sole_copies && rng.one_in(3);
        let lost_broker = loses_broker.then(|| rng.index(plan.brokers));
        Disaster {
            world,
            loss,
            survivor,
            lost_broker,
        }
    }

    pub(super) fn run(&mut self, topics: ChangedTopics) -> Result<(), String> {
        self.change_metadata(topics)?;
        self.lose_controllers();
        self.crash_brokers();
        self.await_survivors()?;
        let is_returning = self.loss == ControllerLoss::ReturningDuring;
        RecoveryCoordinator::new(self.world, self.lost_broker, is_returning).run()?;
        let image = &self.world.ctx.invariants.image;
        if !has(image, RECREATED, topics.new) || !has(image, LOST, topics.lost) {
            return Err(self.world.describe("NewestMetadata: changes of topics are lost"));
        }
        self.return_to_service()
    }

    /// Writes the entries that the survivor lacks. A move or a change of the ISRs may be under way at the end.
    fn change_metadata(&mut self, topics: ChangedTopics) -> Result<(), String> {
        let key = self.world.ctx.quorum_rng.pick(&self.world.plan.keys());
        let key = key.ok_or("the run has no partitions")?;
        let (before, after) = self.draw_assignments();
        self.reassign(key, before)?;
        self.world.await_newest_metadata()?;
        self.world.keep_down(Addr::Controller(self.survivor));
        self.world.change_topics(topics)?;
        self.world.await_newest_metadata()?;
        self.reassign(key, after)?;
        let world = &mut *self.world;
        // A disk or a page cache may be lost only while all replicas are in sync.
        let needs_all = self.lost_broker.is_some() || world.plan.page_cache;
        if needs_all || world.ctx.quorum_rng.one_in(2) {
            world.await_newest_metadata()?;
        }
        if needs_all || world.ctx.quorum_rng.one_in(3) {
            return Ok(());
        }
        let at = world.ctx.quorum_rng.index(world.brokers.len());
        world.keep_down(Addr::Broker(at));
        world.until(RECOVERY_MAX, "a crashed broker is fenced", |world| {
            let broker = world.ctx.invariants.image.broker(broker_id(at));
            broker.is_none_or(|broker| broker.fenced)
        })?;
        if world.ctx.quorum_rng.one_in(4) {
            world.restarts.remove(&Addr::Broker(at));
        }
        world.run_between(0, 400)
    }

    /// Two assignments that share as few brokers as their size allows.
    fn draw_assignments(&mut self) -> (Vec<i32>, Vec<i32>) {
        let (rng, plan) = (&mut self.world.ctx.quorum_rng, &self.world.plan);
        let mut brokers = Vec::from_iter((0..plan.brokers).map(|at| broker_id(at).get()));
        brokers.rotate_left(rng.index(plan.brokers));
        let least = if plan.sole_copies { 1 } else { 2 };
        let count = least + usize::from(rng.one_in(3));
        let ids = brokers.into_iter();
        (ids.clone().take(count).collect(), ids.rev().take(count).collect())
    }

    /// Does not wait for the result, which the balancer may undo at once.
    fn reassign(&mut self, key: TopicIdPartition, replicas: Vec<i32>) -> Result<(), String> {
        let topic = self.world.ctx.invariants.image.topic(key.topic_id);
        let request = ControllerRequest::reassign(v1::PartitionReassignment {
            topic: topic.map(|topic| topic.name.to_string()).unwrap_or_default(),
            partition: key.partition,
            replicas,
            cancel: false,
        });
        self.world.send_to_controllers(&request);
        self.world.run_between(30, 150)
    }

    fn lose_controllers(&mut self) {
        let (world, loss) = (&mut *self.world, self.loss);
        let ctx = &mut world.ctx;
        ctx.trace.line(ctx.now, format_args!("disaster {loss:?}"));
        if loss == ControllerLoss::AllEmptied {
            ctx.invariants.emptied = Some(Default::default());
        }
        for at in 0..world.controllers.len() {
            let (is_emptied, starts) = match loss {
                ControllerLoss::AllEmptied => (true, true),
                _ if at == self.survivor => (false, true),
                ControllerLoss::ReplacedBefore => (true, true),
                ControllerLoss::ReplacedAfter => (true, false),
                ControllerLoss::ReturningDuring | ControllerLoss::ReturningAfter => (false, false),
            };
            world.keep_down(Addr::Controller(at));
            if let Some(node) = world.controllers.get_mut(at).filter(|_| is_emptied) {
                node.wipe(&mut world.ctx);
            }
            if starts {
                world.restarts.remove(&Addr::Controller(at));
            }
        }
    }

    /// If all brokers lose their power, only their logs may show the last changes of leaders and ISRs.
    fn crash_brokers(&mut self) {
        let world = &mut *self.world;
        let is_outage = world.ctx.quorum_rng.one_in(2);
        for at in 0..world.brokers.len() {
            if is_outage || world.ctx.quorum_rng.one_in(6) {
                world.crash(Addr::Broker(at), true);
            }
            world.restarts.remove(&Addr::Broker(at));
        }
        let Some(at) = self.lost_broker else { return };
        world.keep_down(Addr::Broker(at));
        if let Some(node) = world.brokers.get_mut(at) {
            node.disk.wipe(&mut world.ctx.rng);
        }
    }

    fn await_survivors(&mut self) -> Result<(), String> {
        let survivor = Addr::Controller(self.survivor);
        self.world
            .until(RECOVERY_MAX, "the controllers have started", |world| {
                let emptied = world.ctx.invariants.emptied.as_ref();
                world.ctx.is_up(survivor) && emptied.is_none_or(|image| image.position().is_some())
            })?;
        self.world.run_between(0, 1500)
    }

    fn return_to_service(&mut self) -> Result<(), String> {
        let world = &mut *self.world;
        // The other controllers run for a while before they join.
        world
            .restarts
            .retain(|addr, _| !matches!(addr, Addr::Controller(_)));
        world.run_between(0, 1500)?;
        if !world.plan.page_cache && world.ctx.quorum_rng.one_in(2) {
            // A new process calls all configured controllers, also the old ones.
            let at = world.ctx.quorum_rng.index(world.brokers.len());
            world.crash(Addr::Broker(at), true);
        }
        world.run_between(0, 500)?;
        world.recovered = true;
        world.await_voters()?;
        world.until(RECOVERY_MAX, "surviving brokers lead all partitions", |world| {
            let mut all = world.ctx.invariants.image.partitions();
            all.all(|(key, state)| {
                world
                    .brokers
                    .iter()
                    .any(|node| node.leads(key, state.leader_epoch))
            })
        })?;
        world.restarts.clear();
        world.await_newest_metadata()?;
        world.repeat_until(&ControllerRequest::EndSafeMode, |image| {
            !image.safeguards().is_safe_mode()
        })
    }
}
