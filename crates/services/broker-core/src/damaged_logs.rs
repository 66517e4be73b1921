//! What this broker knows of damage in its logs. Readers add suspicions, which `replication/repair.rs` checks. Heartbeats
//! report the logs that must be replaced, and the metadata task replaces them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use strom_locks::Mutex;
use strom_log::LogError;
use strom_metadata::DamagedReplica;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{LeaderEpoch, Offset, TopicIdPartition};
use tokio::sync::watch;

/// The damaged offsets of each partition that no other replica has supplied.
pub type UnrepairedRanges = BTreeMap<TopicIdPartition, Vec<Range<Offset>>>;

#[derive(Default)]
pub struct DamagedLogs {
    /// The replicas that are out of service until their logs are replaced.
    replicas: Mutex<BTreeMap<TopicIdPartition, DamagedReplica>>,
    found: watch::Sender<()>,
    suspects: Mutex<BTreeSet<(TopicIdPartition, Offset)>>,
    unrepaired: Mutex<UnrepairedRanges>,
    /// Quarantined logs that are to be opened again.
    repaired: Mutex<BTreeSet<TopicIdPartition>>,
    /// Logs that are set aside until an operator removes them.
    uncertain: Mutex<Vec<PathBuf>>,
}

impl DamagedLogs {
    /// Adds a replica whose log cannot be used at all.
    pub fn add(&self, key: TopicIdPartition, last_epoch: LeaderEpoch) {
        self.insert(DamagedReplica {
            key,
            last_epoch,
            is_usable: false,
        });
    }

    /// Adds a replica that may return to service. If its log is `quarantined`, that needs a repair.
    pub(crate) fn add_usable(
        &self,
        key: TopicIdPartition,
        last_epoch: LeaderEpoch,
        quarantined: Option<&LogError>,
    ) {
        self.insert(DamagedReplica {
            key,
            last_epoch,
            is_usable: true,
        });
        quarantined.inspect(|error| self.request_repair(error));
    }

    fn insert(&self, replica: DamagedReplica) {
        let mut replicas = self.replicas.lock();
        let known = replicas.get(&replica.key).copied();
        // A replica that is opened again reports itself again, but must not undo what is known of it.
        let replica = known.map_or(replica, |known| DamagedReplica {
            last_epoch: replica.last_epoch.max(known.last_epoch),
            is_usable: replica.is_usable && known.is_usable,
            ..replica
        });
        replicas.insert(replica.key, replica);
        if known != Some(replica) {
            self.report_now();
        }
    }

    /// Reports that a quarantined log cannot be expected to return to service.
    pub(crate) fn give_up(&self, key: TopicIdPartition) {
        if self.contains(key) {
            self.add(key, LeaderEpoch::NONE);
        }
    }

    /// Requests that a quarantined log be opened again.
    pub(crate) fn mark_repaired(&self, key: TopicIdPartition) {
        self.repaired.lock().insert(key);
        self.report_now();
    }

    pub(crate) fn take_repaired(&self) -> BTreeSet<TopicIdPartition> {
        std::mem::take(&mut self.repaired.lock())
    }

    /// Triggers a heartbeat at once.
    pub(crate) fn report_now(&self) {
        self.found.send_replace(());
    }

    /// Notified when another log must be replaced.
    pub fn found(&self) -> watch::Receiver<()> {
        self.found.subscribe()
    }

    pub fn report(&self) -> Vec<v1::DamagedReplica> {
        let report = |replica: &DamagedReplica| v1::DamagedReplica {
            topic_id: topic_id_bytes(replica.key.topic_id),
            partition: replica.key.partition,
            leader_epoch: replica.last_epoch.get(),
            is_usable: replica.is_usable,
        };
        self.replicas.lock().values().map(report).collect()
    }

    pub fn all(&self) -> Vec<DamagedReplica> {
        self.replicas.lock().values().copied().collect()
    }

    pub fn contains(&self, key: TopicIdPartition) -> bool {
        self.replicas.lock().contains_key(&key)
    }

    pub fn forget(&self, key: TopicIdPartition) {
        self.replicas.lock().remove(&key);
    }

    /// Requests a repair of damage that the scrub or the cleaner has found. Reads request theirs by themselves.
    pub fn request_repair(&self, error: &LogError) {
        if let LogError::Corrupt {
            partition, offset, ..
        } = error
        {
            self.suspect(*partition, *offset);
        }
    }

    /// Requests a check of the segment with this offset.
    pub fn suspect(&self, key: TopicIdPartition, offset: Offset) {
        self.suspects.lock().insert((key, offset));
    }

    pub(crate) fn take_suspects(&self) -> BTreeSet<(TopicIdPartition, Offset)> {
        std::mem::take(&mut self.suspects.lock())
    }

    pub fn unrepaired(&self) -> UnrepairedRanges {
        self.unrepaired.lock().clone()
    }

    pub(crate) fn set_unrepaired(&self, ranges: UnrepairedRanges) {
        *self.unrepaired.lock() = ranges;
    }

    /// See [`strom_metadata::LogReplacement::Uncertain`].
    pub fn uncertain(&self) -> Vec<PathBuf> {
        self.uncertain.lock().clone()
    }

    pub(crate) fn set_uncertain(&self, logs: Vec<PathBuf>) {
        *self.uncertain.lock() = logs;
    }
}
