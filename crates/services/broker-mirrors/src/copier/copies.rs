//! The copies of partitions. They begin and end with this broker's leaderships, and follow the goals in the metadata.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use strom_broker_core::partition::{MirrorLog, Partition};
use strom_metadata::{Image, MirrorPartitionState, PartitionState};
use strom_mirror::{BatchIdentity, MirrorEffect};
use strom_types::{LeaderEpoch, TopicIdPartition};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{info, warn};

use super::partition_copy::{CopyGoal, PartitionCopy};
use super::wake::PartitionWake;
use super::{Copier, Reply};
use crate::fetched_batches::FetchedBatches;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A partition that this broker leads, and what should happen to its copy.
struct LedCopy {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    wanted: CopyGoal,
}

/// A copy whose last batch was read.
pub(super) struct BegunCopy {
    key: TopicIdPartition,
    leader_epoch: LeaderEpoch,
    last_batch: Result<Option<BatchIdentity>, String>,
}

/// Whether a replica in service has a full disk. That is usually a follower, since such a broker hands over its leaderships.
fn lacks_room(image: &Image, state: &PartitionState) -> bool {
    let brokers = state.replicas.iter().filter_map(|id| image.broker(*id));
    brokers.filter(|broker| !broker.fenced).any(|broker| {
        let directory = broker.directory(state.directory_of(broker.id));
        broker.disk_full || directory.is_some_and(|directory| directory.full)
    })
}

impl Copier {
    /// Begins and ends copies, and sets their goals.
    pub(super) fn follow_metadata(&mut self) {
        let image = self.broker.metadata().image();
        // The partitions must have applied the change.
        if image.index == self.applied || image.index > *self.broker.applied().borrow() {
            return;
        }
        self.applied = image.index;
        let led = self.led_partitions(&image);
        let topics: BTreeSet<Arc<str>> = led.iter().map(|led| Arc::clone(led.partition.topic())).collect();
        self.leaders.retain(&topics);
        let epochs = BTreeSet::from_iter(led.iter().map(|led| (led.partition.key(), led.leader_epoch)));
        let ended = self.copies.iter();
        let ended = ended.filter(|(key, copy)| !epochs.contains(&(**key, copy.leader_epoch)));
        for key in Vec::from_iter(ended.map(|(key, _)| *key)) {
            self.update_fetch(key, None);
            self.copies.remove(&key);
        }
        for led in led {
            let (key, now) = (led.partition.key(), self.now());
            let begins = match self.copies.get_mut(&key) {
                Some(copy) if copy.wanted == led.wanted => continue,
                // The outcome of a report arrives only in this way.
                Some(copy) => copy.follow(now, led.wanted),
                None => self.add_copy(led),
            };
            if begins {
                self.read_last_batch(key, Duration::ZERO);
            }
            self.changed.insert(key);
        }
        for (key, copy) in &mut self.copies {
            copy.set_lacks_room(
                image
                    .partition(*key)
                    .is_some_and(|state| lacks_room(&image, state)),
            );
        }
    }

    /// Returns whether it needs the last batch.
    fn add_copy(&mut self, led: LedCopy) -> bool {
        let (key, forwards) = (led.partition.key(), self.mirror.settings.forwards_writes);
        let wake = || PartitionWake::new(key, &self.woken);
        let copy = PartitionCopy::new(
            self.now(),
            led.partition,
            led.leader_epoch,
            led.wanted,
            forwards,
            wake(),
        );
        if forwards {
            copy.log().open_writes(&self.write_memory, wake());
        }
        self.copies.entry(key).or_insert(copy).core.is_beginning()
    }

    fn led_partitions(&self, image: &Image) -> Vec<LedCopy> {
        let mut led = Vec::new();
        for mirrored in image.mirrors().topics_of(&self.mirror.settings.name) {
            let partitions = image
                .topic(mirrored.id)
                .into_iter()
                .flat_map(|topic| &topic.partitions);
            for (&index, state) in partitions {
                let leads = state.leader == Some(self.broker.id());
                let key = TopicIdPartition::new(mirrored.id, index);
                let wanted = CopyGoal::of(mirrored, index, self.mirror.settings.forwards_writes);
                if let (true, Some(wanted)) = (leads, wanted)
                    && let Some(partition) = self.broker.partitions().get(key)
                {
                    led.push(LedCopy {
                        partition,
                        leader_epoch: state.leader_epoch,
                        wanted,
                    });
                }
            }
        }
        led
    }

