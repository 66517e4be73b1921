//! The trash's part in a purge: it remembers the purge, and removes its records from the entries. `dir/purging.rs` removes
//! them from all other files.

use std::collections::HashSet;
use std::io;

use bytes::Bytes;
use strom_records::{Batch, MAX_STORED_BATCH_BYTES, RetainedRecords, retain_records, without_records};
use strom_trash::purges::{PurgeScope, PurgeScopes, may_copy};
use strom_trash::{EntryId, TrashEntry};
use strom_types::{Offset, TopicIdPartition};

use super::destruction::destroy_dir;
use super::reading::{READ_BYTES, next_batch};
use super::{Trash, TrashState, list_if_exists, names, unix_ms};
use crate::batch_reader::BatchReader;
use crate::storage::{DirEntry, StorageFile, write_all_at};

/// Number of finished purges that are remembered although the metadata lacks them. Older metadata may have them.
const PAST_PURGES_MAX: usize = 1_000;
/// The delete horizon for tombstones that have none. Their first compaction replaces it.
const HORIZON_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct PurgeProgress {
    pub(crate) scope: PurgeScope,
    is_done: bool,
    /// Only unopened or damaged logs are left.
    is_deferred: bool,
    /// `is_done` on the disk.
    stored: Option<bool>,
    /// How often more records have appeared. An attempt that began earlier has missed them.
    pub(crate) repeats: u64,
}

impl PurgeProgress {
    pub(super) fn new(scope: PurgeScope, stored: Option<bool>) -> Self {
        PurgeProgress {
            scope,
            is_done: stored == Some(true),
            is_deferred: false,
            stored,
            repeats: 0,
        }
    }

    pub(super) fn repeat(&mut self) {
        self.is_done = false;
        self.is_deferred = false;
        self.repeats += 1;
    }
}

impl TrashState {
    pub(super) fn pending_scopes(&self) -> PurgeScopes {
        let pending = self.purges.values().filter(|purge| !purge.is_done);
        PurgeScopes::new(pending.map(|purge| purge.scope))
    }

    fn forget_past_purges(&mut self) {
        let Some(policy) = &self.policy else { return };
        let current: HashSet<_> = policy.purges.scopes(EntryId(0)).map(|scope| scope.id).collect();
        let is_past = |purge: &&PurgeProgress| purge.is_done && !current.contains(&purge.scope.id);
        let mut past: Vec<_> = self
            .purges
            .values()
            .filter(is_past)
            .map(|purge| purge.scope)
            .collect();
        past.sort_by_key(|scope| scope.before);
        for scope in past.iter().rev().skip(PAST_PURGES_MAX) {
            self.purges.remove(&scope.id);
            self.leftovers.push(DirEntry {
                name: names::purge(scope, true),
                is_dir: false,
            });
        }
    }
}

impl Trash {
    pub(crate) fn unfinished_purges(&self) -> Vec<PurgeProgress> {
        self.state
            .lock()
            .purges
            .values()
            .filter(|purge| !purge.is_done && !purge.is_deferred)
            .copied()
            .collect()
    }

    /// The directory's next sync makes this durable.
    pub(crate) fn store_purge(&self, scope: &PurgeScope, is_done: bool) -> io::Result<()> {
        let stored = self
            .state
            .lock()
            .purges
            .get(&scope.id)
            .and_then(|purge| purge.stored);
        if stored != Some(is_done) {
            self.set_marker(
                stored.map(|old| names::purge(scope, old)),
                &names::purge(scope, is_done),
            )?;
            self.state
                .lock()
                .purges
                .entry(scope.id)
                .and_modify(|purge| purge.stored = Some(is_done));
        }
        Ok(())
    }

    /// Called once the removals of an attempt are durable. The purges that cover a `skipped` log are deferred.
    pub(crate) fn finish_purges(
        &self,
        attempts: &[PurgeProgress],
        skipped: &[TopicIdPartition],
    ) -> io::Result<()> {
        let topics: HashSet<_> = skipped.iter().flat_map(|id| [None, Some(id.topic_id)]).collect();
        self.state.lock().awaited_logs.extend(skipped);
        for attempt in attempts {
            let is_done = !topics.contains(&attempt.scope.topic);
            self.store_purge(&attempt.scope, is_done)?;
            if let Some(purge) = self.state.lock().purges.get_mut(&attempt.scope.id)
                && purge.repeats == attempt.repeats
            {
                (purge.is_done, purge.is_deferred) = (is_done, !is_done);
            }
        }
        self.state.lock().forget_past_purges();
        Ok(())
    }

    pub(crate) fn awaited_logs(&self) -> Vec<TopicIdPartition> {
        self.state.lock().awaited_logs.iter().copied().collect()
    }

    /// The logs whose purge waits for disk space.
    pub fn logs_without_room(&self) -> Vec<TopicIdPartition> {
        self.state.lock().logs_without_room.clone()
    }

    pub(crate) fn set_logs_without_room(&self, logs: Vec<TopicIdPartition>) {
        self.state.lock().logs_without_room = logs;
    }

    pub(crate) fn resume_purges(&self) {
        let mut state = self.state.lock();
        state.awaited_logs.clear();
        for purge in state.purges.values_mut() {
            purge.is_deferred = false;
        }
    }

