//! A drain as the command line and the console run it: they follow the controller, or move the replicas themselves.

use std::collections::{BTreeMap, BTreeSet};

use strom_kafka_client::admin::cluster::describe_moves;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_kafka_codec::messages::DescribeMovesResponse;
use strom_replica_planner::{Obstacle, Plan, drain};
use strom_types::ErrorCode;

use super::requests::request;
use super::rounds::{LOOKUPS_MAX, Rounds};
use super::survey::survey;

#[derive(Clone, Debug, Default)]
pub struct DrainState {
    pub moving: usize,
    pub waiting: usize,
    pub stuck: usize,
    /// Why partitions are stuck. It may list only the first ones.
    pub reasons: BTreeMap<TopicPartition, String>,
    /// 0 if the controller moves the replicas.
    pub copied_bytes: u64,
    /// A broker that is down, and whose new replicas move to other brokers.
    pub lost_target: Option<i32>,
}

impl DrainState {
    /// The sum of the controller's drains of these brokers.
    pub fn of(described: &DescribeMovesResponse, brokers: &BTreeSet<i32>) -> Self {
        let count = |number: i32| usize::try_from(number).unwrap_or(0);
        let mut state = Self::default();
        for one in described
            .drains
            .iter()
            .filter(|one| brokers.contains(&one.broker_id))
        {
            state.moving += count(one.moving);
            state.waiting += count(one.waiting);
            state.stuck += count(one.stuck).saturating_sub(one.first_stuck.len());
            for stuck in &one.first_stuck {
                let key = TopicPartition::new(stuck.topic.as_str(), stuck.partition);
                state.reasons.insert(key, stuck.reason.to_string());
            }
        }
        state.stuck += state.reasons.len();
        state
    }
}

/// Why the stuck partitions of a plan cannot move.
pub fn stuck_reasons(plan: &Plan) -> BTreeMap<TopicPartition, String> {
    let reasons = plan.stuck.iter().map(|(key, obstacle)| {
        let reason = match obstacle {
            Obstacle::NoLeader => "has no leader to copy from: all replicas in sync are down",
            Obstacle::NoBroker => "all brokers that accept replicas already have one",
        };
        (key.clone(), reason.to_owned())
    });
    reasons.collect()
}

pub struct BrokerDrain {
    brokers: BTreeSet<i32>,
    /// `None` if the controller moves the replicas.
    rounds: Option<Rounds>,
    reasons: BTreeMap<TopicPartition, String>,
    /// Steps that have found replicas on a broker whose drain has ended.
    lookups: u32,
}

impl BrokerDrain {
    /// The brokers must be cordoned. `rate` is in bytes per second.
    pub async fn begin(
        client: &Client,
        brokers: BTreeSet<i32>,
        rate: Option<usize>,
    ) -> Result<Self, KafkaError> {
        let ids = brokers.iter().copied().collect();
        let rounds = match request(client, ids, false, rate).await? {
            true => None,
            false => Some(Rounds::begin(client, rate).await?),
        };
        Ok(Self {
            brokers,
            rounds,
            reasons: BTreeMap::new(),
            lookups: 0,
        })
    }

    /// Whether the drain continues without further steps.
    pub fn is_in_controller(&self) -> bool {
        self.rounds.is_none()
    }

    /// Call this until nothing is moving or waiting. `None` = the state is not known yet.
    pub async fn step(&mut self, client: &Client) -> Result<Option<DrainState>, KafkaError> {
        let Some(rounds) = &mut self.rounds else {
            return self.follow_controller(client).await;
        };
        let lost_target = rounds.poll(client).await?;
        rounds.start_next(client).await?;
        // Do not repeat requests that the cluster has rejected.
        if rounds.left() == 0 && rounds.failures.is_empty() {
            let found = survey(client, &self.brokers).await?;
            let plan = drain(&found.brokers, &found.partitions);
            self.reasons = stuck_reasons(&plan);
            rounds.follow(found.leaving(&self.brokers, &plan));
            rounds.add(plan.moves);
            rounds.start_next(client).await?;
        }
        Ok(Some(DrainState {
            moving: rounds.moving(),
            waiting: rounds.left() - rounds.moving(),
            stuck: self.reasons.len(),
            reasons: self.reasons.clone(),
            copied_bytes: rounds.copied_bytes,
            lost_target,
        }))
    }

    /// Removes a throttle of the tool's own, and returns why moves have failed.
    pub async fn end(self, client: &Client) -> Result<Vec<KafkaError>, KafkaError> {
        match self.rounds {
            Some(rounds) => rounds.end(client).await,
            None => Ok(Vec::new()),
        }
    }

    /// Fails with NO_REASSIGNMENT_IN_PROGRESS if the drain was cancelled.
    async fn follow_controller(&mut self, client: &Client) -> Result<Option<DrainState>, KafkaError> {
        let described = describe_moves(client).await?;
        let (running, ended): (BTreeSet<i32>, BTreeSet<i32>) = self
            .brokers
            .iter()
            .copied()
            .partition(|id| described.draining.contains(id));
        let state = DrainState::of(&described, &running);
        if !running.is_empty() && (!described.is_planned || state.moving + state.waiting + state.stuck == 0) {
            return Ok(None);
        }
        if state.moving + state.waiting > 0 {
            return Ok(Some(state));
        }
        let topics = client.all_topics().await?;
        let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
        let mut replicas = partitions.flat_map(|view| &view.replicas);
        let Some(id) = replicas.find(|id| ended.contains(id)) else {
            return Ok(Some(state));
        };
        self.lookups += 1;
        if self.lookups < LOOKUPS_MAX {
            return Ok(None);
        }
        Err(KafkaError::Server {
            subject: format!("broker {id}"),
            code: ErrorCode::NoReassignmentInProgress,
            message: Some("its drain was cancelled, and it still has replicas".to_owned()),
        })
    }
}
