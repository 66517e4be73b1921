//! The balancer: replaces lost replicas, relieves full disks and evens out brokers, with ordinary reassignments.
//!
//! It also carries out the drains and rebalances of operators, even while it is off. Only these requests are stored. A new
//! active controller begins with a new balancer, whose timers start again.

mod full_disks;
mod moves;
mod obstacle;
mod outages;
mod reports;
mod requests;
mod round;
mod rules;
mod stalls;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use strom_config::{BalancerConfig, BalancerMode, ConfigMap};
use strom_proto::v1;
use strom_types::Mono;

use crate::features::{BALANCER_LEVEL, MOVES_LEVEL, STROM_VERSION};
use crate::image::Image;
use crate::topic_settings::ClusterConfigs;
use moves::Moves;
use obstacle::{Obstacle, Reason};
use outages::Outages;
use reports::Reports;
use requests::MoveRequests;
use round::Round;
use rules::Rules;
use stalls::Stalls;

pub use moves::{BalancerMove, BalancerRule};

/// Time between two steps.
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// The same while moves wait, so that small partitions follow each other quickly.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// Time between two plans while an operator waits. Plans of large clusters cost more, so each partition adds to it.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_INTERVAL_PER_PARTITION: Duration = Duration::from_micros(200);

/// The balancer's settings: the cluster's dynamic defaults over the controller's static configuration.
fn balancer_config(image: &Image, static_configs: &ConfigMap) -> BalancerConfig {
    BalancerConfig::of(ClusterConfigs::of(image, static_configs).layers())
}

fn plan_interval(image: &Image, config: &BalancerConfig) -> Duration {
    if !image.has_move_requests() || image.moves.is_stuck {
        return config.interval;
    }
    let partitions = u32::try_from(image.partition_count()).unwrap_or(u32::MAX);
    config
        .interval
        .min(REQUEST_INTERVAL + REQUEST_INTERVAL_PER_PARTITION * partitions)
}

/// What stops all moves that no operator has requested.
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
    stalls: Stalls,
    /// `None` while only requested moves are allowed.
    rules: Option<Rules>,
    requests: MoveRequests,
    plan_interval: Duration,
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
            stalls: Stalls::default(),
            rules: None,
            requests: MoveRequests::new(0, now),
            plan_interval: REQUEST_INTERVAL,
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
        self.plan_interval = plan_interval(image, &config);
        is_outdated |= self.requests.follow(image, &self.moves, now);
        let obstacle = obstacle_in(image).filter(|_| config.mode != BalancerMode::Off);
        let is_on = config.mode != BalancerMode::Off && obstacle.is_none();
        if is_on != self.rules.is_some() {
            self.rules = is_on.then(Rules::default);
            is_outdated = true;
        }
        if !is_on && !image.has_move_requests() {
            self.stay_off(obstacle.as_ref(), now);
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
            self.next_plan.get_or_insert(now + self.plan_interval);
            let mut moves = self.moves.cancel_blocked(image, &self.reports);
            moves.extend(self.moves.start(image, config.mode, now));
            moves
        };
        self.status = self.moves.describe(image, &self.reports, &config, now);
        let obstacles = self.obstacles.iter().chain(&obstacle).map(Obstacle::to_proto);
        self.status.obstacles.extend(obstacles);
        self.requests.describe(image, &mut self.status);
        started
    }

    /// The record to submit as `Command::UpdateMoves` after a step with this image that has returned no moves.
    pub fn updated_record(&self, image: &Image) -> Option<v1::MovesRecord> {
        let mut record = self.requests.unfinished(image);
        // Switching the balancer off must not speed up its running copies.
        record.is_paced = self.config.mode != BalancerMode::Off
            || (record.is_paced && image.partitions().any(|(_, state)| state.is_reassigning()));
        (image.feature_level() >= MOVES_LEVEL && record != *image.moves()).then_some(record)
    }

    /// Time until the next step.
    pub fn pause(&self) -> Duration {
        let pause = self.moves.waiting_rule().map_or(IDLE_PAUSE, |_| BUSY_PAUSE);
        pause.min(self.plan_interval.min(self.config.interval) / 4)
    }

    /// The state after the last step.
    pub fn status(&self) -> &v1::DescribeBalancerReply {
        &self.status
    }

    fn plan(&mut self, image: &Image, now: Mono) {
        self.outages.find_replicas(image, &self.config, now);
        self.stalls
            .follow(image, &self.reports, &self.outages, &self.config, now);
        let round = Round {
            image,
            config: &self.config,
            reports: &self.reports,
            outages: &self.outages,
            stalls: &self.stalls,
            moves: &self.moves,
            now,
        };
        let automatic = self.rules.as_mut().map(|rules| rules.plan(&round));
        let (mut planned, obstacles) = automatic.unwrap_or_default();
        let requested = self.requests.plan(&round, &planned);
        if image.moves.is_rebalancing || !requested.is_empty() {
            planned.retain(|next| next.rule != BalancerRule::Balance);
            let taken: BTreeSet<_> = planned.iter().map(|next| next.key).collect();
            planned.extend(requested.into_iter().filter(|next| !taken.contains(&next.key)));
        }
        self.obstacles = obstacles;
        self.moves.replace_waiting(planned, &self.config, now);
        self.next_plan = None;
    }

    fn stay_off(&mut self, obstacle: Option<&Obstacle>, now: Mono) {
        self.reports = Reports::default();
        self.stalls = Stalls::default();
        self.moves.replace_waiting(Vec::new(), &self.config, now);
        self.next_plan = Some(now);
        self.status = v1::DescribeBalancerReply {
            mode: self.config.mode.name().to_owned(),
            obstacles: obstacle.into_iter().map(Obstacle::to_proto).collect(),
            ..Default::default()
        };
    }
}
