//! Total and free space of a disk.

use std::path::Path;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) total_bytes: i64,
    pub(crate) usable_bytes: i64,
    /// Blocks that are reserved for root are neither used nor usable.
    pub(crate) used_bytes: i64,
}

impl DiskSpace {
    /// Space of the file system that contains `path`. `None` if it cannot be read.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let stat = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(stat.f_frsize)).unwrap_or(i64::MAX);
        Some(DiskSpace {
            total_bytes: bytes(stat.f_blocks),
            usable_bytes: bytes(stat.f_bavail),
            used_bytes: bytes(stat.f_blocks.saturating_sub(stat.f_bfree)),
        })
    }
}
