//! The parts of an open file that this process has written or checked, and has left in the page cache.

use std::ops::Range;

use smallvec::SmallVec;

/// Beyond this number, the shortest range is forgotten.
const RANGES_MAX: usize = 8;

/// The ranges neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct CheckedBytes(SmallVec<Range<u64>, 1>);

impl CheckedBytes {
    pub(super) fn contains(&self, bytes: &Range<u64>) -> bool {
        (self.0.iter()).any(|range| range.start <= bytes.start && bytes.end <= range.end)
    }

    pub(super) fn insert(&mut self, mut bytes: Range<u64>) {
        self.0.retain(|range| {
            let touches = range.start <= bytes.end && bytes.start <= range.end;
            if touches {
                bytes = bytes.start.min(range.start)..bytes.end.max(range.end);
            }
            !touches
        });
        self.push(bytes);
    }

    pub(super) fn remove(&mut self, bytes: &Range<u64>) {
        if bytes.is_empty() {
            return;
        }
        for range in std::mem::take(&mut self.0) {
            self.push(range.start..range.end.min(bytes.start));
            self.push(range.start.max(bytes.end)..range.end);
        }
    }

    fn push(&mut self, bytes: Range<u64>) {
        if !bytes.is_empty() {
            self.0.push(bytes);
        }
        if self.0.len() > RANGES_MAX {
            self.0.sort_by_key(|range| range.end - range.start);
            self.0.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_joined_and_split() {
        let mut checked = CheckedBytes::default();
        checked.insert(0..10);
        checked.insert(20..30);
        assert!(!checked.contains(&(5..25)));
        checked.insert(10..20);
        assert!(checked.contains(&(0..30)));
        checked.remove(&(12..14));
        let asked = [0..12, 14..30, 11..13, 13..15, 29..31];
        assert_eq!(
            asked.map(|bytes| checked.contains(&bytes)),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn the_longest_ranges_stay() {
        let mut checked = CheckedBytes::default();
        checked.insert(0..50);
        (1..100).for_each(|n| checked.insert(n * 100..n * 100 + 1));
        assert_eq!(checked.0.len(), RANGES_MAX);
        assert!(checked.contains(&(0..50)));
    }
}
