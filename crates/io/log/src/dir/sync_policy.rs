//! Decides how a flush syncs: each dirty file by itself, or the whole file system at once. docs/concepts/durability.md
//! has measurements.

use std::time::Duration;

use crate::config::SyncMode;

/// Weight of the newest sample in a running estimate: an eighth.
const SHIFT: u32 = 3;
/// Up to this many files always get a sync each. A sync of the file system can take any time, since it also
/// writes what other processes have changed. With few files, each of them has many bytes or no client waits for it,
/// since small appends become durable in the write-ahead log.
pub(super) const FEW_FILES: usize = 16;
/// After this many rounds, the estimate for the unused method is halved, so that it is tried again.
const FORGET_ROUNDS: u32 = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SyncMethod {
    EachFile,
    FileSystem,
}

/// Running estimates, in nanoseconds.
#[derive(Debug)]
pub(crate) struct SyncPolicy {
    per_file: u64,
    file_system: u64,
    rounds: u32,
}

impl Default for SyncPolicy {
    /// Initial values, measured on an idle NVMe-like disk.
    fn default() -> Self {
        SyncPolicy {
            per_file: 50_000,
            file_system: 300_000,
            rounds: 0,
        }
    }
}

impl SyncPolicy {
    pub(crate) fn choose(&self, mode: SyncMode, files: usize) -> SyncMethod {
        match mode {
            SyncMode::Auto => {}
            SyncMode::EachFile => return SyncMethod::EachFile,
            SyncMode::FileSystem => return SyncMethod::FileSystem,
        }
        let each = self.per_file.saturating_mul(files as u64);
        if files <= FEW_FILES || each <= self.file_system {
            SyncMethod::EachFile
        } else {
            SyncMethod::FileSystem
        }
    }

    pub(crate) fn learn(&mut self, method: SyncMethod, files: usize, took: Duration) {
        // Files are synced concurrently, so the time for a few says nothing about many.
        if files <= FEW_FILES {
            return;
        }
        let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX >> 8);
        let mix = |old: u64, new: u64| (old - (old >> SHIFT)).saturating_add(new >> SHIFT).max(1_000);
        self.rounds = self.rounds.wrapping_add(1);
        let forget = self.rounds.is_multiple_of(FORGET_ROUNDS);
        match method {
            SyncMethod::EachFile => {
                self.per_file = mix(self.per_file, took / files as u64);
                self.file_system >>= u32::from(forget);
            }
            SyncMethod::FileSystem => {
                self.file_system = mix(self.file_system, took);
                self.per_file >>= u32::from(forget);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheaper_method_is_chosen() {
        let mut policy = SyncPolicy::default();
        assert_eq!(policy.choose(SyncMode::Auto, FEW_FILES), SyncMethod::EachFile);
        assert_eq!(policy.choose(SyncMode::Auto, 30), SyncMethod::FileSystem);
        // Another process fills the file system.
        for _ in 0..20 {
            policy.learn(SyncMethod::FileSystem, 30, Duration::from_millis(80));
        }
        assert_eq!(policy.choose(SyncMode::Auto, 30), SyncMethod::EachFile);
        assert_eq!(policy.choose(SyncMode::Auto, 3_000), SyncMethod::FileSystem);
        // The other process stops. The slower method is tried again eventually.
        let tried = (0..2_000).any(|_| {
            policy.learn(SyncMethod::EachFile, 30, Duration::from_millis(6));
            policy.choose(SyncMode::Auto, 30) == SyncMethod::FileSystem
        });
        assert!(tried);
    }

    #[test]
    fn slow_syncs_of_single_files_do_not_count_against_concurrent_ones() {
        let mut policy = SyncPolicy::default();
        for _ in 0..20 {
            policy.learn(SyncMethod::EachFile, 1, Duration::from_millis(2));
            policy.learn(SyncMethod::FileSystem, 64, Duration::from_millis(80));
        }
        assert_eq!(policy.choose(SyncMode::Auto, 64), SyncMethod::EachFile);
    }
}
