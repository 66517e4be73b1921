//! A data directory: its lock and identity, the logs in it, and the threads that write, flush and do housekeeping.

mod closing;
mod damaged_logs;
mod flusher;
mod future_logs;
mod housekeeping;
pub(crate) mod meta;
mod metadata_file;
mod metadata_position;
mod missing_logs;
mod opening;
mod purging;
mod removal;
mod retention;
mod scrubber;
mod starting_room;
mod sync_policy;
mod syncer;
mod thread_pool;
mod threads;
mod trashing;
mod wal_round;
mod wal_upkeep;
mod writer;

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::JoinHandle;
use std::time::Duration;

use strom_locks::{Mutex, RwLock};
use strom_types::{BrokerEpoch, DirectoryIndex, MetadataPosition, Offset, TopicIdPartition};
use uuid::Uuid;

use crate::error::LogError;
use crate::format::log_checkpoint::{
    CHECKPOINT_BYTES_MAX, Checkpoint, HIGH_WATERMARK_FILE, decode_high_watermarks, encode_high_watermarks,
};
use crate::log::Log;
use crate::log::shared::DirShared;
use crate::partition_dirs::{self, Partitions};
use crate::storage::{StorageLock, read_file, replace_file};
use damaged_logs::DamageState;
use flusher::Flusher;
use future_logs::FutureLogs;
use housekeeping::Housekeeper;
use meta::{KnownDirectory, MetaProperties};
use writer::Writer;

pub use damaged_logs::{DamagedLogFiles, SetAsideLog};
pub use metadata_file::{MetadataFile, MetadataFrame};
pub use scrubber::{ScrubStep, Scrubber};
pub use starting_room::{make_starting_room, make_starting_room_on};

/// Number of locks that keep a log from being opened twice at once. Recovery threads should rarely need the same one.
const OPENING_STRIPES: usize = 256;

/// One data directory. All calls are synchronous. Calls for one log do not wait for another log.
pub struct LogDir {
    shared: Arc<DirShared>,
    inner: Arc<Inner>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    meta: Mutex<MetaProperties>,
    metadata_position: Mutex<Option<MetadataPosition>>,
    clean_epoch: Option<BrokerEpoch>,
    opening: [Mutex<()>; OPENING_STRIPES],
    futures: FutureLogs,
    damage: DamageState,
    /// Released when the directory is closed or dropped.
    lock: Mutex<Option<StorageLock>>,
}

/// What the directory's threads share with [`LogDir`].
struct Inner {
    writer: Arc<Writer>,
    flusher: Flusher,
    housekeeper: Housekeeper,
    logs: RwLock<HashMap<TopicIdPartition, Arc<Log>>>,
    /// The last checkpoint, including logs that have not been opened since.
    checkpoint: Mutex<Checkpoint>,
    /// Deleted logs that are still in the checkpoint file.
    removed: Mutex<HashSet<TopicIdPartition>>,
    /// Held while the file is replaced, so that an older state never overwrites a newer one.
    checkpoint_file: Mutex<()>,
    on_disk: Mutex<Partitions>,
    /// Up to where the last process may have lent the logs that are not open yet.
    lent_before: Mutex<HashMap<TopicIdPartition, Offset>>,
    trash_names: AtomicU64,
    /// Whether the checkpoint in memory has something that the file lacks.
    checkpoint_stale: AtomicBool,
}

impl LogDir {
    /// The directory's own id. If the disk is wiped, the directory gets a new one.
    pub fn directory_id(&self) -> Uuid {
        self.meta.lock().directory_id
    }

    /// The directory's index among those of its broker.
    pub fn index(&self) -> DirectoryIndex {
        self.meta.lock().index
    }

    /// Sets what [`registered`](Self::registered) writes about the broker's directories.
    pub(crate) fn remember(&self, known: Vec<KnownDirectory>) {
        self.meta.lock().known = known;
    }

    /// The id of the cluster that the directory belongs to, once it is known.
    pub fn cluster_id(&self) -> Option<String> {
        self.meta.lock().cluster_id.clone()
    }

