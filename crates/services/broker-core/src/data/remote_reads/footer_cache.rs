//! Footers of segments in the object store. Consumers that read a segment need its footer for each fetch.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use strom_locks::Mutex;
use strom_remote_log::SegmentFooter;

/// The footer of a segment of 1 GiB takes about 400 KiB.
const BYTES_MAX: usize = 32 << 20;

/// Drops the footers first that were not used for the longest time.
/// The keys are the names of objects, because a restored segment has the id of its original but another footer.
#[derive(Default)]
pub(super) struct FooterCache {
    footers: Mutex<Footers>,
}

#[derive(Default)]
struct Footers {
    by_segment: HashMap<Arc<str>, CachedFooter>,
    /// The segments in the order of their last use.
    by_use: BTreeMap<u64, Arc<str>>,
    bytes: usize,
    uses: u64,
}

struct CachedFooter {
    footer: Arc<SegmentFooter>,
    bytes: usize,
    last_use: u64,
}

impl FooterCache {
    pub(super) fn get(&self, segment: &Arc<str>) -> Option<Arc<SegmentFooter>> {
        let mut footers = self.footers.lock();
        let cached = footers.remove(segment)?;
        let footer = cached.footer.clone();
        footers.insert(segment, cached);
        Some(footer)
    }

    pub(super) fn insert(&self, segment: &Arc<str>, mut footer: SegmentFooter) -> Arc<SegmentFooter> {
        // Only a new replica needs the producers. They would keep the footer's whole buffer in memory.
        footer.producers = None;
        let footer = Arc::new(footer);
        let cached = CachedFooter {
            bytes: footer.size_in_memory() + size_of::<CachedFooter>(),
            footer: footer.clone(),
            last_use: 0,
        };
        let mut footers = self.footers.lock();
        footers.remove(segment);
        footers.insert(segment, cached);
        while footers.bytes > BYTES_MAX
            && let Some((_, oldest)) = footers.by_use.first_key_value()
        {
            let oldest = oldest.clone();
            footers.remove(&oldest);
        }
        footer
    }
}

impl Footers {
    fn insert(&mut self, segment: &Arc<str>, cached: CachedFooter) {
        self.uses += 1;
        self.by_use.insert(self.uses, segment.clone());
        self.bytes += cached.bytes;
        let last_use = self.uses;
        self.by_segment
            .insert(segment.clone(), CachedFooter { last_use, ..cached });
    }

    fn remove(&mut self, segment: &Arc<str>) -> Option<CachedFooter> {
        let cached = self.by_segment.remove(segment)?;
        self.by_use.remove(&cached.last_use);
        self.bytes -= cached.bytes;
        Some(cached)
    }
}

#[cfg(test)]
mod tests {
    use strom_remote_log::IndexEntry;

    use super::*;

    #[test]
    fn the_footers_in_use_remain() {
        let segment = |number: u32| Arc::<str>::from(number.to_string());
        let entry = IndexEntry {
            base_offset: 0,
            position: 0,
            newest_before_ms: -1,
        };
        let cache = FooterCache::default();
        for n in 0..100 {
            let footer = SegmentFooter {
                index: vec![entry; 50_000],
                ..SegmentFooter::default()
            };
            cache.insert(&segment(n), footer);
            assert!(cache.get(&segment(0)).is_some(), "after {n}");
        }
        assert!(cache.get(&segment(99)).is_some());
        assert!(cache.get(&segment(1)).is_none());
        let footers = cache.footers.lock();
        assert!(footers.bytes <= BYTES_MAX);
        let bytes: usize = footers.by_segment.values().map(|cached| cached.bytes).sum();
        assert_eq!(footers.bytes, bytes);
    }
}
