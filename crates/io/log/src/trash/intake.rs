//! Puts deleted records into the trash: whole logs and segments by a rename, and the ends of segments by a copy.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strom_trash::eviction::ROUTINE_MS;
use strom_trash::{EntryId, Reason, TrashEntry};
use strom_types::{LeaderEpoch, Offset, TopicIdPartition, WallMs, validate_topic_name};

use super::destruction::{destroy_file, destroy_segment};
use super::names::{self, EVICTION_MARK, PARTIAL_FILE, SEGMENT_EXTENSION, SEGMENT_MARK, TOPIC_SUFFIX};
use super::{Disposal, INDEX_BITS, Trash, TrashState, list_if_exists, unix_ms};
use crate::error::is_out_of_handles;
use crate::partition_dirs::{TRASH_SUFFIX, read_topic_in};
use crate::segment::{SegmentFile, offset_of_name};
use crate::storage::{DirEntry, StorageFile, copy_range, ignore_missing};

/// Records that leave a log.
#[derive(Clone, Debug)]
pub(crate) struct DeletedRecords {
    pub(crate) partition: TopicIdPartition,
    pub(crate) topic: Arc<str>,
    pub(crate) disposal: Disposal,
    pub(crate) offsets: Range<Offset>,
    pub(crate) log_end: Offset,
    pub(crate) last_epoch: LeaderEpoch,
}

impl TrashState {
    fn insert(&mut self, entry: TrashEntry) {
        self.next_check_ms = self
            .next_check_ms
            .min(entry.deleted_uptime_ms.saturating_add(entry.retention_ms));
        // A purge may have begun since the entry got its id.
        for purge in self
            .purges
            .values_mut()
            .filter(|purge| purge.scope.removes(&entry))
        {
            purge.repeat();
        }
        self.contents.insert(entry);
    }
}

impl Trash {
    /// `None` if the records do not enter the trash.
    fn admit(&self, records: &DeletedRecords) -> Option<TrashEntry> {
        let Disposal { reason, retention_ms } = records.disposal;
        if records.offsets.is_empty() && reason != Reason::TopicDeleted {
            return None;
        }
        let (mut state, now) = (self.state.lock(), self.uptime_ms());
        let changed = state.config_changes.get(&records.partition.topic_id);
        let entry = TrashEntry {
            id: EntryId(state.next_id),
            partition: records.partition,
            topic: records.topic.clone(),
            reason,
            offsets: records.offsets.clone(),
            original_start: records.offsets.start,
            log_end: records.log_end,
            last_epoch: records.last_epoch,
            bytes: 0,
            deleted_at: WallMs(unix_ms()),
            deleted_uptime_ms: now,
            retention_ms,
            follows_config_change: changed.is_some_and(|at| now.saturating_sub(*at) < ROUTINE_MS)
                || state.defaults.have_just_changed(now),
            follows_eviction: false,
            lacks_segments: false,
        };
        if let Some(purge) = state
            .policy
            .as_ref()
            .and_then(|policy| policy.purges.refusing(&entry))
        {
            // This replica has lagged. The records may stay in its first segment, or in the write-ahead log.
            state.purges.get_mut(&purge)?.repeat();
            return None;
        }
        state.next_id += 1 << INDEX_BITS;
        (retention_ms > 0).then_some(entry)
    }

    fn name_topic(&self, folder: &Path, topic: &str) -> io::Result<()> {
        if validate_topic_name(topic).is_ok() {
            self.storage
                .open(&folder.join(format!("{topic}{TOPIC_SUFFIX}")), true)?;
        }
        Ok(())
    }

    /// Creates an entry without segments. `None` if the records are to be destroyed.
    pub(crate) fn begin(&self, records: &DeletedRecords) -> Option<EntryId> {
        let entry = self.admit(records)?;
        let (id, folder) = (entry.id, self.folder(&entry));
        report(&folder, self.with_space(|| self.storage.create_dir(&folder)))?;
        report(&folder, self.name_topic(&folder, &entry.topic));
        self.state.lock().insert(entry);
        Some(id)
    }

