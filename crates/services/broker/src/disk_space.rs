//! Total and free space of a disk.

use strom_log::LogDir;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) total_bytes: i64,
    pub(crate) usable_bytes: i64,
    /// Blocks that are reserved for root are neither used nor usable.
    pub(crate) used_bytes: i64,
}

impl DiskSpace {
    /// Space of the file system that contains the directory. `None` if it cannot be read.
    pub(crate) fn of(dir: &LogDir) -> Option<Self> {
        let stat = rustix::fs::statvfs(dir.path()).ok()?;
        let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(stat.f_frsize)).unwrap_or(i64::MAX);
        let space = DiskSpace {
            total_bytes: bytes(stat.f_blocks),
            usable_bytes: bytes(stat.f_bavail),
            used_bytes: bytes(stat.f_blocks.saturating_sub(stat.f_bfree)),
        };
        Some(space.without_trash(dir.trash().free_bytes()))
    }

    /// The trash counts as free, because it gives its space up before a write fails.
    fn without_trash(self, trash_bytes: u64) -> Self {
        // A file system that compresses uses less than the size of its files.
        let freed = i64::try_from(trash_bytes)
            .unwrap_or(i64::MAX)
            .min(self.used_bytes);
        DiskSpace {
            usable_bytes: self.usable_bytes.saturating_add(freed),
            used_bytes: self.used_bytes - freed,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trash_counts_as_free() {
        let space = |usable_bytes, used_bytes| DiskSpace {
            total_bytes: 100,
            usable_bytes,
            used_bytes,
        };
        assert_eq!(space(20, 75).without_trash(30), space(50, 45));
        assert_eq!(space(20, 75).without_trash(300), space(95, 0));
    }
}