    /// Stores the cluster's id and the epoch of the broker's registration. Fails if the directory belongs to another
    /// cluster. With `has_all_positions`, the controllers have found the stored position in their metadata.
    pub fn registered(
        &self,
        cluster_id: &str,
        epoch: BrokerEpoch,
        has_all_positions: bool,
    ) -> Result<(), LogError> {
        let mut meta = self.meta.lock();
        meta.set_cluster_id(&self.shared.path, Some(cluster_id))?;
        let may_have_lost = match self.metadata_position() {
            Some(_) if has_all_positions => false,
            // Controllers from before feature level 10 do not check the position.
            Some(seen) if epoch.is_registered_by(seen.index) => true,
            _ => meta.suggests_loss(epoch),
        };
        meta.keep_strays |= may_have_lost;
        meta.broker_epoch = Some(epoch);
        // A recovery that has not compared these logs may have elected shorter ones.
        let has_missed_recovery = self
            .metadata_position()
            .is_some_and(|seen| seen.index.timeline().max(meta.promised_timeline) < epoch.timeline());
        let kept = if may_have_lost || has_missed_recovery {
            self.keep_records()
        } else {
            Ok(())
        };
        match meta.write(&*self.shared.storage, &self.shared.path).and(kept) {
            // A full disk must not keep a broker from starting. The next process then compares with an older epoch,
            // which works as well.
            Err(error) if error.is_resource_shortage() => {
                tracing::warn!(%error, "cannot store the registration");
                Ok(())
            }
            written => written,
        }
    }

    /// The broker epoch that the last process stored when it stopped cleanly. `None` after a crash and at the first
    /// start.
    pub fn clean_shutdown_epoch(&self) -> Option<BrokerEpoch> {
        self.clean_epoch
    }