    /// Prepares the entry for a whole log. The caller renames `log` to the entry's [folder](Self::folder), and then calls
    /// [`add_log`](Self::add_log).
    pub(crate) fn prepare_log(&self, records: &DeletedRecords, log: &Path) -> Option<TrashEntry> {
        let entry = self.admit(records)?;
        report(log, self.storage.create_dir(&self.path))?;
        // The log's `partition.metadata` names the topic, too, unless it is damaged.
        let _ = self.name_topic(log, &entry.topic);
        Some(entry)
    }

    pub(crate) fn add_log(&self, entry: TrashEntry) {
        let mut state = self.state.lock();
        state.unmeasured.push(entry.id);
        state.insert(entry);
    }

    /// The newest entry of a new log start that has passed some of these offsets, and that log start.
    pub(crate) fn start_entry(
        &self,
        partition: TopicIdPartition,
        offsets: &Range<Offset>,
    ) -> Option<(EntryId, Offset)> {
        let state = self.state.lock();
        let mut entries = state.contents.of(partition).map(|stored| &stored.entry);
        let entry = entries.rfind(|entry| {
            entry.reason == Reason::StartAdvanced
                && entry.original_start < offsets.end
                && offsets.start < entry.offsets.end
        })?;
        Some((entry.id, entry.offsets.end))
    }

    /// Moves a segment of the log in `dir` into the entry, or else destroys it. Removes its indexes.
    pub(crate) fn discard_segment(&self, entry: Option<EntryId>, dir: &Path, base: Offset) -> io::Result<()> {
        self.take_segment(entry, dir, base);
        destroy_segment(&*self.storage, dir, base)
    }

