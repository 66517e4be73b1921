//! Limits how much of the written segments stays in the page cache. Consumers that lag or restart read recent records
//! from there.
//!
//! Without a limit, the kernel fills all memory and has to find free pages while an append waits for them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};

use strom_locks::Mutex;

use crate::storage::StorageFile;

/// Limits the memory for small writes to many logs, to 2 MiB.
const WRITES_MAX: usize = 1 << 16;

/// The latest writes to the segments of a directory.
pub(crate) struct RecentPages {
    writes: Mutex<Writes>,
    bytes_max: u64,
}

#[derive(Default)]
struct Writes {
    /// Oldest first.
    entries: VecDeque<SegmentRange>,
    bytes: u64,
}

struct SegmentRange {
    /// The pages of a closed file are left to the kernel.
    file: Weak<dyn StorageFile>,
    bytes: Range<u64>,
}

impl RecentPages {
    pub(crate) fn new(bytes_max: u64) -> Self {
        RecentPages {
            writes: Mutex::default(),
            bytes_max,
        }
    }

    /// Records a write.
    pub(crate) fn add(&self, file: &Arc<dyn StorageFile>, bytes: Range<u64>) {
        let mut writes = self.writes.lock();
        if writes.entries.len() == WRITES_MAX {
            // The kernel decides about these pages.
            writes.take_oldest();
        }
        writes.bytes += bytes.end - bytes.start;
        let file = Arc::downgrade(file);
        writes.entries.push_back(SegmentRange { file, bytes });
    }

    /// Drops the oldest pages above the limit. This may start to write them back, so no append should wait for it.
    pub(crate) fn trim(&self) {
        let mut surplus = Vec::new();
        {
            let mut writes = self.writes.lock();
            while writes.bytes > self.bytes_max {
                surplus.extend(writes.take_oldest());
            }
        }
        for range in surplus {
            if let Some(file) = range.file.upgrade() {
                file.drop_from_page_cache(range.bytes);
            }
        }
    }
}

impl Writes {
    fn take_oldest(&mut self) -> Option<SegmentRange> {
        let oldest = self.entries.pop_front()?;
        self.bytes -= oldest.bytes.end - oldest.bytes.start;
        Some(oldest)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    /// Records what is dropped.
    #[derive(Debug, Default)]
    struct Pages(Mutex<Vec<Range<u64>>>);

    impl StorageFile for Pages {
        fn drop_from_page_cache(&self, bytes: Range<u64>) {
            self.0.lock().push(bytes);
        }

        fn write_at(&self, _: &[io::IoSlice<'_>], _: u64) -> io::Result<usize> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn read_at(&self, _: u64, _: usize) -> io::Result<Vec<u8>> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn size(&self) -> io::Result<u64> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn sync_data(&self) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    #[test]
    fn the_oldest_pages_are_dropped_above_the_limit() {
        let (pages, recent) = (Arc::new(Pages::default()), RecentPages::new(100));
        let file: Arc<dyn StorageFile> = pages.clone();
        for start in [0, 40, 80] {
            recent.add(&file, start..start + 40);
        }
        recent.trim();
        recent.trim();
        let dropped: Vec<u64> = pages.0.lock().iter().cloned().flatten().collect();
        assert_eq!(dropped, Vec::from_iter(0..40));
        for start in 0..=WRITES_MAX as u64 {
            recent.add(&file, start..start);
        }
        let entries = &recent.writes.lock().entries;
        assert_eq!((entries.len(), entries.capacity()), (WRITES_MAX, WRITES_MAX));
    }
}
