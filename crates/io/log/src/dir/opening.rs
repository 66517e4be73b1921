//! Opens a directory and the logs in it.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use strom_locks::{Mutex, RwLock};
use strom_types::TopicIdPartition;

use super::damaged_logs::DamageState;
use super::flusher::Flusher;
use super::future_logs::FutureLogs;
use super::housekeeping::Housekeeper;
use super::meta::{self, MetaProperties};
use super::missing_logs::take_entries_without_logs;
use super::writer::Writer;
use super::{Inner, LogDir, OPENING_STRIPES};
use crate::config::{LogConfig, LogDirConfig};
use crate::durable_offsets::DurableOffsetMarks;
use crate::error::LogError;
use crate::format::log_checkpoint::read_checkpoint;
use crate::log::shared::epoch_journal::EpochJournal;
use crate::log::shared::kept_epochs::UNKNOWN_EPOCH;
use crate::log::shared::{DirShared, StoredDirState};
use crate::log::{Loans, Log, LogIoError, LogListener, Mutation};
use crate::partition_dirs::list_partitions;
use crate::storage::{DiskStorage, Storage, StorageLock};
use crate::wal;

pub(super) const LOCK_FILE: &str = ".lock";
const LENDING_FILE: &str = ".lends";
const LOCK_RETRY: Duration = Duration::from_millis(20);

impl LogDir {
    /// Locks the directory, checks its identity, and lists its contents. [`log`](Self::log) opens the logs.
    pub fn open(path: &Path, config: LogDirConfig, listener: Arc<dyn LogListener>) -> Result<Self, LogError> {
        let storage = DiskStorage::open(path).map_err(|error| LogError::io("open", path, error))?;
        Self::open_on(Arc::new(storage), path, config, listener)
    }

    /// Like [`open`](Self::open), on any storage, such as a `FaultStorage`.
    pub fn open_on(
        storage: Arc<dyn Storage>,
        path: &Path,
        mut config: LogDirConfig,
        listener: Arc<dyn LogListener>,
    ) -> Result<Self, LogError> {
        storage
            .create_dir(path)
            .map_err(|error| LogError::io("create", path, error))?;
        let lock = lock(&*storage, path, Duration::from_millis(config.lock_wait_ms))?;
        let node = (config.node_id, config.directory_index);
        let meta = MetaProperties::open(&*storage, path, config.cluster_id.as_deref(), node)?;
        config.lends_ranges = has_ever_lent(&*storage, path, config.lends_ranges);
        let marker = meta::take_clean_marker(&*storage, path)?;
        let checkpoint = read_checkpoint(&*storage, path, marker.map_or(0, |(_, seq)| seq))?;
        let is_damaged = checkpoint.is_none();
        let mut checkpoint = checkpoint.unwrap_or_default();
        wal::replay(&*storage, path, &checkpoint)?;
        let position = super::metadata_position::read(&*storage, path, meta.cluster_id.as_deref())?;
        let contents = list_partitions(&*storage, path)?;
        let on_disk = contents.partitions;
        let futures = FutureLogs::read(&*storage, path)?;
        let lost = is_damaged && !on_disk.is_empty();
        let clean_epoch = marker
            .filter(|(_, seq)| *seq == checkpoint.seq && !lost)
            .map(|(epoch, _)| epoch);
        if clean_epoch.is_some() {
            storage.found_synced();
        }
        let durable_offsets = DurableOffsetMarks::open(&*storage, path)?;
        let removed = take_entries_without_logs(&mut checkpoint, &on_disk, &durable_offsets)?;
        let stored = StoredDirState {
            checkpoint_seq: checkpoint.seq,
            checkpoint_lost: lost,
            durable_offsets,
            journal: EpochJournal::read(&*storage, path)?,
            index: meta.index,
        };
        let shared = Arc::new(DirShared::new(path.to_owned(), storage, config, listener, stored));
        shared.kept_epochs.load(&*shared.storage, path)?;
        let inner = Arc::new(Inner {
            writer: Arc::new(Writer::new(shared.clone())),
            flusher: Flusher::new(shared.clone()),
            housekeeper: Housekeeper::new(shared.clone(), contents.trash, contents.strays),
            logs: RwLock::default(),
            checkpoint: Mutex::new(checkpoint),
            checkpoint_stale: AtomicBool::new(!removed.is_empty()),
            removed: Mutex::new(removed),
            checkpoint_file: Mutex::default(),
            on_disk: Mutex::new(on_disk),
            lent_before: Mutex::default(),
            trash_names: AtomicU64::new(0),
        });
        inner.writer.check_space(false);
        let dir = LogDir {
            shared,
            inner,
            threads: Mutex::default(),
            meta: Mutex::new(meta),
            metadata_position: Mutex::new(position),
            clean_epoch,
            opening: [const { Mutex::new(()) }; OPENING_STRIPES],
            futures,
            damage: DamageState::new(contents.damage_marks, contents.damaged),
            lock: Mutex::new(Some(lock)),
        };
        if dir.shared.config.lends_ranges {
            *dir.inner.lent_before.lock() = dir.high_watermarks()?;
        }
        if dir.shared.config.threads {
            dir.spawn_threads()?;
        }
        Ok(dir)
    }