    /// Moves only the `.log` file. Returns `false` if it stays where it is.
    pub(crate) fn take_segment(&self, entry: Option<EntryId>, dir: &Path, base: Offset) -> bool {
        let path = SegmentFile::Log.path(dir, base);
        let Some(id) = entry else { return false };
        let taken = self.take_file(id, &path, base);
        // A segment that cannot be moved is destroyed, and its mark shows the gap.
        let belongs = match &taken {
            Ok(is_taken) => *is_taken,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
        if belongs && let Some(folder) = self.folder_of(id) {
            let _ = self.mark_segment(&folder, base);
        }
        report(&path, taken).unwrap_or(false)
    }

    fn take_file(&self, id: EntryId, path: &Path, base: Offset) -> io::Result<bool> {
        let size = self.storage.open(path, false)?.size()?;
        let state = self.state.lock();
        let stored = state
            .contents
            .get(id)
            .filter(|stored| !stored.segments.contains_key(&base));
        let Some(to) = stored.map(|stored| names::segment(&self.folder(&stored.entry), base)) else {
            return Ok(false);
        };
        drop(state);
        // If the entry is evicted meanwhile, this fails, or the file is removed with the folder.
        self.storage.rename(path, &to)?;
        let mut state = self.state.lock();
        self.record_segment(&mut state, id, base, size);
        state.cached.add(to, self.uptime_ms());
        Ok(true)
    }

    pub(super) fn record_segment(&self, state: &mut TrashState, id: EntryId, base: Offset, size: u64) {
        if let Some(stored) = state.contents.get_mut(id) {
            self.bytes.fetch_add(size, Ordering::Relaxed);
            self.bytes
                .fetch_sub(stored.segments.insert(base, size).unwrap_or(0), Ordering::Relaxed);
        }
    }

    /// Copies a segment from `position` on, without a sync, if the disk has spare space. Returns whether it has.
    /// [`add_tail`](Self::add_tail) follows once the entry has the later segments, so that a crash leaves no hole.
    pub(crate) fn copy_tail(&self, id: EntryId, file: &dyn StorageFile, position: u64, reserve: u64) -> bool {
        let Some(path) = self.folder_of(id).map(|folder| folder.join(PARTIAL_FILE)) else {
            return false;
        };
        let Some(end) = report(&path, file.size()).filter(|end| *end > position) else {
            return false;
        };
        let bytes = end - position;
        let copy = || -> io::Result<()> {
            if !self.has_room_for(bytes, reserve)? {
                return Err(io::Error::other("the disk has no spare space"));
            }
            copy_range(file, position..end, &*self.storage.open(&path, true)?)
        };
        let Err(error) = copy() else { return true };
        tracing::warn!(path = %path.display(), bytes, %error, "cannot keep truncated records in the trash");
        self.evicted_early_bytes.fetch_add(bytes, Ordering::Relaxed);
        let _ = destroy_file(&*self.storage, &path);
        false
    }

    pub(crate) fn add_tail(&self, id: EntryId, base: Offset) {
        if let Some(folder) = self.folder_of(id) {
            report(&folder, self.take_file(id, &folder.join(PARTIAL_FILE), base));
        }
    }

    pub(super) fn record_eviction(&self, id: EntryId) {
        if let Some(stored) = self.state.lock().contents.get_mut(id) {
            stored.entry.follows_eviction = true;
        }
    }

    pub(super) fn folder_of(&self, id: EntryId) -> Option<PathBuf> {
        self.state
            .lock()
            .contents
            .get(id)
            .map(|stored| self.folder(&stored.entry))
    }

    /// Lists the folders of whole logs, and of the entries of earlier processes.
    pub(crate) fn measure(&self) {
        // An entry stays in the list until it is measured, so that every caller waits for it.
        while !self.state.lock().unmeasured.is_empty() && !self.is_stopped.load(Ordering::Relaxed) {
            let _turn = self.turn.lock();
            let Some((at, id)) = self
                .state
                .lock()
                .unmeasured
                .iter()
                .copied()
                .enumerate()
                .next_back()
            else {
                return;
            };
            match self.folder_of(id).map(|folder| self.measure_entry(id, &folder)) {
                Some(Err(error)) if is_out_of_handles(&error) => return,
                Some(Err(error)) => {
                    tracing::warn!(entry = id.0, %error, "cannot read an entry of the trash");
                    self.set_lacks_segments(id, true);
                }
                _ => {}
            }
            self.state.lock().unmeasured.swap_remove(at);
        }
    }

    fn measure_entry(&self, id: EntryId, folder: &Path) -> io::Result<()> {
        let mut topic = None;
        let mut files = list_if_exists(&*self.storage, folder)?;
        let renamed = self.rename_segments(folder, &mut files);
        for file in files.iter().filter(|file| !file.is_dir) {
            let path = folder.join(&file.name);
            // A segment that could not be renamed cannot be read, but its bytes count.
            if let Some(base) =
                offset_of_name(&file.name, SEGMENT_EXTENSION).or(offset_of_name(&file.name, "log"))
            {
                let size = self.storage.open(&path, false).and_then(|file| file.size());
                let mut state = self.state.lock();
                ignore_missing(size.map(|size| self.record_segment(&mut state, id, base, size)))?;
                state.cached.add(path, self.uptime_ms());
            } else if let Some(name) = file.name.strip_suffix(TOPIC_SUFFIX) {
                topic = validate_topic_name(name).is_ok().then(|| Arc::<str>::from(name));
            } else if file.name == EVICTION_MARK {
                self.record_eviction(id);
            } else if offset_of_name(&file.name, SEGMENT_MARK).is_some() {
                if let Some(stored) = self.state.lock().contents.get_mut(id) {
                    stored.was_filled = true;
                }
            } else if file.name == PARTIAL_FILE || file.name.ends_with(TRASH_SUFFIX) {
                destroy_file(&*self.storage, &path)?;
            }
        }
        let _ = self.mark_segments(folder, &files);
        self.set_lacks_segments(id, !self.has_segments(id, folder, &files));
        if let Some(topic) = topic.or_else(|| read_topic_in(&*self.storage, folder))
            && let Some(stored) = self.state.lock().contents.get_mut(id)
        {
            stored.entry.topic = topic;
        }
        renamed
    }

    /// Gives the segments of a whole log their names in the trash, also in `files`.
    pub(super) fn rename_segments(&self, folder: &Path, files: &mut [DirEntry]) -> io::Result<()> {
        for file in files {
            if let Some(base) = offset_of_name(&file.name, "log") {
                self.storage
                    .rename(&folder.join(&file.name), &names::segment(folder, base))?;
                file.name = format!("{base:020}.{SEGMENT_EXTENSION}");
            }
        }
        Ok(())
    }
}

fn report<T>(path: &Path, outcome: io::Result<T>) -> Option<T> {
    if let Err(error) = &outcome
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot keep deleted records in the trash");
    }
    outcome.ok()
}