    /// All partitions that have a directory or an open log.
    pub fn partition_ids(&self) -> Vec<TopicIdPartition> {
        let mut ids: Vec<_> = self.inner.on_disk.lock().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// Whether the partition has a log here, even an empty one.
    pub fn holds(&self, id: TopicIdPartition) -> bool {
        self.inner.on_disk.lock().contains_key(&id)
    }

    /// All partitions that have a directory, with their topics' names. The name is `None` if its file is damaged.
    pub fn partitions(&self) -> Vec<(TopicIdPartition, Option<Arc<str>>)> {
        let ids: Vec<_> = self
            .inner
            .on_disk
            .lock()
            .iter()
            .map(|(id, name)| (*id, name.clone()))
            .collect();
        let checkpoint = self.inner.checkpoint.lock();
        let mut partitions: Vec<_> = ids
            .into_iter()
            .map(|(id, name)| {
                let name = name
                    .or_else(|| checkpoint.logs.get(&id).map(|entry| entry.topic.clone()))
                    .or_else(|| partition_dirs::read_topic(&*self.shared.storage, &self.shared.path, id));
                (id, name)
            })
            .collect();
        partitions.sort_by_key(|(id, _)| *id);
        partitions
    }

    /// A log that [`log`](Self::log) has opened.
    pub fn get(&self, id: TopicIdPartition) -> Option<Arc<Log>> {
        self.inner.logs.read().get(&id).cloned()
    }

    /// Replaces the checkpoint of high watermarks. After a crash they may be older than the real ones. Frees the memory
    /// that logs keep for truncations below them.
    ///
    /// One can be newer only during a truncation: a high watermark that falls for it is stored
    /// only once the lent records are out of the log's files.
    pub fn checkpoint_high_watermarks(
        &self,
        offsets: &HashMap<TopicIdPartition, Offset>,
    ) -> Result<(), LogError> {
        let logs: Vec<_> = (offsets.iter())
            .filter_map(|(id, offset)| Some((self.get(*id)?, *offset)))
            .collect();
        let period = self.shared.appended_bytes() / (self.shared.config.page_cache_bytes_max / 2).max(1);
        let period = u32::try_from(period).unwrap_or(u32::MAX);
        for (log, offset) in &logs {
            let released = log.state.lock().age_caches(*offset, period);
            drop(released);
        }
        let lenders = if self.shared.config.lends_ranges {
            logs
        } else {
            Vec::new()
        };
        let mut stored = offsets.clone();
        for (log, offset) in &lenders {
            stored.insert(log.id(), log.lending().begin_checkpoint(*offset));
        }
        let path = self.shared.path.join(HIGH_WATERMARK_FILE);
        let encoded = encode_high_watermarks(&stored);
        replace_file(&*self.shared.storage, &path, &encoded, true)
            .map_err(|error| LogError::io("write", &path, error))?;
        for (log, offset) in lenders {
            log.lending().finish_checkpoint(offset);
        }
        Ok(())
    }

    /// The high watermarks from the last checkpoint. Empty if there is none or the file is damaged. That is safe,
    /// because they advance again.
    pub fn high_watermarks(&self) -> Result<HashMap<TopicIdPartition, Offset>, LogError> {
        let path = self.shared.path.join(HIGH_WATERMARK_FILE);
        let bytes = read_file(&*self.shared.storage, &path, CHECKPOINT_BYTES_MAX)
            .map_err(|error| LogError::io("read", &path, error))?;
        let Some(bytes) = bytes else {
            return Ok(HashMap::new());
        };
        Ok(decode_high_watermarks(&bytes).unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "ignoring a damaged high watermark checkpoint");
            HashMap::new()
        }))
    }

    /// Number of appended bytes that wait to be written to their segments.
    pub fn queued_bytes(&self) -> usize {
        self.shared.queued_bytes()
    }

    /// The part of [`queued_bytes`](Self::queued_bytes) that `queue_bytes_max` limits. The broker keeps it below that.
    pub fn backlog_bytes(&self) -> usize {
        self.shared.backlog_bytes()
    }

    /// Changes `LogDirConfig::disk_reserve_bytes`. The new value is in effect when this returns.
    pub fn set_disk_reserve(&self, bytes: u64) {
        self.shared.set_disk_reserve(bytes);
        self.inner
            .writer
            .measure_space(self.inner.writer.waits_for_space());
    }

    /// Whether appends are refused for lack of disk space. They are accepted again as soon as there is space.
    pub fn is_full(&self) -> bool {
        self.shared.is_full()
    }

    /// Takes the directory out of service until the process restarts.
    pub(crate) fn fail(&self, error: &LogError) {
        self.shared.fail(error);
    }

    /// The reason why the directory has failed, if it has.
    pub fn failure(&self) -> Option<LogError> {
        self.shared.failure().cloned()
    }

    /// How long a disk operation has been pending while no other one has finished.
    pub fn stalled_for(&self) -> Duration {
        self.shared.storage.stalled_for()
    }

    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    /// Runs one round of the writer thread, when `LogDirConfig::threads` is off.
    pub fn write_round(&self) {
        self.inner.writer.round(self.shared.queues.write.try_take());
    }

    /// Runs one round of the flusher thread, when `LogDirConfig::threads` is off.
    pub fn flush_round(&self) {
        self.inner.flusher.round(self.shared.queues.flush.try_take());
        self.inner
            .flusher
            .late_round(self.shared.queues.late_flush.try_take());
        self.inner.maintain_wal(&self.shared, false);
    }

    /// Runs one round of the threads for [`Log::begin`], when `LogDirConfig::threads` is off.
    pub fn mutation_round(&self) {
        for queue in [&self.shared.queues.epoch_starts, &self.shared.queues.mutations] {
            self.shared.mutation_round(queue, queue.try_take());
        }
    }

    /// Checks disk space, maintains the trash, deletes removed files, trims the tail cache, and writes a checkpoint.
    pub fn housekeep(&self) -> Result<(), LogError> {
        self.inner.trash_round(&self.shared);
        self.inner.run_housekeeping(&self.shared);
        self.inner.checkpoint(&self.shared, false).map(drop)
    }
}
