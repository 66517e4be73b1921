//! Executes a plan in rounds, so that only some partitions move at the same time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use strom_operations::partition_names::counted;
use strom_operations::reassign::{next_round_size, start_moves};
use strom_types::ErrorCode;
use tokio::time::sleep;

use super::{Move, Throttle};
use crate::exit::Error;
use crate::interrupt::Interrupts;
use crate::kafka::admin::cluster::describe_cluster;
use crate::kafka::admin::reassignments::Reassignment;
use crate::kafka::{Client, KafkaError, TopicPartition};
use crate::output::Output;
use crate::progress::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than a restart takes. If a broker is down for longer, the moves to it need a new plan.
const DOWN_MAX: Duration = Duration::from_secs(60);
/// Lookups before a missing move counts as failed, since another server may learn of the start or the end of a move
/// later.
const LOOKUPS_MAX: u32 = 20;

/// Why the rounds ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Done,
    /// A broker that replicas are moving to has been down for too long.
    TargetDown(i32),
}

struct OngoingMove {
    to: Vec<i32>,
    bytes: u64,
    /// Lookups that found the partition neither moving nor at its target.
    lookups_without_progress: u32,
}

pub(crate) struct Rounds<'a> {
    client: &'a Client,
    throttle: Option<Throttle>,
    interrupts: Interrupts,
    moving: BTreeMap<TopicPartition, OngoingMove>,
    down_since: Option<(i32, Instant)>,
    /// Why partitions could not be moved.
    pub(crate) failures: Vec<KafkaError>,
}

impl<'a> Rounds<'a> {
    pub(crate) fn new(client: &'a Client, throttle: Option<Throttle>) -> Result<Self, Error> {
        Ok(Self {
            client,
            throttle,
            interrupts: Interrupts::listen()?,
            moving: BTreeMap::new(),
            down_since: None,
            failures: Vec::new(),
        })
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.moving.is_empty()
    }

    /// Also waits for moves that are already in progress.
    pub(crate) fn follow(&mut self, under_way: Vec<(&TopicPartition, &Reassignment)>) {
        for (key, reassignment) in under_way {
            let moving = OngoingMove {
                to: reassignment.target.clone(),
                bytes: 0,
                lookups_without_progress: 0,
            };
            self.moving.entry(key.clone()).or_insert(moving);
        }
    }

    pub(crate) async fn run(&mut self, moves: Vec<Move>, output: &mut Output) -> Result<End, Error> {
        let total = moves.len() + self.moving.len();
        let followed: Vec<TopicPartition> = self.moving.keys().cloned().collect();
        self.throttle_topics(followed.iter()).await?;
        let mut progress = Progress::new("moved", Some(total as u64), output).of("partitions");
        let mut waiting = moves.into_iter();
        let end = loop {
            let room = next_round_size(self.moving.len());
            self.begin(waiting.by_ref().take(room).collect()).await?;
            if self.moving.is_empty() {
                if waiting.len() == 0 {
                    break End::Done;
                }
                continue;
            }
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                () = self.interrupts.recv() => {
                    progress.finish();
                    return Err(Error::failed(
                        format!("interrupted; still moving in the background: {}", counted(self.moving.len())),
                        "run the same command again to continue",
                    ));
                }
            }
            let (partitions, bytes) = self.complete_arrived().await?;
            progress.add(partitions, bytes, output);
            if let Some(id) = self.lost_target().await? {
                self.moving.clear();
                break End::TargetDown(id);
            }
        };
        progress.finish();
        Ok(end)
    }

    /// Removes the throttle, and returns the failures.
    pub(crate) async fn end(self) -> Result<Vec<KafkaError>, KafkaError> {
        if let Some(throttle) = self.throttle {
            throttle.end(self.client).await?;
        }
        Ok(self.failures)
    }

    async fn begin(&mut self, moves: Vec<Move>) -> Result<(), KafkaError> {
        if moves.is_empty() {
            return Ok(());
        }
        self.throttle_topics(moves.iter().map(|planned| &planned.key))
            .await?;
        let mut refused = start_moves(self.client, &moves).await?;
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

    async fn throttle_topics(
        &mut self,
        keys: impl Iterator<Item = &TopicPartition>,
    ) -> Result<(), KafkaError> {
        match &mut self.throttle {
            Some(throttle) => throttle.cover(self.client, keys.map(|key| &*key.topic)).await,
            None => Ok(()),
        }
    }

    /// Removes completed moves. Returns the number of their partitions and bytes.
    async fn complete_arrived(&mut self) -> Result<(u64, u64), KafkaError> {
        let listed = self.client.reassignments().await?;
        let unlisted = self.moving.keys().filter(|key| !listed.contains_key(key));
        let unlisted: Vec<TopicPartition> = unlisted.cloned().collect();
        let topics: BTreeSet<String> = unlisted.iter().map(|key| key.topic.to_string()).collect();
        if topics.is_empty() {
            return Ok((0, 0));
        }
        let topics: Vec<String> = topics.into_iter().collect();
        let present = self.client.existing_topics(&topics).await?;
        let replicas: BTreeMap<TopicPartition, &Vec<i32>> = present
            .iter()
            .flat_map(|topic| {
                topic
                    .keys()
                    .zip(topic.partitions.values().map(|view| &view.replicas))
            })
            .collect();
        let (mut partitions, mut bytes) = (0, 0);
        for key in unlisted {
            let Some(moving) = self.moving.get_mut(&key) else {
                continue;
            };
            // A move of a deleted topic is complete, too.
            if replicas.get(&key).is_none_or(|replicas| **replicas == moving.to) {
                (partitions, bytes) = (partitions + 1, bytes + moving.bytes);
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
        Ok((partitions, bytes))
    }

    async fn lost_target(&mut self) -> Result<Option<i32>, KafkaError> {
        let described = describe_cluster(self.client).await?.brokers;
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
        let now = Instant::now();
        self.down_since = match (down, self.down_since) {
            (Some(id), Some((known, since))) if known == id => Some((id, since)),
            (down, _) => down.map(|id| (id, now)),
        };
        let lost = self
            .down_since
            .filter(|(_, since)| now.duration_since(*since) > DOWN_MAX);
        Ok(lost.map(|(id, _)| id))
    }
}
