//! Removes entries from the trash: in the background, or at once if a write finds the disk full.

use std::io;
use std::sync::atomic::Ordering;

use strom_trash::EntryId;
use strom_trash::eviction::{Eviction, EvictionGoal, ROUTINE_MS, RankedEntry, SpareSpace};
use strom_types::{Offset, TopicIdPartition};

use super::destruction::{destroy_dir, destroy_file, destroy_trashed_segment};
use super::{Trash, names};
use crate::error::is_disk_full;
use crate::partition_dirs::TRASH_SUFFIX;
use crate::storage::DirEntry;

/// Entries become routine, and the uptime is stored, at least this often.
const CHECK_EVERY_MS: u64 = 30_000;
/// A check visits all entries. So it is followed by a pause of a millisecond for this many.
const ENTRIES_PER_PAUSE_MS: u64 = 5;
/// A write that finds the disk full evicts this much at a time, or a sixteenth of a small trash.
const RECLAIM_BYTES: u64 = 16 << 20;
/// A controller on the same disk needs some room to start, whatever the reserve.
const STARTING_RESERVE_MIN: u64 = 2 << 20;

impl Trash {
    fn space(&self, reserve: u64) -> io::Result<SpareSpace> {
        Ok(SpareSpace {
            capacity: self.storage.capacity_bytes()?,
            available: self.storage.available_bytes()?,
            reserve,
        })
    }

    fn surplus_entries(&self, space: Option<SpareSpace>) -> usize {
        let inodes = self.storage.inodes().map(|(available, capacity)| SpareSpace {
            capacity,
            available,
            reserve: 0,
        });
        let is_full = space.is_some_and(|space| space.is_full(self.bytes()));
        self.state.lock().contents.surplus_entries(inodes.ok(), is_full)
    }

    /// Whether a new file leaves the reserve alone, and could stay once all older entries are evicted.
    pub(super) fn has_room_for(&self, bytes: u64, reserve: u64) -> io::Result<bool> {
        let space = self.space(reserve)?;
        Ok(space.available.checked_sub(bytes).is_some_and(|left| {
            let available = left.saturating_add(self.free_bytes());
            left >= reserve && SpareSpace { available, ..space }.excess(bytes) == 0
        }))
    }

