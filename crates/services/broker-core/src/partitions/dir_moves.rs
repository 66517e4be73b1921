//! Keeps track of replicas that are to move to another log directory (AlterReplicaLogDirs, KIP-113).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strom_locks::Mutex;
use strom_log::{Log, LogDir, LogError};
use strom_metadata::{Image, PartitionState};
use strom_types::{DirectoryIndex, ErrorCode, TopicIdPartition};
use tokio::sync::Notify;
use tracing::warn;

use super::Partitions;
use super::trash::leftover_disposal;
use crate::partition::Partition;

#[derive(Default)]
pub(super) struct DirMoves {
    targets: Mutex<MoveTargets>,
    changed: Notify,
}

type MoveTargets = BTreeMap<TopicIdPartition, DirectoryIndex>;

impl Partitions {
    /// Requests a move of the replica to the directory at `path`. The replica's current directory cancels a move,
    /// unless the controllers have already recorded it. The request survives a restart.
    pub fn alter_log_dir(&self, image: &Image, key: TopicIdPartition, path: &Path) -> Result<(), ErrorCode> {
        let is_missing = || self.dirs.missing().iter().any(|dir| dir.path == path);
        let to = match self.dirs.by_path(path) {
            Some(dir) if dir.failure().is_none() => dir,
            None if !is_missing() => return Err(ErrorCode::LogDirNotFound),
            _ => return Err(ErrorCode::KafkaStorageError),
        };
        let partition = self.get(key).ok_or(ErrorCode::ReplicaNotAvailable)?;
        let mut targets = self.dir_moves.targets.lock();
        if targets.get(&key) == Some(&to.index()) {
            return Ok(());
        }
        let state = image.partition(key).ok_or(ErrorCode::ReplicaNotAvailable)?;
        if !self.is_where_assigned(&partition, state) {
            // The replica is just switching to the copy.
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        targets.remove(&key);
        partition.set_moving(false);
        if partition.log().data_dir() != path {
            self.begin_dir_move(&mut targets, &partition, to)
                .map_err(|error| error.code())?;
        }
        self.dir_moves.changed.notify_one();
        Ok(())
    }

    fn begin_dir_move(
        &self,
        targets: &mut MoveTargets,
        partition: &Partition,
        to: &LogDir,
    ) -> Result<(), LogError> {
        let key = partition.key();
        let source = self.dirs.by_path(partition.log().data_dir());
        let source = source.map(|dir| dir.directory_id()).unwrap_or_default();
        to.begin_future(key, source).inspect_err(|error| {
            warn!(partition = %key, %error, "cannot copy a log to another directory");
        })?;
        partition.set_moving(true);
        targets.insert(key, to.index());
        Ok(())
    }

    /// Opens the copy of a replica's log in the directory that it moves to. A damaged copy starts over, since the log
    /// has all its records.
    pub fn future_log(&self, partition: &Partition, to: &Arc<LogDir>) -> Result<Arc<Log>, LogError> {
        let (key, log) = (partition.key(), partition.log());
        let open = || to.log(key, log.topic(), log.config());
        let copy = open()?;
        let Some(error) = copy.quarantined() else {
            return Ok(copy);
        };
        warn!(partition = %key, %error, "the copy of a log in another directory is damaged and starts over");
        self.restart_copy(partition, to)?;
        open()
    }

    /// Deletes an unusable copy and starts over, unless the move was cancelled.
    pub fn restart_copy(&self, partition: &Partition, to: &LogDir) -> Result<(), LogError> {
        let mut targets = self.dir_moves.targets.lock();
        match targets.get(&partition.key()) == Some(&to.index()) {
            true => self.begin_dir_move(&mut targets, partition, to),
            false => Ok(()),
        }
    }

    /// Whether the log was being copied to another directory before the last restart.
    pub(super) fn has_future_log(&self, key: TopicIdPartition) -> bool {
        let mut dirs = self.dirs.online();
        dirs.any(|dir| dir.future_source(key).is_some())
    }

    fn is_where_assigned(&self, partition: &Partition, state: &PartitionState) -> bool {
        let assigned = self.dirs.by_index(state.directory_of(self.config.broker_id));
        assigned.is_none_or(|dir| dir.path() == partition.log().data_dir())
    }

    /// The replicas to be moved, with their target directories.
    pub fn pending_dir_moves(&self) -> Vec<(TopicIdPartition, DirectoryIndex)> {
        let targets = self.dir_moves.targets.lock();
        targets.iter().map(|(key, index)| (*key, *index)).collect()
    }

    pub fn is_moving_to(&self, key: TopicIdPartition, index: DirectoryIndex) -> bool {
        self.dir_moves.targets.lock().get(&key) == Some(&index)
    }

    pub async fn dir_moves_changed(&self) {
        self.dir_moves.changed.notified().await;
    }

    /// Resumes the moves that a restart interrupted.
    pub(super) fn resume_dir_moves(&self) {
        for dir in self.dirs.online() {
            for key in dir.future_logs() {
                if self.get(key).is_some() {
                    self.dir_moves.targets.lock().insert(key, dir.index());
                }
            }
        }
        self.dir_moves.changed.notify_one();
    }

    /// Moves the replica to the directory that the metadata assigns. It can be in another one during a move, or after
    /// a cancelled move that the controllers had already recorded.
    pub(super) fn follow_assigned_dir(&self, partition: &Partition, state: &PartitionState) {
        if self.dirs.all().len() == 1 || self.is_where_assigned(partition, state) {
            return;
        }
        let mut targets = self.dir_moves.targets.lock();
        let old = self.dirs.by_path(partition.log().data_dir());
        if old.is_some_and(|dir| dir.failure().is_some()) {
            // The metadata relies on the copy, which is incomplete.
            targets.remove(&partition.key());
            let (_, epoch) = partition.leader();
            return self.context.damaged_logs().add(partition.key(), epoch);
        }
        let assigned = self.assigned_dir(state).map(|dir| (dir, dir.index()));
        if let Some((dir, index)) = assigned
            && targets.get(&partition.key()) != Some(&index)
            && self.begin_dir_move(&mut targets, partition, dir).is_ok()
        {
            self.dir_moves.changed.notify_one();
        }
    }

    /// Call this when the copy has replaced the log, or when the move has failed permanently.
    pub fn end_dir_move(&self, key: TopicIdPartition, index: DirectoryIndex) {
        let mut targets = self.dir_moves.targets.lock();
        if targets.get(&key) == Some(&index) {
            targets.remove(&key);
            if let Some(partition) = self.get(key) {
                partition.set_moving(false);
            }
        }
    }

    /// Removes the log in `dir`, unless it is the replica's log or a copy that is still being made.
    pub fn remove_leftover(&self, key: TopicIdPartition, dir: &Arc<LogDir>) -> Result<(), LogError> {
        let targets = self.dir_moves.targets.lock();
        let is_in_use = |partition: Arc<Partition>| partition.log().data_dir() == dir.path();
        if targets.get(&key) == Some(&dir.index()) || self.get(key).is_some_and(is_in_use) {
            return Ok(());
        }
        dir.trash_logs(&[(key, leftover_disposal(dir, key))])
    }

    /// Removes the copies of cancelled moves.
    pub fn remove_cancelled(&self, is_moving: impl Fn(TopicIdPartition) -> bool) {
        if !self.strays_swept.load(Ordering::Relaxed) {
            return;
        }
        for dir in self.dirs.online() {
            let futures = dir.future_logs().into_iter();
            for key in futures.filter(|key| !is_moving(*key) && self.get(*key).is_some()) {
                if let Err(error) = self.remove_leftover(key, dir) {
                    warn!(partition = %key, %error, "cannot remove the copy of a log");
                }
            }
        }
    }
}
