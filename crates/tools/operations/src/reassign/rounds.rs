//! Executes a plan in rounds, so that only some partitions move at the same time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use strom_kafka_client::admin::cluster::describe_cluster;
use strom_kafka_client::admin::reassignments::Reassignment;
use strom_kafka_client::{Client, KafkaError, TopicPartition};
use strom_replica_planner::Move;
use strom_tasks::Clock;
use strom_types::ErrorCode;
use strom_types::Mono;

use super::Throttle;

/// Number of partitions that move at the same time. The next ones start when half of them are done.
const ROUND: usize = 100;
/// Longer than a restart takes. If a broker is down for longer, the moves to it need a new plan.
const DOWN_MAX: Duration = Duration::from_secs(60);
/// Lookups before a missing move counts as failed, since another server may learn of the start or the end of a move
/// later.
pub(super) const LOOKUPS_MAX: u32 = 20;

struct OngoingMove {
    to: Vec<i32>,
    bytes: u64,
    /// Lookups that found the partition neither moving nor at its target.
    lookups_without_progress: u32,
}

/// Moves replicas in Kafka, and in Strom below feature level 10.
pub struct Rounds {
    throttle: Option<Throttle>,
    waiting: VecDeque<Move>,
    moving: BTreeMap<TopicPartition, OngoingMove>,
    down_since: Option<(i32, Mono)>,
    clock: Clock,
    /// Bytes of the completed moves.
    pub copied_bytes: u64,
    /// Why partitions could not be moved.
    pub failures: Vec<KafkaError>,
}

impl Rounds {
    /// `rate` is in bytes per second, and applies until [`Rounds::end`].
    pub async fn begin(client: &Client, rate: Option<usize>) -> Result<Self, KafkaError> {
        let mut rounds = Rounds {
            throttle: None,
            waiting: VecDeque::new(),
            moving: BTreeMap::new(),
            down_since: None,
            clock: Clock::system(),
            copied_bytes: 0,
            failures: Vec::new(),
        };
        if let Some(rate) = rate {
            let brokers = describe_cluster(client).await?.brokers;
            let ids = brokers.iter().map(|broker| broker.broker_id).collect();
            rounds.throttle = Some(Throttle::begin(client, ids, rate).await?);
        }
        Ok(rounds)
    }

    pub fn moving(&self) -> usize {
        self.moving.len()
    }

    /// Number of moves that run or wait.
    pub fn left(&self) -> usize {
        self.moving.len() + self.waiting.len()
    }

    pub fn add(&mut self, moves: Vec<Move>) {
        self.waiting.extend(moves);
    }

    /// Also waits for moves that are already in progress.
    pub fn follow(&mut self, under_way: Vec<(&TopicPartition, &Reassignment)>) {
        for (key, reassignment) in under_way {
            let moving = OngoingMove {
                to: reassignment.target.clone(),
                bytes: 0,
                lookups_without_progress: 0,
            };
            self.moving.entry(key.clone()).or_insert(moving);
        }
    }

    /// Notices completed moves. If a target has been down for too long, forgets all moves and returns that broker.
    pub async fn poll(&mut self, client: &Client) -> Result<Option<i32>, KafkaError> {
        if self.moving.is_empty() {
            return Ok(None);
        }
        self.complete_arrived(client).await?;
        let lost = self.lost_target(client).await?;
        if lost.is_some() {
            self.moving.clear();
            self.waiting.clear();
        }
        Ok(lost)
    }

    /// Removes the throttle, and returns the failures.
    pub async fn end(self, client: &Client) -> Result<Vec<KafkaError>, KafkaError> {
        if let Some(throttle) = self.throttle {
            throttle.end(client).await?;
        }
        Ok(self.failures)
    }

    /// Starts the next round if it is due.
    pub async fn start_next(&mut self, client: &Client) -> Result<(), KafkaError> {
        let room = if self.moving() <= ROUND / 2 {
            ROUND - self.moving()
        } else {
            0
        };
        let count = room.min(self.waiting.len());
        let moves: Vec<Move> = self.waiting.drain(..count).collect();
        if let Some(throttle) = &mut self.throttle {
            let mut topics: BTreeSet<String> = self.moving.keys().map(|key| key.topic.to_string()).collect();
            topics.extend(moves.iter().map(|planned| planned.key.topic.to_string()));
            for topic in topics {
                throttle.cover(client, &topic).await?;
            }
        }
        if moves.is_empty() {
            return Ok(());
        }
        let targets: Vec<_> = moves
            .iter()
            .map(|planned| (planned.key.clone(), planned.to.clone()))
            .collect();
        let mut refused = client.reassign(&targets).await?;
        for planned in moves {
            let moving = OngoingMove {
                to: planned.to,
                bytes: planned.bytes,
                lookups_without_progress: 0,
            };
            if !refused.contains_key(&planned.key) {
                self.moving.insert(planned.key, moving);
            }
        }
        // Ignore topics that were deleted in the meantime.
        refused.retain(|_, error| !error.is_unknown_topic());
        self.failures.extend(refused.into_values());
        Ok(())
    }

    /// Removes completed moves.
    async fn complete_arrived(&mut self, client: &Client) -> Result<(), KafkaError> {
        let listed = client.reassignments().await?;
        let unlisted = self.moving.keys().filter(|key| !listed.contains_key(key));
        let unlisted: Vec<TopicPartition> = unlisted.cloned().collect();
        let topics: BTreeSet<String> = unlisted.iter().map(|key| key.topic.to_string()).collect();
        if topics.is_empty() {
            return Ok(());
        }
        let topics: Vec<String> = topics.into_iter().collect();
        let present = client.existing_topics(&topics).await?;
        let replicas: BTreeMap<TopicPartition, &Vec<i32>> = present
            .iter()
            .flat_map(|topic| {
                topic
                    .keys()
                    .zip(topic.partitions.values().map(|view| &view.replicas))
            })
            .collect();
        for key in unlisted {
            let Some(moving) = self.moving.get_mut(&key) else {
                continue;
            };
            // A move of a deleted topic is complete, too.
            if replicas.get(&key).is_none_or(|replicas| **replicas == moving.to) {
                self.copied_bytes += moving.bytes;
            } else {
                moving.lookups_without_progress += 1;
                if moving.lookups_without_progress < LOOKUPS_MAX {
                    continue;
                }
                self.failures.push(KafkaError::Server {
                    subject: key.to_string(),
                    code: ErrorCode::NoReassignmentInProgress,
                    message: Some("its move was cancelled or changed by another user".to_owned()),
                });
            }
            self.moving.remove(&key);
        }
        Ok(())
    }

    async fn lost_target(&mut self, client: &Client) -> Result<Option<i32>, KafkaError> {
        let described = describe_cluster(client).await?.brokers;
        let is_up = |id: &i32| {
            described
                .iter()
                .any(|broker| broker.broker_id == *id && !broker.is_fenced)
        };
        let down = self
            .moving
            .values()
            .flat_map(|moving| &moving.to)
            .find(|id| !is_up(id))
            .copied();
        let now = self.clock.mono();
        self.down_since = match (down, self.down_since) {
            (Some(id), Some((known, since))) if known == id => Some((id, since)),
            (down, _) => down.map(|id| (id, now)),
        };
        let lost = self.down_since.filter(|(_, since)| now.since(*since) > DOWN_MAX);
        Ok(lost.map(|(id, _)| id))
    }
}
