//! The segments of the trash that may still be in the page cache, and when to drop their pages.

use std::path::PathBuf;

/// Dropping pages starts to write the dirty ones, all at once, and syncs wait behind them. After this time, Linux has
/// written them by itself (`vm.dirty_expire_centisecs`). Segments that are purged earlier are never written.
const DROP_AFTER_MS: u64 = 60_000;

#[derive(Default)]
pub(super) struct CachedSegments {
    /// With the uptime at which each entered the trash, oldest first.
    paths: Vec<(u64, PathBuf)>,
}

impl CachedSegments {
    pub(super) fn add(&mut self, path: PathBuf, uptime_ms: u64) {
        self.paths.push((uptime_ms, path));
    }

    pub(super) fn take_due(&mut self, uptime_ms: u64) -> Vec<PathBuf> {
        let is_due = |(added, _): &(u64, PathBuf)| uptime_ms.saturating_sub(*added) >= DROP_AFTER_MS;
        let due = self.paths.partition_point(is_due);
        self.paths.drain(..due).map(|(_, path)| path).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_dropped_once_and_only_after_the_kernel_has_written_them() {
        let mut cached = CachedSegments::default();
        cached.add("first".into(), 1_000);
        cached.add("second".into(), 2_000);
        assert!(cached.take_due(DROP_AFTER_MS).is_empty());
        assert_eq!(cached.take_due(DROP_AFTER_MS + 1_000), [PathBuf::from("first")]);
        assert_eq!(cached.take_due(u64::MAX), [PathBuf::from("second")]);
    }
}
