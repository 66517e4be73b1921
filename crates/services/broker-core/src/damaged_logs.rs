//! Tracks this broker's damaged logs: heartbeats report them, and the metadata task re-creates them.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_proto::convert::topic_id_bytes;
use strom_proto::v1;
use strom_types::{LeaderEpoch, TopicIdPartition};
use tokio::sync::watch;

/// The logs of this broker that are out of service because their contents are damaged.
#[derive(Default)]
pub struct DamagedLogs {
    /// With the last leader epoch in which each replica was in service.
    replicas: Mutex<BTreeMap<TopicIdPartition, LeaderEpoch>>,
    found: watch::Sender<()>,
}

impl DamagedLogs {
    pub fn add(&self, key: TopicIdPartition, last_epoch: LeaderEpoch) {
        if self.replicas.lock().insert(key, last_epoch).is_none() {
            self.found.send_replace(());
        }
    }

    /// Triggers a heartbeat at once, although no further log is damaged.
    pub(crate) fn report_now(&self) {
        self.found.send_replace(());
    }

    /// Notified when another damaged log is found.
    pub fn found(&self) -> watch::Receiver<()> {
        self.found.subscribe()
    }

    pub fn report(&self) -> Vec<v1::DamagedReplica> {
        let report = |(key, last_epoch): (&TopicIdPartition, &LeaderEpoch)| v1::DamagedReplica {
            topic_id: topic_id_bytes(key.topic_id),
            partition: key.partition,
            leader_epoch: last_epoch.get(),
        };
        self.replicas.lock().iter().map(report).collect()
    }

    pub fn all(&self) -> Vec<(TopicIdPartition, LeaderEpoch)> {
        let replicas = self.replicas.lock();
        replicas
            .iter()
            .map(|(key, last_epoch)| (*key, *last_epoch))
            .collect()
    }

    pub fn contains(&self, key: TopicIdPartition) -> bool {
        self.replicas.lock().contains_key(&key)
    }

    pub fn forget(&self, key: TopicIdPartition) {
        self.replicas.lock().remove(&key);
    }
}
