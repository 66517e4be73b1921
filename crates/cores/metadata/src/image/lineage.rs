//! The history of the metadata log, by which it recognizes entries that it has lost.

use imbl::Vector;
use strom_proto::v1;
use strom_types::{MetadataOffset, MetadataPosition, ProcessMutant};

/// Earlier leaderships are forgotten.
const LEADERSHIPS_MAX: usize = 1_000;

/// Each active controller begins with a random id. So controllers that return to an old copy write other positions
/// than before, although they use the same indexes.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Lineage {
    /// The last entry of each former leadership, oldest first.
    former: Vector<MetadataPosition>,
    last: Option<MetadataPosition>,
    /// Nothing is known about earlier indexes.
    first_index: MetadataOffset,
}

impl Lineage {
    pub(crate) fn position(&self) -> Option<MetadataPosition> {
        self.last
    }

    /// Whether a node has seen an entry that this history lacks, and that no recovery has given up. The history must be
    /// at least as new as the node's.
    pub fn contradicts(&self, seen: MetadataPosition) -> bool {
        let is_given_up = self
            .last
            .is_some_and(|last| seen.index.timeline() < last.index.timeline());
        !is_given_up && self.lacks(seen)
    }

    /// Whether this history has the entry, or may have forgotten it. Unlike the active controller's, it may be outdated.
    pub fn includes(&self, seen: MetadataPosition) -> bool {
        self.last.is_some_and(|last| seen.index <= last.index) && !self.lacks(seen)
            || ProcessMutant::NoLineage.is_active()
    }

    /// Whether there are entries, and this history is known to have all of them.
    pub fn has_all(&self, seen: impl Iterator<Item = MetadataPosition>) -> bool {
        let mut seen = seen.peekable();
        seen.peek().is_some() && seen.all(|seen| self.reaches(seen) && self.includes(seen))
    }

    /// Whether this history goes back far enough to judge the entry.
    pub(super) fn reaches(&self, seen: MetadataPosition) -> bool {
        self.last.is_some() && seen.index >= self.first_index
    }

    /// Whether the entry is known to belong to another history. This one must have reached the entry's index.
    pub fn lacks(&self, seen: MetadataPosition) -> bool {
        // The entry may be newer than this image, but the active controller has written it.
        let is_former = self.last.is_some_and(|last| last.leadership != seen.leadership);
        let includes = |end: &MetadataPosition| end.leadership == seen.leadership && seen.index <= end.index;
        is_former
            && self.reaches(seen)
            && !self.former.iter().rev().any(includes)
            && !ProcessMutant::NoLineage.is_active()
    }

    /// A leadership begins at `index`. If it is the first one, nodes may have seen earlier entries, unless the cluster
    /// `is_new`.
    pub(crate) fn begin(&mut self, leadership: u64, index: MetadataOffset, is_new: bool) {
        match self.last.replace(MetadataPosition { leadership, index }) {
            Some(end) => self.former.push_back(end),
            None if is_new => {}
            None => self.first_index = index,
        }
        if self.former.len() > LEADERSHIPS_MAX
            && let Some(forgotten) = self.former.pop_front()
        {
            self.first_index = MetadataOffset(forgotten.index.get().saturating_add(1));
        }
    }

    /// The entry at `index` is complete.
    pub(crate) fn advance(&mut self, index: MetadataOffset) {
        if let Some(last) = &mut self.last {
            last.index = index;
        }
    }

    pub(crate) fn from_record(record: &v1::LineageRecord) -> Self {
        let mut former: Vector<_> = record.ends.iter().map(|end| (*end).into()).collect();
        Lineage {
            last: former.pop_back(),
            former,
            first_index: MetadataOffset(record.first_index),
        }
    }

    pub(crate) fn to_record(&self) -> Option<v1::LineageRecord> {
        let ends = self.former.iter().copied().chain([self.last?]);
        Some(v1::LineageRecord {
            ends: ends.map(Into::into).collect(),
            first_index: self.first_index.get(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(leadership: u64, index: u64) -> MetadataPosition {
        let index = MetadataOffset(index);
        MetadataPosition { leadership, index }
    }

    /// Leaderships with their first and last indexes.
    fn lineage(is_new: bool, leaderships: impl IntoIterator<Item = (u64, u64, u64)>) -> Lineage {
        let mut lineage = Lineage::default();
        for (id, first, last) in leaderships {
            lineage.begin(id, MetadataOffset(first), is_new);
            lineage.advance(MetadataOffset(last));
        }
        assert_eq!(Lineage::from_record(&lineage.to_record().unwrap()), lineage);
        lineage
    }

    #[test]
    fn an_old_copy_lacks_later_entries_also_after_it_has_reused_their_indexes() {
        let restored = lineage(true, [(7, 2, 10), (9, 12, 500)]);
        for known in [at(7, 2), at(7, 10), at(9, 500), at(9, 501)] {
            assert!(!restored.contradicts(known), "{known:?}");
        }
        for lost in [at(7, 11), at(8, 20), at(8, 900), at(1, 1)] {
            assert!(restored.contradicts(lost), "{lost:?}");
        }
    }

    #[test]
    fn what_is_older_than_the_lineage_is_not_judged() {
        assert!(!Lineage::default().contradicts(at(7, 50)));
        let upgraded_again = lineage(false, [(9, 100, 120)]);
        assert!(!upgraded_again.contradicts(at(7, 99)));
        assert!(upgraded_again.contradicts(at(7, 100)));
        let long = lineage(true, (1..2_000).map(|id| (id, id * 10, id * 10 + 5)));
        assert_eq!(long.former.len(), LEADERSHIPS_MAX);
        assert!(!long.contradicts(at(3, 35)) && long.contradicts(at(1_500, 15_006)));
    }

    #[test]
    fn only_remembered_entries_show_that_nothing_is_lost() {
        let lineage = lineage(false, [(7, 5, 10), (9, 12, 20)]);
        assert!(lineage.has_all([at(7, 10), at(9, 20)].into_iter()));
        for seen in [vec![], vec![at(1, 4)], vec![at(7, 10), at(7, 11)]] {
            assert!(!lineage.has_all(seen.into_iter()));
        }
    }

    #[test]
    fn a_recovery_gives_up_the_lost_entries() {
        let next = MetadataOffset(10).in_next_timeline().get();
        let recovered = lineage(true, [(7, 2, 10), (9, next, next)]);
        assert!(recovered.lacks(at(7, 11)) && !recovered.contradicts(at(7, 11)));
        assert!(recovered.contradicts(at(8, next + 1)));
    }
}
