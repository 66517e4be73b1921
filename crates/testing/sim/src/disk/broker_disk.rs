//! The state of a broker that survives restarts: logs, copies in other directories, checkpoints, the metadata and
//! the clean shutdown marker.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_metadata::Image;
use strom_proto::v1;
use strom_types::{BrokerEpoch, Offset, TopicIdPartition};
use uuid::Uuid;

use super::ModelLog;
use crate::rng::Rng;

#[derive(Clone, Debug)]
pub(crate) struct BrokerDisk {
    pub id: Uuid,
    pub logs: BTreeMap<TopicIdPartition, ModelLog>,
    /// Incomplete copies of logs in another directory.
    pub future_logs: BTreeMap<TopicIdPartition, ModelLog>,
    /// Old logs whose copies have replaced them. A restart finds the old ones until the replacement is durable.
    pub replaced: BTreeMap<TopicIdPartition, ModelLog>,
    pub checkpoints: BTreeMap<TopicIdPartition, Offset>,
    /// The broker epoch of a process that shut down cleanly.
    pub clean: Option<BrokerEpoch>,
    /// The disk was emptied, and the broker has not registered since.
    pub wiped: bool,
    /// The copy for recoveries. Empty below feature level 10.
    pub metadata: Image,
    pub promised_timeline: u64,
}

impl BrokerDisk {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        BrokerDisk {
            id: Uuid::from_bytes(rng.bytes16()),
            logs: BTreeMap::new(),
            future_logs: BTreeMap::new(),
            replaced: BTreeMap::new(),
            checkpoints: BTreeMap::new(),
            clean: None,
            wiped: false,
            metadata: Image::empty(),
            promised_timeline: 0,
        }
    }

    pub(crate) fn wipe(&mut self, rng: &mut Rng) {
        *self = BrokerDisk {
            wiped: true,
            ..BrokerDisk::new(rng)
        };
    }

    pub(crate) fn directory_id(&self) -> Bytes {
        Bytes::copy_from_slice(self.id.as_bytes())
    }

    pub(crate) fn store_metadata(&mut self, image: &Image) {
        if image.position().is_some() && image.index > self.metadata.index {
            self.metadata = image.clone();
        }
    }

    pub(crate) fn directory_positions(&self) -> Vec<v1::DirectoryPosition> {
        Vec::from_iter(self.metadata.position().map(|position| v1::DirectoryPosition {
            directory_id: self.directory_id(),
            position: Some(position.into()),
        }))
    }

    /// The latest timeline that is stored or promised.
    pub(crate) fn timeline(&self) -> u64 {
        self.metadata.index.timeline().max(self.promised_timeline)
    }

    /// The log that a restart would find.
    pub(crate) fn log_after_restart(&self, key: TopicIdPartition) -> Option<&ModelLog> {
        self.replaced.get(&key).or_else(|| self.logs.get(&key))
    }

    pub(crate) fn remove(&mut self, key: TopicIdPartition) {
        self.logs.remove(&key);
        self.future_logs.remove(&key);
        self.replaced.remove(&key);
        self.checkpoints.remove(&key);
    }

    pub(crate) fn is_rotten(&self) -> bool {
        self.logs.values().any(|log| log.rotten)
    }

    pub(crate) fn crash(&mut self, power_lost: bool, rng: &mut Rng) {
        for (key, old) in std::mem::take(&mut self.replaced) {
            let copy = self.logs.insert(key, old);
            self.future_logs.extend(copy.map(|copy| (key, copy)));
        }
        let logs = self.logs.values_mut().chain(self.future_logs.values_mut());
        logs.for_each(|log| log.recover(power_lost, rng));
    }

    pub(crate) fn close(&mut self, epoch: Option<BrokerEpoch>) {
        self.replaced.clear();
        let logs = self.logs.values_mut().chain(self.future_logs.values_mut());
        logs.for_each(ModelLog::sync);
        self.clean = epoch;
    }
}
