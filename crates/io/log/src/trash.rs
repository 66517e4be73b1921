//! The trash of a data directory: deleted records stay in it while the disk has spare space.
//!
//! Only this module removes or shortens files with records. `strom_trash` decides what stays. If the trash fails, the
//! records are destroyed, and the deletion succeeds. Callers may hold a log's locks, so the trash never takes one.

mod cached_segments;
mod defaults;
pub(crate) mod destruction;
mod evicted_cuts;
mod eviction;
mod intake;
mod names;
mod purging;
pub(crate) mod reading;
mod segment_marks;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::io;
use std::ops::{Range, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use strom_locks::Mutex;
use strom_trash::eviction::{EvictedCut, TrashContents};
use strom_trash::purges::Purges;
use strom_trash::{EntryId, Reason, TrashEntry};
use strom_types::{DirectoryIndex, Offset, TopicId, TopicIdPartition};

use crate::partition_dirs::TRASH_FOLDER;
use crate::segment::LogPosition;
use crate::storage::{DirEntry, Storage};

pub(crate) use intake::DeletedRecords;
pub(crate) use names::SEGMENT_EXTENSION;
pub(crate) use purging::{PurgeProgress, without_records_below};

/// The low bits of an entry's id are the index of its directory.
const INDEX_BITS: u32 = 16;

/// Why a log is removed, and how long it stays in the trash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disposal {
    pub reason: Reason,
    pub retention_ms: u64,
}

impl Disposal {
    /// The log does not enter the trash.
    pub const DESTROY: Disposal = Disposal {
        reason: Reason::Unspecified,
        retention_ms: 0,
    };
}

/// What the cluster's metadata means for the trash.
#[derive(Clone)]
pub struct TrashPolicy {
    /// Only routine cuts expire.
    pub is_paused: bool,
    pub purges: Arc<Purges>,
    /// What happens to a stray or damaged log that is no longer needed.
    pub disposal: Arc<dyn Fn(TopicIdPartition) -> Disposal + Send + Sync>,
    /// Whether the cluster uses the trash. If not, existing entries keep their deadlines.
    pub is_enabled: bool,
}

/// The trash of one data directory.
pub struct Trash {
    path: PathBuf,
    /// Does not take space from the trash, unlike the storage of the logs.
    storage: Arc<dyn Storage>,
    state: Arc<Mutex<TrashState>>,
    /// Held while an entry's files are measured or removed. Taken before `state`.
    turn: Mutex<()>,
    opened: Instant,
    opened_uptime_ms: u64,
    /// Includes a segment until it is unlinked.
    bytes: AtomicU64,
    evicted_early_bytes: AtomicU64,
    lacks_room: AtomicBool,
    has_all_pins: AtomicBool,
    is_stopped: AtomicBool,
}

#[derive(Default)]
struct TrashState {
    contents: TrashContents,
    evicted_cuts: BTreeMap<TopicIdPartition, EvictedCut>,
    policy: Option<TrashPolicy>,
    /// The purges that this directory has seen, by id.
    purges: BTreeMap<u64, PurgeProgress>,
    /// The unopened and damaged logs that deferred purges wait for.
    awaited_logs: BTreeSet<TopicIdPartition>,
    /// The logs that the last attempt of a purge could not rewrite for lack of disk space.
    logs_without_room: Vec<TopicIdPartition>,
    next_id: u64,
    next_pin: u64,
    /// Entries whose folders have not been listed yet.
    unmeasured: Vec<EntryId>,
    cached: cached_segments::CachedSegments,
    /// Files and folders that belong to no entry.
    leftovers: Vec<DirEntry>,
    /// The last batch that was read of each entry.
    cursors: HashMap<EntryId, LogPosition>,
    /// The uptime at recent changes of a topic's retention or cleanup policy.
    config_changes: HashMap<TopicId, u64>,
    defaults: defaults::RetentionDefaults,
    stored_uptime_ms: Option<u64>,
    /// The disk reserve that was last in force. A dynamic value is unknown at a start.
    stored_reserve: Option<u64>,
    /// The uptime at which the deadlines are checked next.
    next_check_ms: u64,
}