    /// Returns the log of a partition. A new log takes a few hundred bytes of memory, and nothing on the disk before
    /// its first append. After a clean stop, the files of an existing log are read at first use. After a crash, the end
    /// of the log is checked here, and a damaged log is returned quarantined ([`Log::quarantined`]). So is a
    /// [missing](Self::is_missing) one. An error means that its files could not be read.
    pub fn log(&self, id: TopicIdPartition, topic: &str, config: LogConfig) -> Result<Arc<Log>, LogError> {
        if let Some(log) = self.get(id) {
            return Ok(log);
        }
        let stripe = usize::try_from(id.topic_id.0.as_u128() as u64 ^ u64::from(id.partition.unsigned_abs()))
            .unwrap_or(0)
            % OPENING_STRIPES;
        let _opening = self.opening.get(stripe).map(|stripe| stripe.lock());
        if let Some(log) = self.get(id) {
            return Ok(log);
        }
        let opened = self.open_log(id, topic, config, self.clean_epoch.is_some());
        self.shared
            .io_errors
            .record_open(id, topic, opened.as_ref().err());
        opened
    }

    /// The logs that cannot be opened because of an I/O error, or whose reads have recently failed with one.
    pub fn io_errors(&self) -> Vec<LogIoError> {
        self.shared.io_errors.current(Instant::now())
    }

    /// Replaces a quarantined log by one that is loaded from its files again, after a [repair](Log::repair). The new log is
    /// quarantined, too, if damage is left.
    pub fn reopen(&self, id: TopicIdPartition) -> Result<(), LogError> {
        match self.get(id).filter(|log| log.quarantined().is_some()) {
            Some(log) => self.open_log(id, log.topic(), log.config(), false).map(drop),
            None => Ok(()),
        }
    }

    fn open_log(
        &self,
        id: TopicIdPartition,
        topic: &str,
        config: LogConfig,
        lazily: bool,
    ) -> Result<Arc<Log>, LogError> {
        self.inner.flusher.close_idle_files();
        if self.is_missing(id) {
            self.recreate_missing(id, topic)?;
        }
        let exists = self.holds(id);
        if !exists {
            // Otherwise, after a crash, the new log would be mixed up with an old one that had the same id.
            if self.inner.removed.lock().contains(&id) {
                self.inner.remove_from_checkpoint(&self.shared)?;
            }
            self.shared.sync_renames()?;
            self.shared.durable_offsets.begin(id)?;
            self.shared.journal.begin(id, &self.shared)?;
        }
        let entry = self
            .inner
            .checkpoint
            .lock()
            .logs
            .get(&id)
            .cloned()
            .filter(|_| exists);
        let log = Log::new(
            id,
            topic,
            self.shared.clone(),
            config,
            entry.clone().filter(|_| lazily),
            self.shared.journal.starts_of(id),
        );
        if exists && !(lazily && entry.is_some()) {
            match log.recover(entry.as_ref()) {
                Ok(true) => drop(log.mutate(Mutation::TruncateTo(log.log_end_offset() + 1))?),
                Ok(false) | Err(LogError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        if self.shared.kept_epochs.get(id) == Some(UNKNOWN_EPOCH) && log.quarantined().is_none() {
            self.shared.kept_epochs.set(id, log.latest_epoch());
        }
        if let Some(before) = self.inner.lent_before.lock().remove(&id) {
            let end = before.min(log.log_end_offset());
            log.state.lock().loans = Loans {
                limit: end,
                end,
                lacks_room: false,
            };
        }
        self.inner
            .on_disk
            .lock()
            .entry(id)
            .or_insert_with(|| Some(topic.into()));
        self.inner.logs.write().insert(id, log.clone());
        Ok(log)
    }
}

/// Sockets can refer to lent bytes after their process has ended, so a file records the lending. It needs no sync,
/// because a power failure ends the sockets too.
fn has_ever_lent(storage: &dyn Storage, path: &Path, lends_now: bool) -> bool {
    match storage.open(&path.join(LENDING_FILE), lends_now) {
        Err(error) if error.kind() == ErrorKind::NotFound => lends_now,
        Err(error) => {
            tracing::warn!(%error, "cannot open the file {LENDING_FILE}");
            true
        }
        Ok(_) => true,
    }
}

/// Locks the directory for this process. A killed process holds the lock until its last thread has left the kernel,
/// where it may be waiting for the disk.
fn lock(storage: &dyn Storage, dir: &Path, wait: Duration) -> Result<StorageLock, LogError> {
    let path = dir.join(LOCK_FILE);
    let begun = Instant::now();
    let mut is_told = false;
    loop {
        let lock = storage.try_lock(&path);
        if let Some(lock) = lock.map_err(|error| LogError::io("lock", &path, error))? {
            return Ok(lock);
        }
        if begun.elapsed() >= wait {
            return Err(LogError::Locked { path: dir.to_owned() });
        }
        if !std::mem::replace(&mut is_told, true) {
            tracing::info!(dir = %dir.display(), wait_ms = wait.as_millis(), "in use by another process; waiting for it to end");
        }
        std::thread::sleep(LOCK_RETRY);
    }
}
