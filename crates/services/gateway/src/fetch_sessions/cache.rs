//! Stores sessions by id, within a number of slots and a budget of bytes. No operation visits all sessions.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use strom_locks::Mutex;
use strom_types::Mono;
use uuid::Uuid;

/// A new session may evict one that has been idle for this long (`min.incremental.fetch.session.eviction.ms`).
pub(super) const EVICTABLE_AFTER: Duration = Duration::from_secs(120);
const SHARDS: usize = 64;

pub(super) struct SessionCache<T> {
    shards: [Mutex<Shard<T>>; SHARDS],
    bytes_max: usize,
    /// Fetches of a session whose size stays the same do not take this lock. No other lock is taken under it.
    usage: Mutex<Usage>,
}

struct Usage {
    sessions: usize,
    bytes: usize,
    /// No session is evictable before this time, so a full cache refuses new ones without a search.
    evictable_from: Mono,
}

struct Shard<T> {
    slots: HashMap<i32, Slot<T>>,
    by_last_use: BTreeSet<(Mono, i32)>,
}

struct Slot<T> {
    session: T,
    bytes: usize,
    last_used: Mono,
}

impl<T> SessionCache<T> {
    pub(super) fn new(bytes_max: usize) -> Self {
        let shard = |_| {
            Mutex::new(Shard {
                slots: HashMap::new(),
                by_last_use: BTreeSet::new(),
            })
        };
        SessionCache {
            shards: std::array::from_fn(shard),
            bytes_max,
            usage: Mutex::new(Usage {
                sessions: 0,
                bytes: 0,
                evictable_from: Mono(0),
            }),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.usage.lock().sessions
    }

    fn shard(&self, id: i32) -> &Mutex<Shard<T>> {
        let [low, ..] = id.to_le_bytes();
        &self.shards[usize::from(low) % SHARDS]
    }

    /// Returns the new session's id, which is positive. Returns `None` if evicting idle sessions does not make room.
    pub(super) fn insert(
        &self,
        now: Mono,
        slots_max: usize,
        bytes: usize,
        create: impl FnOnce() -> T,
    ) -> Option<i32> {
        while !self.reserve(slots_max, bytes) {
            if bytes > self.bytes_max || !self.evict_idle(now) {
                return None;
            }
        }
        let slot = Slot {
            session: create(),
            bytes,
            last_used: now,
        };
        loop {
            let [a, b, c, d, ..] = Uuid::new_v4().into_bytes();
            let id = i32::from_be_bytes([a & 0x7f, b, c, d]);
            let mut shard = self.shard(id).lock();
            if id > 0 && !shard.slots.contains_key(&id) {
                shard.by_last_use.insert((now, id));
                shard.slots.insert(id, slot);
                return Some(id);
            }
        }
    }

    pub(super) fn with<R>(&self, id: i32, access: impl FnOnce(&mut T) -> R) -> Option<R> {
        let mut shard = self.shard(id).lock();
        shard.slots.get_mut(&id).map(|slot| access(&mut slot.session))
    }

    /// Records a use of the session, and its new size. Returns `false` if it is gone, or is removed now because it has
    /// outgrown the budget.
    pub(super) fn renew(&self, id: i32, now: Mono, bytes: usize) -> bool {
        let mut shard = self.shard(id).lock();
        let Shard { slots, by_last_use } = &mut *shard;
        let Some(slot) = slots.get_mut(&id) else {
            return false;
        };
        if slot.bytes != bytes && !self.resize(slot.bytes, bytes) {
            self.remove_from(&mut shard, id);
            return false;
        }
        by_last_use.remove(&(slot.last_used, id));
        by_last_use.insert((now, id));
        (slot.bytes, slot.last_used) = (bytes, now);
        true
    }

    pub(super) fn remove(&self, id: i32) {
        if id > 0 {
            self.remove_from(&mut self.shard(id).lock(), id);
        }
    }

    fn remove_from(&self, shard: &mut Shard<T>, id: i32) {
        if let Some(slot) = shard.slots.remove(&id) {
            shard.by_last_use.remove(&(slot.last_used, id));
            let mut usage = self.usage.lock();
            usage.sessions -= 1;
            usage.bytes -= slot.bytes;
        }
    }

    fn reserve(&self, slots_max: usize, bytes: usize) -> bool {
        let mut usage = self.usage.lock();
        let fits = usage.sessions < slots_max && bytes <= self.bytes_max - usage.bytes;
        if fits {
            usage.sessions += 1;
            usage.bytes += bytes;
        }
        fits
    }

    fn resize(&self, from: usize, to: usize) -> bool {
        let mut usage = self.usage.lock();
        let others = usage.bytes - from;
        let fits = to <= self.bytes_max - others;
        if fits {
            usage.bytes = others + to;
        }
        fits
    }

    /// Removes a session that has been idle for long enough, if there is one.
    fn evict_idle(&self, now: Mono) -> bool {
        if now < self.usage.lock().evictable_from {
            return false;
        }
        let mut oldest = now;
        for shard in &self.shards {
            let mut shard = shard.lock();
            let Some(&(last_used, id)) = shard.by_last_use.first() else {
                continue;
            };
            if now.since(last_used) >= EVICTABLE_AFTER {
                self.remove_from(&mut shard, id);
                return true;
            }
            oldest = oldest.min(last_used);
        }
        self.usage.lock().evictable_from = oldest + EVICTABLE_AFTER;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_idle_sessions_are_evicted_for_slots_or_bytes() {
        let cache = SessionCache::new(100);
        let insert = |now, slots_max, bytes| cache.insert(now, slots_max, bytes, || ());
        let [first, second, used] = [(); 3].map(|()| insert(Mono(0), 3, 30).unwrap());
        assert_eq!((insert(Mono(0), 3, 1), insert(Mono(0), 4, 11)), (None, None));
        let later = Mono(0) + EVICTABLE_AFTER;
        assert!(cache.renew(used, later, 30));
        assert_eq!(
            (insert(later, 3, 101), cache.len()),
            (None, 3),
            "it could never fit"
        );
        assert!(insert(later, 3, 70).is_some());
        let exists = |id| cache.with(id, |_| ()).is_some();
        assert_eq!([first, second, used].map(exists), [false, false, true]);
        assert!(!cache.renew(used, later, 31));
        assert_eq!(cache.len(), 1);
        assert_eq!(cache.usage.lock().bytes, 70);
    }

    /// Any search would wait for the locks forever.
    #[test]
    fn a_full_cache_refuses_a_session_without_a_search() {
        let cache = SessionCache::new(usize::MAX);
        let insert = |now| cache.insert(now, 500, 1, || ());
        assert_eq!((0..501).filter_map(|_| insert(Mono(0))).count(), 500);
        let locked = Vec::from_iter(cache.shards.iter().map(Mutex::lock));
        assert!(locked.iter().all(|shard| shard.slots.len() < 100));
        assert_eq!(insert(Mono(0) + EVICTABLE_AFTER / 2), None);
    }
}
