//! Keeps recently written bytes in memory, with one limit for all logs of a directory.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::{Duration, Instant};

use strom_locks::Mutex;
use strom_types::Offset;

use crate::log::Log;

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

    /// Evicts what is over the limit or too old.
    pub(crate) fn trim(&self) {
        let now = Instant::now();
        let mut gone = Vec::new();
        {
            let mut rounds = self.rounds.lock();
            while let Some(oldest) = rounds.entries.front() {
                if rounds.bytes <= self.bytes_max && now.duration_since(oldest.at) < self.age_max {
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
