//! The steps of `strom cluster recover`, as in `crates/services/node/src/recovery`, while the cluster keeps running.

use std::collections::BTreeMap;

use strom_metadata::Image;
use strom_metadata::recovery::{
    FirstSnapshot, MetadataSource, RecoveryError, RecoveryOptions, Survey, is_confirmed, plan,
};
use strom_proto::v1;
use strom_proto::v1::partition_risk::Kind;
use strom_types::Offset;

use super::RECOVERY_MAX;
use crate::broker_node::{BrokerRecovery, broker_id};
use crate::message::Addr;
use crate::mutants::Mutant;
use crate::world::World;

const INTERRUPTIONS_MAX: usize = 2;
/// The operator also repeats the command if its plan was outdated.
const ATTEMPTS_MAX: usize = 6;

#[derive(Default)]
struct SurveyAnswers {
    survey: Survey,
    copies: BTreeMap<MetadataSource, Image>,
}

pub(super) struct RecoveryCoordinator<'a> {
    world: &'a mut World,
    lost_broker: Option<usize>,
    /// The lost controllers return between a survey and its promises.
    are_controllers_returning: bool,
}

impl<'a> RecoveryCoordinator<'a> {
    pub(super) fn new(
        world: &'a mut World,
        lost_broker: Option<usize>,
        are_controllers_returning: bool,
    ) -> Self {
        RecoveryCoordinator {
            world,
            lost_broker,
            are_controllers_returning,
        }
    }

    /// Repeats the command, on any controller, until a new timeline has begun.
    pub(super) fn run(&mut self) -> Result<(), String> {
        for attempt in 0..ATTEMPTS_MAX {
            let running = self.running_controllers();
            let rng = &mut self.world.ctx.quorum_rng;
            let at = rng.pick(&running).ok_or("no controller is running")?;
            let is_interrupted = attempt < INTERRUPTIONS_MAX && rng.one_in(3);
            let has_begun = self.attempt(at, is_interrupted)?;
            if self.world.ctx.quorum_rng.one_in(4) {
                self.world.crash(Addr::Controller(at), true);
            }
            if has_begun {
                return Ok(());
            }
            self.world.run_between(0, 1000)?;
            self.reach(Addr::Controller(at), 1)?;
        }
        Err(self
            .world
            .describe("Liveness: each plan of the recovery is outdated"))
    }

    /// Runs the command on controller `at`. Returns whether the new timeline has begun.
    fn attempt(&mut self, at: usize, is_interrupted: bool) -> Result<bool, String> {
        let brokers = (0..self.world.brokers.len()).filter(|broker| Some(*broker) != self.lost_broker);
        let mut nodes = Vec::from_iter(brokers.map(Addr::Broker));
        nodes.extend(self.running_controllers().into_iter().map(Addr::Controller));
        let answers = self.survey(&nodes)?;
        if answers.survey.has_intact_quorum() {
            return Err(self
                .world
                .describe("Liveness: the recovery finds an intact quorum"));
        }
        let options = RecoveryOptions {
            coordinator: self.world.controllers.get(at).ok_or("unknown controller")?.id(),
            timeline: answers.survey.timeline() + 1,
            leadership: self.world.ctx.quorum_rng.next(),
            lost_brokers: self.lost_broker.map(broker_id).into_iter().collect(),
            accepts_loss: false,
        };
        let (confirmed, _) = self.plan(&answers, &options)?;
        if is_interrupted {
            let mut reached = self.shuffled(&nodes);
            reached.truncate(1 + self.world.ctx.quorum_rng.index(nodes.len()));
            return self.promise(&reached, options.timeline).map(|()| false);
        }
        if std::mem::take(&mut self.are_controllers_returning) {
            self.world
                .restarts
                .retain(|addr, _| !matches!(addr, Addr::Controller(_)));
            self.world.run_between(0, 1000)?;
        }
        self.promise(&nodes, options.timeline)?;
        let committed = self.committed();
        let answers = self.survey(&nodes)?;
        let (plan, first) = self.plan(&answers, &options)?;
        let is_frozen =
            answers.survey.have_all_promised(options.timeline) || self.world.ctx.is_without(Mutant::Promises);
        if !is_frozen || !is_confirmed(&plan, &confirmed) {
            return Ok(false);
        }
        self.reach(Addr::Controller(at), 300)?;
        if self.committed() != committed {
            return Err(self
                .world
                .describe("Frozen: records were committed after the promises"));
        }
        self.begin_timeline(at, &plan, &first).map(|()| true)
    }