impl TrashState {
    fn load(&mut self, found: DirEntry) {
        let entry = names::parse_entry(&found.name)
            .filter(|entry| found.is_dir && self.contents.get(entry.id).is_none());
        let purge = names::parse_purge(&found.name).filter(|(scope, _)| !self.purges.contains_key(&scope.id));
        let uptime_ms = names::parse_uptime(&found.name).filter(|_| self.stored_uptime_ms.is_none());
        let reserve = names::parse_reserve(&found.name).filter(|_| self.stored_reserve.is_none());
        let cut = names::parse_evicted_cut(&found.name)
            .filter(|cut| !self.evicted_cuts.contains_key(&cut.partition));
        if let Some(entry) = entry {
            self.next_id = self.next_id.max(entry.id.0);
            self.unmeasured.push(entry.id);
            self.contents.insert(entry);
        } else if let Some((scope, is_done)) = purge {
            self.next_id = self.next_id.max(scope.before.0);
            self.purges
                .insert(scope.id, PurgeProgress::new(scope, Some(is_done)));
        } else if let Some(cut) = cut {
            self.next_id = self.next_id.max(cut.entry.0);
            self.evicted_cuts.insert(cut.partition, cut);
        } else if uptime_ms.is_some() {
            self.stored_uptime_ms = uptime_ms;
        } else if reserve.is_some() {
            self.stored_reserve = reserve;
        } else if !self.defaults.load(&found.name) {
            self.leftovers.push(found);
        }
    }
}

impl Trash {
    /// Reads only the names in the trash's folder.
    pub(crate) fn open(storage: Arc<dyn Storage>, dir: &Path, index: DirectoryIndex) -> Self {
        let (path, mut state) = (dir.join(TRASH_FOLDER), TrashState::default());
        match list_if_exists(&*storage, &path) {
            Ok(names) => names.into_iter().for_each(|found| state.load(found)),
            Err(error) => tracing::warn!(path = %path.display(), %error, "cannot list the trash"),
        }
        // The clock only keeps the ids of evicted entries from being used again.
        let sequence = (state.next_id >> INDEX_BITS).max(unix_ms().unsigned_abs()) + 1;
        state.next_id = (sequence << INDEX_BITS) | u64::from(index.0);
        let latest = state
            .contents
            .all()
            .map(|stored| stored.entry.deleted_uptime_ms)
            .max();
        Trash {
            path,
            storage,
            opened: Instant::now(),
            opened_uptime_ms: latest.max(state.stored_uptime_ms).unwrap_or(0),
            state: Arc::new(Mutex::new(state)),
            turn: Mutex::default(),
            bytes: AtomicU64::new(0),
            evicted_early_bytes: AtomicU64::new(0),
            lacks_room: AtomicBool::new(false),
            has_all_pins: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        }
    }

    /// Nothing expires before the first call. A new purge removes all entries that exist now, so call this before the
    /// deletions of the same metadata.
    pub fn follow(&self, policy: TrashPolicy) {
        let state = &mut *self.state.lock();
        let known = state.policy.as_ref().map(|old| &old.purges);
        if known.is_none_or(|known| !Arc::ptr_eq(known, &policy.purges)) {
            for scope in policy.purges.scopes(EntryId(state.next_id)) {
                state
                    .purges
                    .entry(scope.id)
                    .or_insert_with(|| PurgeProgress::new(scope, None));
            }
        }
        if state
            .policy
            .as_ref()
            .is_none_or(|old| old.is_paused != policy.is_paused)
        {
            state.next_check_ms = 0;
        }
        state.policy = Some(policy);
    }

    /// Called when the topic's retention or cleanup policy changes. The cuts of the next hour never become routine.
    pub fn record_config_change(&self, topic: TopicId) {
        self.state.lock().config_changes.insert(topic, self.uptime_ms());
    }

    /// The entries, oldest first, with the milliseconds until they expire. May read from the disk.
    pub fn entries(&self) -> Vec<(TrashEntry, u64)> {
        self.entries_in(..)
    }

    /// Like [`entries`](Self::entries), without a visit of other partitions.
    pub fn entries_of(&self, partition: TopicIdPartition) -> Vec<(TrashEntry, u64)> {
        self.entries_in(partition..=partition)
    }

