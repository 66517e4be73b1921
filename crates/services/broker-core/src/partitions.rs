//! The partitions of which this broker has a replica. They follow the metadata.

mod configs;
mod damaged;
mod dir_moves;
mod directories;
mod lost_metadata;
mod mirrors;
mod missing_logs;
mod pending_deletions;
mod reassignments;
mod recovery;
mod replica_events;
mod resignations;
mod restoring_logs;
mod strays;
mod survey;
#[cfg(test)]
mod testing;
mod trash;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use strom_config::TopicConfig;
use strom_grpc_client::MetadataChange;
use strom_locks::{Mutex, RwLock};
use strom_log::{Log, LogDirs};
use strom_metadata::{Image, Mirrors, PartitionState, SAFE_MODE_LEVEL};
use strom_replication::{BrokerState, Event, Removal, ReplicaConfig};
use strom_types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicId, TopicIdPartition};
use tracing::{debug, error, warn};

use crate::broker_context::{BrokerContext, PartitionEvent};
use crate::config::{BrokerConfig, pauses_deletion};
use crate::partition::Partition;
use dir_moves::DirMoves;
use reassignments::Reassignments;
pub use replica_events::{broker_state, metadata_applied};
use restoring_logs::RestoringLogs;
use trash::TrashRules;

pub struct Partitions {
    config: Arc<BrokerConfig>,
    broker_epoch: BrokerEpoch,
    dirs: Arc<LogDirs>,
    context: Arc<BrokerContext>,
    hosted: RwLock<HashMap<TopicIdPartition, Arc<Partition>>>,
    /// Assigned partitions whose logs could not be opened yet, for example because no file handle was left.
    unopened: Mutex<BTreeSet<TopicIdPartition>>,
    /// The leaderships that have ended in metadata that the replicas have not applied yet.
    resigned: Mutex<HashMap<TopicIdPartition, LeaderEpoch>>,
    /// The logs have been recovered after a crash.
    recovered: AtomicBool,
    strays_swept: AtomicBool,
    /// The latest timeline of the registration and of the applied metadata.
    timeline: AtomicU64,
    dir_moves: DirMoves,
    reassignments: Reassignments,
    restoring: RestoringLogs,
    trash: TrashRules,
    /// The mirrors whose states the partitions have.
    mirrors: Mutex<Arc<Mirrors>>,
    /// The topics whose partitions know that their deletion is pending.
    pending_deletions: Mutex<BTreeSet<TopicId>>,
}

impl Partitions {
    pub fn new(
        config: Arc<BrokerConfig>,
        broker_epoch: BrokerEpoch,
        dirs: Arc<LogDirs>,
        context: Arc<BrokerContext>,
    ) -> Self {
        let partitions = Partitions {
            trash: TrashRules::new(config.clone(), dirs.clone()),
            config,
            broker_epoch,
            dirs,
            context,
            hosted: RwLock::default(),
            unopened: Mutex::default(),
            resigned: Mutex::default(),
            recovered: AtomicBool::new(false),
            strays_swept: AtomicBool::new(false),
            timeline: AtomicU64::new(broker_epoch.timeline()),
            dir_moves: DirMoves::default(),
            reassignments: Reassignments::default(),
            restoring: RestoringLogs::default(),
            mirrors: Mutex::default(),
            pending_deletions: Mutex::default(),
        };
        // The rates in the broker's file apply until the metadata has others.
        partitions.set_replication_quotas(&Image::default());
        partitions
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.config
    }

    pub fn dirs(&self) -> &LogDirs {
        &self.dirs
    }

    pub fn get(&self, key: TopicIdPartition) -> Option<Arc<Partition>> {
        self.hosted.read().get(&key).cloned()
    }

    pub(crate) fn is_hosted_in(&self, key: TopicIdPartition, dir: &Path) -> bool {
        self.get(key)
            .is_some_and(|partition| partition.log().data_dir() == dir)
    }

    /// Calls `visit` for every partition, in no particular order.
    pub fn for_each(&self, mut visit: impl FnMut(&Arc<Partition>)) {
        // Not under the lock, since a step may take long.
        let all: Vec<_> = self.hosted.read().values().cloned().collect();
        all.iter().for_each(&mut visit);
    }

