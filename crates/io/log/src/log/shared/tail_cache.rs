//! Keeps recently written bytes in memory, with one limit for all logs of a directory.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::{Duration, Instant};

use strom_locks::Mutex;
use strom_types::Offset;

use crate::log::Log;

/// Beyond this size, the cache keeps only records that replicas and current consumers may not have read yet. Older ones
/// are cheap to send from the page cache.
const SMALL_BYTES: usize = 32 << 20;
/// Time for a few syncs of a slow disk, and for the fetches that follow them.
const UNREAD_AGE_MAX: Duration = Duration::from_millis(50);

/// The written batches that are still in the tails of the logs, oldest first.
pub(crate) struct TailCache {
    rounds: Mutex<Rounds>,
    bytes_max: usize,
    age_max: Duration,
}

#[derive(Default)]
struct Rounds {
    entries: VecDeque<TailEntry>,
    bytes: usize,
}

struct TailEntry {
    log: Weak<Log>,
    end: Offset,
    bytes: usize,
    at: Instant,
}

impl TailCache {
    pub(crate) fn new(bytes_max: usize, age_max: Duration) -> Self {
        TailCache {
            rounds: Mutex::default(),
            bytes_max,
            age_max,
        }
    }

    pub(crate) fn add(&self, log: Weak<Log>, end: Offset, bytes: usize) {
        let mut rounds = self.rounds.lock();
        rounds.bytes += bytes;
        rounds.entries.push_back(TailEntry {
            log,
            end,
            bytes,
            at: Instant::now(),
        });
        drop(rounds);
        self.trim();
    }

    /// Whether a cache of `bytes` keeps an entry of this age.
    fn keeps(&self, bytes: usize, age: Duration) -> bool {
        bytes <= self.bytes_max && age < self.age_max && (bytes <= SMALL_BYTES || age < UNREAD_AGE_MAX)
    }

    /// Evicts what is over the limit or too old.
    pub(crate) fn trim(&self) {
        let now = Instant::now();
        let mut gone = Vec::new();
        {
            let mut rounds = self.rounds.lock();
            while let Some(oldest) = rounds.entries.front() {
                if self.keeps(rounds.bytes, now.duration_since(oldest.at)) {
                    break;
                }
                rounds.bytes -= oldest.bytes;
                gone.extend(rounds.entries.pop_front());
            }
        }
        for entry in gone {
            if let Some(log) = entry.log.upgrade() {
                log.evict_tail(entry.end);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_high_write_rate_fills_a_large_cache() {
        let cache = TailCache::new(1 << 30, Duration::from_secs(2));
        let keeps = |(mib, ms): (usize, u64)| cache.keeps(mib << 20, Duration::from_millis(ms));
        assert_eq!([(32, 1_999), (1_024, 49)].map(keeps), [true; 2]);
        assert_eq!([(1, 2_000), (33, 50), (1_025, 0)].map(keeps), [false; 3]);
    }
}