    /// `None` if the metadata has no purge.
    pub(crate) fn current_purges(&self) -> Option<PurgeScopes> {
        let purges = self.state.lock().policy.as_ref()?.purges.clone();
        let scopes = Vec::from_iter(purges.scopes(EntryId(0)));
        (!scopes.is_empty()).then(|| PurgeScopes::new(scopes))
    }

    /// Also removes folders that this process does not know.
    pub(crate) fn remove_purged(&self, scopes: &PurgeScopes) -> io::Result<()> {
        let is_purged = |entry: &TrashEntry| scopes.removes(entry);
        let known = Vec::from_iter(
            self.state
                .lock()
                .contents
                .all()
                .filter(|stored| is_purged(&stored.entry))
                .map(|stored| stored.entry.id),
        );
        for id in known {
            self.remove_entry(id);
        }
        self.state.lock().forget_evicted_cuts(|cut| {
            scopes
                .covering(cut.partition.topic_id)
                .any(|scope| cut.entry < scope.before)
        });
        for found in list_if_exists(&*self.storage, &self.path)? {
            if found.is_dir && names::parse_entry(&found.name).as_ref().is_some_and(is_purged) {
                destroy_dir(&*self.storage, &self.path.join(found.name))?;
            }
        }
        self.remove_leftovers()
    }

    /// No entry of the partition needs a record below this offset.
    pub(crate) fn first_needed(&self, partition: TopicIdPartition) -> Offset {
        let state = self.state.lock();
        let starts = state
            .contents
            .of(partition)
            .map(|stored| stored.entry.original_start);
        starts.min().unwrap_or(Offset::MAX)
    }

    /// A log's first segment may have entered the trash after the purge, before its purged records were erased.
    /// Returns the partitions that wait for disk space.
    pub(crate) fn erase_from_later_entries(
        &self,
        scopes: &PurgeScopes,
        reserve: u64,
    ) -> io::Result<Vec<TopicIdPartition>> {
        self.measure();
        let mut without_room = Vec::new();
        let partitions = self.state.lock().contents.partitions();
        for partition in partitions.into_iter().filter(|id| scopes.covers(id.topic_id)) {
            let floor = self.first_needed(partition);
            let mut segments = Vec::new();
            for stored in self.state.lock().contents.of(partition) {
                segments.extend(
                    stored
                        .segments
                        .range(..floor)
                        .map(|(base, _)| (stored.entry.id, *base)),
                );
            }
            for (id, base) in segments {
                match self.rewrite_segment(id, base, floor, reserve) {
                    Ok(true) => {}
                    Ok(false) => without_room.push(partition),
                    Err(error) => {
                        tracing::warn!(%partition, %error, "removing an entry of the trash whose purged records cannot be erased");
                        self.remove_entry(id);
                    }
                }
            }
        }
        self.state.lock().logs_without_room.extend(&without_room);
        self.remove_leftovers().map(|()| without_room)
    }

    /// Returns `false` if the copy would take space that appends may need.
    fn rewrite_segment(&self, id: EntryId, base: Offset, floor: Offset, reserve: u64) -> io::Result<bool> {
        let _turn = self.turn.lock();
        let Some(folder) = self.folder_of(id) else {
            return Ok(true);
        };
        let path = names::segment(&folder, base);
        // The next start removes a file with this name.
        let staged = path.with_extension("deleted");
        let old = self.storage.open(&path, false)?;
        if !has_records_below(&*old, floor)? {
            return Ok(true);
        }
        // Nothing is evicted during the copy, so the trash does not count as free.
        if !may_copy(old.size()?, self.storage.available_bytes().unwrap_or(0), reserve) {
            return Ok(false);
        }
        let new = self.storage.open(&staged, true)?;
        let (mut batches, mut size) = (BatchReader::new(0..old.size()?, READ_BYTES), 0);
        while let Some(batch) = next_batch(&mut batches, &*old)? {
            let bytes = without_records_below(&batch, floor)?.unwrap_or(batch.bytes);
            write_all_at(&*new, &bytes, size)?;
            size += bytes.len() as u64;
        }
        new.sync_data()?;
        self.storage.rename(&staged, &path)?;
        self.record_segment(&mut self.state.lock(), id, base, size);
        Ok(true)
    }
}

fn has_records_below(file: &dyn StorageFile, floor: Offset) -> io::Result<bool> {
    let mut batches = BatchReader::new(0..file.size()?, READ_BYTES);
    while let Some(batch) = next_batch(&mut batches, file)?.filter(|batch| batch.header.base_offset < floor) {
        if without_records_below(&batch, floor)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `None` if the batch does not change. Headers and markers stay, because producers and epochs are rebuilt from them.
pub(crate) fn without_records_below(batch: &Batch, floor: Offset) -> io::Result<Option<Bytes>> {
    let header = &batch.header;
    if header.base_offset >= floor || header.is_control() || header.record_count == 0 {
        return Ok(None);
    }
    if header.next_offset() > floor {
        let horizon = header
            .delete_horizon_ms()
            .unwrap_or_else(|| unix_ms().saturating_add(HORIZON_MS));
        let filtered = retain_records(batch, horizon, MAX_STORED_BATCH_BYTES, |record| {
            record.offset >= floor
        });
        match filtered.map_err(io::Error::other)?.retained {
            RetainedRecords::Whole => return Ok(None),
            RetainedRecords::Part(bytes) => return Ok(Some(bytes)),
            RetainedRecords::Nothing => {}
        }
    }
    without_records(header).map(Some).map_err(io::Error::other)
}