    fn entries_in(&self, partitions: impl RangeBounds<TopicIdPartition>) -> Vec<(TrashEntry, u64)> {
        self.measure();
        let (state, now) = (self.state.lock(), self.uptime_ms());
        let purges = state.pending_scopes();
        let mut entries: Vec<_> = (state.contents.ranked(partitions).iter())
            .filter(|ranked| !purges.removes(&ranked.stored.entry))
            .filter_map(|ranked| {
                Some((
                    ranked.stored.readable()?,
                    ranked.deadline_ms().saturating_sub(now),
                ))
            })
            .collect();
        drop(state);
        entries.sort_by_key(|(entry, _)| entry.id);
        entries
    }

    /// Size of all segments in the trash.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The bytes that count as free disk space, because no restore needs them.
    pub fn free_bytes(&self) -> u64 {
        // Only pins share the state. Without them, callers need not wait for an eviction.
        if Arc::strong_count(&self.state) == 1 {
            return self.bytes();
        }
        self.bytes()
            .saturating_sub(self.state.lock().contents.pinned_bytes())
    }

    /// Whether the disk has no spare space even without the trash.
    pub fn lacks_room(&self) -> bool {
        self.lacks_room.load(Ordering::Relaxed)
    }

    /// Bytes that this process has removed before their deadline, without routine and purged entries.
    pub fn evicted_early_bytes(&self) -> u64 {
        self.evicted_early_bytes.load(Ordering::Relaxed)
    }

    /// The ids of the purges that the directory is working on. `LogDir::unpurged_logs` lists what the others have left.
    pub fn pending_purges(&self) -> Vec<u64> {
        self.unfinished_purges()
            .iter()
            .map(|purge| purge.scope.id)
            .collect()
    }

    /// See [`TrashContents::restore_step_bytes`]. May read from the disk.
    pub fn restore_step_bytes(&self, partition: TopicIdPartition, offsets: &Range<Offset>) -> u64 {
        self.measure();
        self.state.lock().contents.restore_step_bytes(partition, offsets)
    }

    /// Keeps the partition's records from this offset on, unless they are purged or a write would fail.
    pub fn pin(&self, partition: TopicIdPartition, from: Offset) -> TrashPin {
        let state = &mut *self.state.lock();
        state.next_pin += 1;
        state.contents.pin(partition, state.next_pin, from);
        TrashPin {
            state: self.state.clone(),
            partition,
            number: state.next_pin,
        }
    }

    /// Called once the restores of earlier processes have their pins again.
    pub fn confirm_pins(&self) {
        self.has_all_pins.store(true, Ordering::Release);
    }

    /// What happens to a stray or damaged log that is released now.
    pub(crate) fn disposal(&self, partition: TopicIdPartition) -> Disposal {
        let policy = self
            .state
            .lock()
            .policy
            .clone()
            .filter(|policy| policy.is_enabled);
        policy.map_or(Disposal::DESTROY, |policy| (policy.disposal)(partition))
    }

    pub(crate) fn folder(&self, entry: &TrashEntry) -> PathBuf {
        self.path.join(names::entry(entry))
    }

    fn uptime_ms(&self) -> u64 {
        let elapsed = u64::try_from(self.opened.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.opened_uptime_ms.saturating_add(elapsed)
    }

    /// Creates or renames an empty file whose name is its value.
    fn set_marker(&self, old: Option<String>, new: &str) -> io::Result<()> {
        let path = self.path.join(new);
        match old.map(|old| self.storage.rename(&self.path.join(old), &path)) {
            Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => {}
            Some(renamed) => return renamed,
            None => {}
        }
        self.storage.create_dir(&self.path)?;
        self.storage.open(&path, true).map(drop)
    }
}

impl fmt::Debug for Trash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trash")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

/// Keeps records in the trash for a restore, until it is dropped.
pub struct TrashPin {
    state: Arc<Mutex<TrashState>>,
    partition: TopicIdPartition,
    number: u64,
}

impl TrashPin {
    /// Releases the records below this offset.
    pub fn advance(&self, copied: Offset) {
        self.state
            .lock()
            .contents
            .pin(self.partition, self.number, copied);
    }
}

impl Drop for TrashPin {
    fn drop(&mut self) {
        self.state.lock().contents.unpin(self.partition, self.number);
    }
}

pub(crate) fn list_if_exists(storage: &dyn Storage, dir: &Path) -> io::Result<Vec<DirEntry>> {
    match storage.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

fn unix_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(0)
}