    /// Repeats an operation that finds the disk full, for as long as the trash can give up space.
    pub(crate) fn with_space<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            let had_bytes = self.bytes() > 0;
            match act() {
                // Another thread may be evicting the last segment.
                Err(error)
                    if is_disk_full(&error) && (self.reclaim() || (had_bytes && self.bytes() == 0)) => {}
                done => return done,
            }
        }
    }

    /// Evicts until the disk has this many free bytes, or the trash is empty.
    pub(crate) fn make_room(&self, bytes: u64) -> io::Result<()> {
        self.measure();
        let goal = EvictionGoal {
            bytes: bytes.saturating_sub(self.storage.available_bytes()?),
            ..EvictionGoal::default()
        };
        self.evict(&goal);
        Ok(())
    }

    fn reclaim(&self) -> bool {
        self.measure();
        let bytes = (self.bytes() / 16).clamp(1, RECLAIM_BYTES);
        let goal = EvictionGoal {
            bytes,
            ..EvictionGoal::default()
        };
        let has_evicted = self.evict(&goal)
            || self.evict(&EvictionGoal {
                bytes: 1,
                ignores_pins: true,
                ..goal
            });
        drop(self.turn.lock());
        has_evicted
    }

    /// One round of the background work. `log_end` is called without a lock.
    pub(crate) fn maintain(&self, reserve: u64, log_end: &dyn Fn(TopicIdPartition) -> Option<Offset>) {
        self.measure();
        // Until then, a restore may need any entry.
        let has_all_pins = self.has_all_pins.load(Ordering::Acquire);
        let now = self.uptime_ms();
        let (policy, count, is_due) = {
            let state = self.state.lock();
            (
                state.policy.clone(),
                state.contents.all().len(),
                state.next_check_ms <= now,
            )
        };
        let is_enabled = policy.as_ref().is_some_and(|policy| policy.is_enabled);
        if is_enabled {
            self.store_defaults(now);
        }
        if has_all_pins && count > 0 {
            self.store_reserve(reserve);
        }
        let reserve = if has_all_pins {
            reserve
        } else {
            self.starting_reserve(reserve)
        };
        let space = (is_enabled || count > 0)
            .then(|| self.space(reserve))
            .and_then(Result::ok);
        let lacks_room = is_enabled && space.is_some_and(|space| space.shortage() > self.bytes());
        self.lacks_room.store(lacks_room, Ordering::Relaxed);
        let goal = EvictionGoal {
            uptime_ms: policy.as_ref().map(|_| now),
            is_paused: policy.is_some_and(|policy| policy.is_paused),
            bytes: space.map_or(0, |space| space.excess_with_margin(self.free_bytes())),
            entries: if count > 0 { self.surplus_entries(space) } else { 0 },
            ignores_pins: false,
        };
        if has_all_pins && (is_due || goal.bytes > 0 || goal.entries > 0) {
            let partitions = self.state.lock().contents.partitions();
            for (partition, end) in partitions.into_iter().filter_map(|id| Some((id, log_end(id)?))) {
                self.state.lock().contents.set_log_end(partition, end);
            }
            self.schedule_check(now);
            self.state
                .lock()
                .forget_evicted_cuts(|cut| cut.has_expired(&goal));
            if let Err(error) = self.remove_leftovers() {
                tracing::warn!(path = %self.path.display(), %error, "cannot remove a file from the trash");
            }
            self.evict(&goal);
            self.store_uptime(CHECK_EVERY_MS);
        }
        // Appends count pinned segments as free. Other processes on the disk rely on the reserve.
        if self.bytes() > 0
            && (!has_all_pins || self.free_bytes() == 0)
            && self
                .space(reserve)
                .is_ok_and(|space| space.available < reserve / 2)
        {
            self.reclaim();
        }
        self.drop_cached_pages();
    }

    /// The reserve to keep until the pins are known. A higher one than before would evict the source of a running restore.
    pub(crate) fn starting_reserve(&self, configured: u64) -> u64 {
        let stored = self.state.lock().stored_reserve;
        stored.map_or(configured, |stored| {
            stored.max(STARTING_RESERVE_MIN).min(configured)
        })
    }

    fn store_reserve(&self, reserve: u64) {
        let stored = self.state.lock().stored_reserve;
        if stored != Some(reserve)
            && self
                .set_marker(stored.map(names::reserve), &names::reserve(reserve))
                .is_ok()
        {
            self.state.lock().stored_reserve = Some(reserve);
        }
    }

    fn schedule_check(&self, now: u64) {
        let state = &mut *self.state.lock();
        state
            .config_changes
            .retain(|_, at| now.saturating_sub(*at) < ROUTINE_MS);
        let ranked = state.contents.ranked(..);
        let deadlines = ranked
            .iter()
            .map(RankedEntry::deadline_ms)
            .filter(|deadline| *deadline > now);
        let next = deadlines.fold(now.saturating_add(CHECK_EVERY_MS), u64::min);
        state.next_check_ms = next.max(now.saturating_add(ranked.len() as u64 / ENTRIES_PER_PAUSE_MS));
    }

    fn drop_cached_pages(&self) {
        let paths = self.state.lock().cached.take_due(self.uptime_ms());
        for file in paths
            .iter()
            .filter_map(|path| self.storage.open(path, false).ok())
        {
            file.drop_from_page_cache(0..file.size().unwrap_or(0));
        }
    }

    /// Does nothing unless the stored uptime is older than `age_ms`. If it is lost, entries only stay longer.
    pub(crate) fn store_uptime(&self, age_ms: u64) {
        let (state, now) = (self.state.lock(), self.uptime_ms());
        let (stored, count) = (
            state.stored_uptime_ms,
            state.contents.all().len() + state.evicted_cuts.len(),
        );
        drop(state);
        if count > 0
            && now.saturating_sub(stored.unwrap_or(0)) > age_ms
            && self
                .set_marker(stored.map(names::uptime), &names::uptime(now))
                .is_ok()
        {
            self.state.lock().stored_uptime_ms = Some(now);
        }
    }

    /// Ends long background work early, because the directory closes.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Returns whether there was anything to evict.
    fn evict(&self, goal: &EvictionGoal) -> bool {
        let evictions = self.state.lock().contents.evictions(goal);
        let mut early_bytes = 0;
        for eviction in &evictions {
            // A restore may have begun meanwhile.
            if goal.ignores_pins || !self.state.lock().contents.is_pinned(eviction) {
                let bytes = self.remember_gap(eviction, || self.carry_out(eviction));
                early_bytes += if eviction.is_early { bytes } else { 0 };
            }
            if self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
        }
        if early_bytes > 0 {
            self.evicted_early_bytes.fetch_add(early_bytes, Ordering::Relaxed);
            tracing::info!(path = %self.path.display(), bytes = early_bytes, "removed records from the trash early, to make room");
        }
        !evictions.is_empty()
    }

    /// Returns the number of removed bytes.
    fn carry_out(&self, eviction: &Eviction) -> u64 {
        let Some(base) = eviction.segment else {
            return self.remove_entry(eviction.entry);
        };
        let _turn = self.turn.lock();
        let taken = (self.state.lock().contents.get_mut(eviction.entry))
            .and_then(|stored| Some((stored.segments.remove(&base)?, self.folder(&stored.entry))));
        let Some((bytes, folder)) = taken else {
            return 0;
        };
        if let Err(error) = destroy_trashed_segment(&*self.storage, &folder, base) {
            tracing::warn!(path = %folder.display(), %error, "cannot remove a segment from the trash");
        }
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        bytes
    }

    /// Returns the number of removed bytes.
    pub(super) fn remove_entry(&self, id: EntryId) -> u64 {
        let _turn = self.turn.lock();
        let Some(stored) = self.state.lock().contents.remove(id) else {
            return 0;
        };
        self.state.lock().cursors.remove(&id);
        // After a crash, a folder that lacks some files must not be taken for an entry.
        let mut name = format!("{}{TRASH_SUFFIX}", id.0);
        if self
            .storage
            .rename(&self.folder(&stored.entry), &self.path.join(&name))
            .is_err()
        {
            name = names::entry(&stored.entry);
        }
        if destroy_dir(&*self.storage, &self.path.join(&name)).is_err() {
            self.state.lock().leftovers.push(DirEntry { name, is_dir: true });
        }
        let bytes = stored.segments.values().sum();
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        bytes
    }

    /// Those that cannot be removed are tried again at the next call.
    pub(super) fn remove_leftovers(&self) -> io::Result<()> {
        let _turn = self.turn.lock();
        let leftovers = std::mem::take(&mut self.state.lock().leftovers);
        let mut outcome = Ok(());
        for leftover in leftovers {
            let destroy = if leftover.is_dir {
                destroy_dir
            } else {
                destroy_file
            };
            if let Err(error) = destroy(&*self.storage, &self.path.join(&leftover.name)) {
                self.state.lock().leftovers.push(leftover);
                outcome = Err(error);
            }
        }
        outcome
    }
}
