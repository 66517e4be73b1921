//! The last leader epoch that each log had when the controllers lost metadata. No other replica may have its records.

use std::collections::HashMap;
use std::path::Path;

use strom_locks::Mutex;
use strom_types::{LeaderEpoch, TopicIdPartition};

use crate::error::LogError;
use crate::format::log_checkpoint::CHECKPOINT_BYTES_MAX;
use crate::storage::{Storage, read_file, replace_file};

/// Nothing in this folder is deleted automatically.
pub(crate) const KEPT_FOLDER: &str = "kept-logs";
/// Covers all records until the log is opened. After a crash, the checkpoint may lack the last epoch.
pub(crate) const UNKNOWN_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX);
const FILE: &str = "kept-epochs";

#[derive(Default)]
pub(crate) struct KeptEpochs(Mutex<HashMap<TopicIdPartition, LeaderEpoch>>);

impl KeptEpochs {
    pub(crate) fn get(&self, id: TopicIdPartition) -> Option<LeaderEpoch> {
        self.0.lock().get(&id).copied()
    }

    pub(crate) fn set(&self, id: TopicIdPartition, epoch: LeaderEpoch) {
        self.0.lock().insert(id, epoch);
    }

    pub(crate) fn load(&self, storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
        let path = dir.join(FILE);
        let bytes = read_file(storage, &path, CHECKPOINT_BYTES_MAX)
            .map_err(|error| LogError::io("read", &path, error))?;
        for line in String::from_utf8_lossy(&bytes.unwrap_or_default()).lines() {
            let (id, epoch) = line.split_once(' ').unwrap_or_default();
            let (Ok(id), Ok(epoch)) = (id.parse(), epoch.parse()) else {
                let what = "a line is not a partition with a leader epoch".to_owned();
                return Err(LogError::Malformed { path, what });
            };
            self.set(id, LeaderEpoch(epoch));
        }
        Ok(())
    }

    /// The caller holds the lock of `meta.properties`.
    pub(crate) fn store(&self, storage: &dyn Storage, dir: &Path) -> Result<(), LogError> {
        let mut lines: Vec<_> = (self.0.lock().iter())
            .map(|(id, epoch)| format!("{id} {}\n", epoch.get()))
            .collect();
        lines.sort_unstable();
        let path = dir.join(FILE);
        replace_file(storage, &path, lines.concat().as_bytes(), true)
            .map_err(|error| LogError::io("write", &path, error))
    }
}