    /// Begins a copy. The log's last batch is read first, so that it can be compared with the source.
    fn read_last_batch(&mut self, key: TopicIdPartition, delay: Duration) {
        let Some(copy) = self.copies.get(&key) else {
            return;
        };
        let (partition, leader_epoch) = (Arc::clone(&copy.partition), copy.leader_epoch);
        self.in_flight.push(Box::pin(async move {
            sleep(delay).await;
            let read = spawn_blocking(move || {
                let log = MirrorLog {
                    partition: &partition,
                    leader_epoch,
                };
                log.last_batch().map_err(|error| {
                    partition.stop_if_damaged();
                    error.to_string()
                })
            });
            Reply::Begun(BegunCopy {
                key,
                leader_epoch,
                last_batch: read.await.unwrap_or_else(|error| Err(error.to_string())),
            })
        }));
    }

    pub(super) fn begin(&mut self, begun: BegunCopy) {
        let now = self.now();
        let copy = self.copies.get_mut(&begun.key);
        let Some(copy) =
            copy.filter(|copy| copy.leader_epoch == begun.leader_epoch && copy.core.is_beginning())
        else {
            return;
        };
        match begun.last_batch {
            Ok(last_batch) => {
                copy.core.begin(now, last_batch);
                self.changed.insert(begun.key);
            }
            Err(error) => {
                let topic = copy.partition.topic();
                warn!(%topic, partition = begun.key.partition, %error, "cannot read the end of a copy");
                self.read_last_batch(begun.key, RETRY_PAUSE);
            }
        }
    }

    /// Carries out the effects for one partition. `fetched` has the records that led to them.
    pub(super) fn carry_out(
        &mut self,
        key: TopicIdPartition,
        effects: Vec<MirrorEffect>,
        fetched: Option<&FetchedBatches>,
    ) {
        for effect in effects {
            let Some(copy) = self.copies.get_mut(&key) else {
                return;
            };
            match effect {
                MirrorEffect::Append { from } => {
                    let appended = fetched.map_or(Ok(()), |fetched| copy.append(fetched, from));
                    self.written(key, appended);
                }
                MirrorEffect::SkipTo(offset) => {
                    let skipped = copy.log().skip_to(offset);
                    self.written(key, skipped.map_err(|error| error.to_string()));
                }
                MirrorEffect::AbortTransactions => {
                    copy.log().fail_uncopied_writes();
                    let aborted = copy.log().abort_transactions();
                    self.written(key, aborted.map_err(|error| error.to_string()));
                }
                MirrorEffect::AdvanceStart(offset) => copy.log().follow_start(offset),
                MirrorEffect::CompleteWrite(id, error) => copy.log().complete_write(id, Err(error)),
                MirrorEffect::Promote { offset } => {
                    copy.log().fail_uncopied_writes();
                    let topic = copy.partition.topic();
                    info!(%topic, partition = key.partition, offset, "a copied partition is complete");
                    self.report(key, &MirrorPartitionState::Promoted(offset));
                }
                MirrorEffect::Fail(failure) => {
                    copy.log().fail_uncopied_writes();
                    let topic = copy.partition.topic();
                    warn!(%topic, partition = key.partition, %failure, "a partition can no longer be copied");
                    self.report(key, &MirrorPartitionState::Failed(failure.to_string().into()));
                }
            }
        }
    }

    /// Handles the result of a change of the log.
    fn written(&mut self, key: TopicIdPartition, outcome: Result<(), String>) {
        let now = self.now();
        if let (Some(copy), Err(problem)) = (self.copies.get_mut(&key), outcome) {
            copy.core.on_unavailable(now, problem);
        }
    }

    pub(super) fn report(&mut self, key: TopicIdPartition, state: &MirrorPartitionState) {
        if let Some(copy) = self.copies.get(&key) {
            self.reports.push(copy, state);
        }
    }
}