    fn survey(&mut self, nodes: &[Addr]) -> Result<SurveyAnswers, String> {
        let mut answers = SurveyAnswers::default();
        for addr in self.shuffled(nodes) {
            self.reach(addr, 20)?;
            let World {
                ctx,
                controllers,
                brokers,
                ..
            } = &mut *self.world;
            let answer = match addr {
                Addr::Controller(at) => controllers.get(at).and_then(|node| node.survey()),
                Addr::Broker(at) => brokers
                    .get_mut(at)
                    .and_then(|node| BrokerRecovery { node }.survey(ctx)),
                _ => None,
            };
            let (reply, image) = answer.ok_or("a running node does not answer")?;
            ctx.trace.remark(ctx.now, || format!("    {reply:?}"));
            for source in answers.survey.add(&addr.endpoint(), reply) {
                answers.copies.insert(source, image.clone());
            }
        }
        Ok(answers)
    }

    fn plan(
        &self,
        answers: &SurveyAnswers,
        options: &RecoveryOptions,
    ) -> Result<(v1::RecoveryPlan, FirstSnapshot), String> {
        let refused = |error: RecoveryError| self.world.describe(&format!("Liveness: no recovery: {error}"));
        let own = MetadataSource::Controller(options.coordinator);
        // The plan refuses empty metadata, which would expose the mutant without any check.
        let has_topics = answers
            .copies
            .get(&own)
            .is_some_and(|image| image.topic_count() > 0);
        let source = match has_topics && self.world.ctx.is_without(Mutant::NewestMetadata) {
            true => own,
            false => answers.survey.newest().map_err(refused)?,
        };
        let newest = answers.copies.get(&source).ok_or("the source has no metadata")?;
        plan(&answers.survey, source, newest, options).map_err(refused)
    }

    fn promise(&mut self, nodes: &[Addr], timeline: u64) -> Result<(), String> {
        // The promises arrive at almost the same time, or further apart than a grant lasts.
        let delay_ms_max = if self.world.ctx.quorum_rng.one_in(2) {
            5
        } else {
            400
        };
        for addr in self.shuffled(nodes) {
            self.reach(addr, delay_ms_max)?;
            let World {
                ctx,
                controllers,
                brokers,
                ..
            } = &mut *self.world;
            ctx.trace
                .line(ctx.now, format_args!("{addr:?} promises timeline {timeline}"));
            if let Some(node) = controllers.iter_mut().find(|node| node.addr() == addr) {
                node.promise(ctx, timeline);
            } else if let Some(node) = brokers.iter_mut().find(|node| node.addr() == addr)
                && !ctx.is_without(Mutant::Promises)
            {
                BrokerRecovery { node }.promise(timeline);
            }
        }
        Ok(())
    }

    /// CompleteRecovery: each partition has a complete replica, so the plan must find one.
    fn begin_timeline(
        &mut self,
        at: usize,
        plan: &v1::RecoveryPlan,
        first: &FirstSnapshot,
    ) -> Result<(), String> {
        let world = &mut *self.world;
        if plan.risks.iter().any(|risk| risk.kind() != Kind::Unconfirmed) {
            return Err(world.describe(&format!("CompleteRecovery: {plan:?}")));
        }
        let ctx = &mut world.ctx;
        ctx.trace
            .line(ctx.now, format_args!("controller {at} carries out {plan:?}"));
        if let Some(node) = world.controllers.get_mut(at) {
            node.begin_timeline(ctx, first);
        }
        // The controllers know of the lost disk now, so the checks include its replicas again.
        for node in &mut world.brokers {
            node.disk.wiped = false;
        }
        world.run_between(20, 100)
    }

    /// Runs until a call arrives at the node. Meanwhile, a broker may crash, unless that could lose a second page cache.
    fn reach(&mut self, addr: Addr, delay_ms_max: u64) -> Result<(), String> {
        let world = &mut *self.world;
        if !world.plan.page_cache && world.ctx.quorum_rng.one_in(16) {
            let at = world.ctx.quorum_rng.index(world.brokers.len());
            world.crash(Addr::Broker(at), true);
        }
        world.run_between(0, delay_ms_max)?;
        world.until(RECOVERY_MAX, "a surviving node starts", |world| {
            world.ctx.is_up(addr)
        })
    }

    fn running_controllers(&self) -> Vec<usize> {
        let all = 0..self.world.controllers.len();
        all.filter(|at| self.world.ctx.is_up(Addr::Controller(*at)))
            .collect()
    }

    fn shuffled(&mut self, nodes: &[Addr]) -> Vec<Addr> {
        let mut nodes = nodes.to_vec();
        for at in 1..nodes.len() {
            nodes.swap(at, self.world.ctx.quorum_rng.index(at + 1));
        }
        nodes
    }

    /// The number of committed records in all partitions.
    fn committed(&self) -> Offset {
        self.world
            .ctx
            .invariants
            .facts
            .values()
            .map(|facts| facts.end())
            .sum()
    }
}
