//! The balancer: replaces lost replicas, relieves full disks and evens out brokers, with ordinary reassignments.
//!
//! It stores nothing. A new active controller begins with a new balancer, whose timers start again.

mod full_disks;
mod moves;
mod obstacle;
mod outages;
mod reports;
mod round;
mod rules;
mod survey;
#[cfg(test)]
mod tests;

use std::time::Duration;

use strom_config::{BalancerConfig, BalancerMode, ConfigMap};
use strom_proto::v1;
use strom_types::Mono;

use crate::features::{BALANCER_LEVEL, STROM_VERSION};
use crate::image::Image;
use crate::topic_settings::ClusterConfigs;
use moves::Moves;
use obstacle::{Obstacle, Reason};
use outages::Outages;
use reports::Reports;
use round::Round;
use rules::Rules;

pub use moves::{BalancerMove, BalancerRule};

/// Time between two steps.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The same while moves wait, so that small partitions follow each other quickly.
const BUSY_PAUSE: Duration = Duration::from_millis(200);

/// The balancer's settings: the cluster's dynamic defaults over the controller's static configuration.
fn balancer_config(image: &Image, static_configs: &ConfigMap) -> BalancerConfig {
    BalancerConfig::of(ClusterConfigs::of(image, static_configs).layers())
}

/// What stops the balancer altogether.
fn obstacle_in(image: &Image) -> Option<Obstacle> {
    if image.feature_level() < BALANCER_LEVEL {
        let message =
            format!("the balancer needs {STROM_VERSION} {BALANCER_LEVEL}; run `strom features upgrade`");
        return Some(Obstacle::new(Reason::FeatureLevel, message));
    }
    let paused = || Obstacle::new(Reason::SafeMode, "the cluster is in safe mode".to_owned());
    image.safeguards.is_safe_mode().then(paused)
}

/// A pure state machine. A step can take seconds, so it must not run on the thread that answers heartbeats.
pub struct Balancer {
    static_configs: ConfigMap,
    config: BalancerConfig,
    reports: Reports,
    outages: Outages,
    rules: Rules,
    moves: Moves,
    /// `None` until the step after a plan, so that a slow plan is not outdated at once.
    next_plan: Option<Mono>,
    /// What has hindered the last plan.
    obstacles: Vec<Obstacle>,
    status: v1::DescribeBalancerReply,
}

impl Balancer {
    pub fn new(static_configs: ConfigMap, now: Mono) -> Self {
        Balancer {
            config: balancer_config(&Image::empty(), &static_configs),
            static_configs,
            reports: Reports::default(),
            outages: Outages::new(now),
            rules: Rules::default(),
            moves: Moves::default(),
            next_plan: Some(now),
            obstacles: Vec::new(),
            status: v1::DescribeBalancerReply {
                mode: BalancerMode::Off.name().to_owned(),
                ..Default::default()
            },
        }
    }

    pub fn report(&mut self, report: &v1::ReportLoadRequest, now: Mono) {
        self.reports.add(report, now);
    }

    /// Returns the moves to submit as `Command::Balance`. The next step must wait for the answer, and needs an image that
    /// is at least as new. It regards a move that is missing there as cancelled.
    pub fn step(&mut self, image: &Image, now: Mono) -> Vec<BalancerMove> {
        // A new cluster has no feature level yet.
        if image.cluster_id().is_empty() {
            return Vec::new();
        }
        let config = balancer_config(image, &self.static_configs);
        let mut is_outdated = std::mem::replace(&mut self.config, config) != config;
        is_outdated |= self.outages.follow(image, &config, now);
        let obstacle = obstacle_in(image);
        if config.mode == BalancerMode::Off || obstacle.is_some() {
            self.stay_off(obstacle, now);
            return Vec::new();
        }
        self.reports.expire(image, &config, now);
        if self.moves.follow(image) {
            self.outages.manual_reassignment(now);
            is_outdated |= self.moves.waiting_rule() == Some(BalancerRule::Balance);
        }
        // The image is old when a plan is done, so its moves begin in the next step.
        let started = if is_outdated || self.next_plan.is_some_and(|due| now >= due) {
            self.plan(image, now);
            Vec::new()
        } else {
            self.next_plan.get_or_insert(now + config.interval);
            let mut moves = self.moves.cancel_blocked(image, &self.reports);
            moves.extend(self.moves.start(image, config.mode, now));
            moves
        };
        self.status = self.moves.describe(image, &self.reports, &config, now);
        let obstacles = self.obstacles.iter().map(Obstacle::to_proto);
        self.status.obstacles.extend(obstacles);
        started
    }

    /// Time until the next step.
    pub fn pause(&self) -> Duration {
        let pause = self.moves.waiting_rule().map_or(IDLE_PAUSE, |_| BUSY_PAUSE);
        pause.min(self.config.interval / 4)
    }

    /// The state after the last step.
    pub fn status(&self) -> &v1::DescribeBalancerReply {
        &self.status
    }

    fn plan(&mut self, image: &Image, now: Mono) {
        self.outages.find_replicas(image, &self.config, now);
        let round = Round {
            image,
            config: &self.config,
            reports: &self.reports,
            outages: &self.outages,
            moves: &self.moves,
            now,
        };
        let (planned, obstacles) = self.rules.plan(&round);
        self.obstacles = obstacles;
        self.moves.replace_waiting(planned, &self.config, now);
        self.next_plan = None;
    }

    fn stay_off(&mut self, obstacle: Option<Obstacle>, now: Mono) {
        self.reports = Reports::default();
        self.rules = Rules::default();
        self.moves.replace_waiting(Vec::new(), &self.config, now);
        self.next_plan = Some(now);
        let obstacle = obstacle.filter(|_| self.config.mode != BalancerMode::Off);
        self.status = v1::DescribeBalancerReply {
            mode: self.config.mode.name().to_owned(),
            obstacles: obstacle.iter().map(Obstacle::to_proto).collect(),
            ..Default::default()
        };
    }
}