    /// All partitions, ordered by key.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        let mut all: Vec<_> = self.hosted.read().values().cloned().collect();
        all.sort_by_key(|partition| partition.key());
        all
    }

    /// Applies one metadata change to the replicas. Pass every change, in order.
    pub fn apply(&self, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        let is_paused = pauses_deletion(&self.config.settings, image);
        let clock = self.context.expiry_clock();
        clock.follow_metadata(image.feature_level() >= SAFE_MODE_LEVEL, is_paused);
        self.context.emit(PartitionEvent::MetadataChanged(change.clone()));
        if self.may_have_lost_metadata(change) {
            self.dirs.keep_strays();
        }
        if self.broker_epoch.is_registered_by(image.index) {
            self.trash.follow(image, self.context.lease());
        }
        self.apply_mirrors(image);
        self.apply_pending_deletions(image);
        self.track_reassignments(change);
        self.remove_gone(change);
        self.end_gone_restores(image);
        self.stop_overrated_replicas(change);
        self.recover_logs(image, &delta.partitions);
        // A replica that begins to lead must know whether its topic is tiered.
        self.configs_changed(image, delta);
        self.follow_settings(image);
        let mut configs: HashMap<TopicId, Arc<TopicConfig>> = HashMap::new();
        for &key in &delta.partitions {
            if let Some(state) = self.assigned(image, key) {
                let config = configs
                    .entry(key.topic_id)
                    .or_insert_with(|| self.topic_config(image, key.topic_id));
                self.assign(image, key, state, config);
            }
        }
        if !delta.brokers.is_empty() {
            self.brokers_changed(image, &delta.brokers);
        }
        self.replace_damaged(image);
        self.retry_unopened(image);
        self.enter_timeline(image);
        self.sweep_strays(image);
        self.forget_resignations(&delta.leader_changes);
    }

    /// Stops the replicas that a change takes from this broker, and deletes their logs. Deletion is synchronous,
    /// since a later one could delete the new log of a partition that was created again. One durable write covers all
    /// logs.
    fn remove_gone(&self, change: &MetadataChange) {
        let MetadataChange { image, delta, .. } = change;
        let topics: HashSet<TopicId> = delta.removed_topics.iter().map(|topic| topic.id).collect();
        let is_deleted = |key: &&TopicIdPartition| topics.contains(&key.topic_id);
        let deleted = match topics.is_empty() {
            true => Vec::new(),
            false => self.hosted.read().keys().filter(is_deleted).copied().collect(),
        };
        let is_unassigned = |key: &&TopicIdPartition| self.assigned(image, **key).is_none();
        let unassigned: Vec<_> = delta.partitions.iter().filter(is_unassigned).copied().collect();
        let mut gone = self.stop(&deleted, Removal::Deleted);
        gone.extend(self.stop(&unassigned, Removal::Unassigned));
        if delta.lost.is_some() {
            self.keep_lost_logs(image, &gone);
        } else {
            self.remove_logs(image, gone);
        }
    }

    /// Stops the replicas of those `keys` that are hosted here, and returns their keys. Their logs remain.
    fn stop(&self, keys: &[TopicIdPartition], removal: Removal) -> Vec<TopicIdPartition> {
        let mut hosted = self.hosted.write();
        let removed: Vec<_> = keys.iter().filter_map(|key| hosted.remove(key)).collect();
        drop(hosted);
        removed
            .iter()
            .for_each(|partition| partition.step(Event::Removed(removal)));
        removed.iter().map(|partition| partition.key()).collect()
    }

    fn remove_logs(&self, image: &Image, mut keys: Vec<TopicIdPartition>) {
        if self.dirs.keeps_strays() || self.begins_timeline(image) {
            let moved: Vec<_> = keys
                .extract_if(.., |key| image.partition(*key).is_some())
                .collect();
            self.keep_moved_logs(image, &moved);
        }
        self.trash.remove_logs(image, &keys);
    }

    /// Creates or updates a replica.
    fn assign(
        &self,
        image: &Image,
        key: TopicIdPartition,
        state: &PartitionState,
        config: &Arc<TopicConfig>,
    ) {
        let event = metadata_applied(
            image,
            state,
            config.cleanup_policy.compact,
            self.dirs.keeps_strays(),
        );
        if state.restoring {
            // The partition is restored again, because its only complete replica was lost.
            self.stop(&[key], Removal::Unassigned);
        }
        if let Some(partition) = self.get(key) {
            self.follow_assigned_dir(&partition, state);
            return partition.step(event);
        }
        if self.awaits_restore(key, state) {
            return;
        }
        let topic = image
            .topic(key.topic_id)
            .map_or_else(|| Arc::from(""), |topic| topic.name.clone());
        let Some(dir) = self.checked_home(image, key, state) else {
            debug!(%topic, partition = key.partition, "a replica's log directory is offline");
            return;
        };
        if self.awaits_empty_start(image, key, state, dir) {
            return;
        }
        let log_config = self.log_config(image, config);
        let log = match dir.log(key, &topic, log_config) {
            Ok(log) => log,
            Err(error) if error.is_resource_shortage() => {
                warn!(%topic, partition = key.partition, %error, "cannot open a log yet; its replica waits");
                self.unopened.lock().insert(key);
                return;
            }
            Err(error) => {
                error!(%topic, partition = key.partition, %error, "cannot open a log; its replica stays out of service");
                return;
            }
        };
        // A survey may have opened the log with older metadata.
        if log.config() != log_config {
            log.set_config(log_config);
        }
        let partition = self.new_partition(key, topic, config.clone(), log);
        mirrors::apply_mirror(image.mirrors(), &partition);
        partition.set_deletion_pending(image.is_deletion_pending(key.topic_id));
        partition.set_moving(self.has_future_log(key));
        self.hosted.write().insert(key, partition.clone());
        self.repeat_resignation(&partition);
        self.check_epoch(image, state, &partition);
        if let Some(error) = partition.log().quarantined() {
            partition.step(log_failed(&partition, &error));
        } else if self.context.damaged_logs().contains(key) {
            partition.step(Event::LogFailed);
        } else if dir.damaged().is_marked(key) {
            partition.step(Event::LogDamaged);
        }
        partition.step(event);
    }

    pub fn has_unopened(&self) -> bool {
        !self.unopened.lock().is_empty()
    }

    /// Retries to open logs for which no file handle was left. `image` is the metadata that the replicas have
    /// applied.
    pub fn retry_unopened(&self, image: &Image) {
        let mut gone = Vec::new();
        // The lock must not last for the loop, which may add keys again.
        let unopened = std::mem::take(&mut *self.unopened.lock());
        for key in unopened {
            match self.assigned(image, key) {
                Some(state) => {
                    let config = self.topic_config(image, key.topic_id);
                    self.assign(image, key, state, &config);
                }
                None => gone.push(key),
            }
        }
        self.remove_logs(image, gone);
    }

    /// The partition's state, if this broker has a replica of it.
    fn assigned<'a>(&self, image: &'a Image, key: TopicIdPartition) -> Option<&'a Arc<PartitionState>> {
        let state = image.partition(key);
        state.filter(|state| state.replicas.contains(&self.config.broker_id))
    }

    fn new_partition(
        &self,
        key: TopicIdPartition,
        topic: Arc<str>,
        config: Arc<TopicConfig>,
        log: Arc<Log>,
    ) -> Arc<Partition> {
        let replica = ReplicaConfig {
            lag_time_max: self.config.replica_lag_time_max,
            ..ReplicaConfig::new(key, self.config.broker_id, self.broker_epoch)
        };
        Partition::new(replica, topic, config, log, self.context.clone())
    }

    fn brokers_changed(&self, image: &Image, brokers: &[BrokerId]) {
        let changed: Vec<BrokerState> = brokers.iter().map(|id| broker_state(image, *id)).collect();
        for partition in self.all() {
            let Some(state) = image.partition(partition.key()) else {
                continue;
            };
            for broker in changed
                .iter()
                .filter(|broker| state.replicas.contains(&broker.id))
            {
                partition.step(Event::BrokerChanged(*broker));
            }
        }
    }
}

fn log_failed(partition: &Partition, error: &dyn std::fmt::Display) -> Event {
    let key = partition.key();
    error!(topic = %partition.topic(), partition = key.partition, %error, "a log is damaged; its replica is out of service");
    Event::LogFailed
}
