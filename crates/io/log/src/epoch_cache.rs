//! The offsets at which leader epochs begin (KIP-101), like Kafka's `LeaderEpochFileCache`.

use strom_types::{LeaderEpoch, Offset};

/// Entries rise strictly in epoch and in start offset.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct EpochCache(Vec<(LeaderEpoch, Offset)>);

impl EpochCache {
    /// The entries must rise strictly in epoch and in start offset.
    pub(crate) fn from_entries(entries: Vec<(LeaderEpoch, Offset)>) -> Self {
        EpochCache(entries)
    }

    pub(crate) fn latest(&self) -> LeaderEpoch {
        self.0.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.0
    }

    pub(crate) fn start_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let entry = self.0.iter().rev().find(|(known, _)| *known == epoch);
        entry.map(|(_, start)| *start)
    }

    /// The epoch that `offset` belongs to, as far as it is known.
    pub(crate) fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let next = self.0.partition_point(|(_, start)| *start <= offset);
        next.checked_sub(1)
            .and_then(|at| self.0.get(at))
            .map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// The lowest epoch for a batch that fills a gap at `offset`. A log may begin with a gap, which has no epoch. With a
    /// lower one than the records in the object store, a leader would remove those as diverged.
    pub(crate) fn lowest_for_gap(&self, offset: Offset, log_start: Offset) -> LeaderEpoch {
        let first = self.0.first().filter(|_| offset >= log_start);
        first.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Records that `epoch` begins at `start`, and drops entries that contradict this, since no record was ever written
    /// in those epochs. Returns whether anything has changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch.get() < 0 || self.latest() >= epoch {
            return false;
        }
        self.truncate_from_end(start);
        self.0.push((epoch, start));
        true
    }

    /// Learns from a batch found in the log, which is more reliable than the file. Entries at or after the batch with
    /// the same or an older epoch are wrong. Returns whether anything has changed.
    pub(crate) fn observe(&mut self, epoch: LeaderEpoch, base_offset: Offset) -> bool {
        if epoch.get() < 0 || self.epoch_at(base_offset) >= epoch {
            return false;
        }
        self.0
            .retain(|(known, start)| *start < base_offset || *known > epoch);
        // No newer epoch begins at exactly this offset: `epoch_at` would have returned it.
        let at = self.0.partition_point(|(known, _)| *known < epoch);
        self.0.insert(at, (epoch, base_offset));
        true
    }

    /// Forgets epochs that begin at or after `end`. Returns whether there were any.
    pub(crate) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|(_, start)| *start < end);
        self.0.len() != before
    }

    /// Forgets epochs that ended before `log_start`. The epoch that contains it now begins there.
    pub(crate) fn truncate_from_start(&mut self, log_start: Offset) -> bool {
        let gone = self
            .0
            .partition_point(|(_, start)| *start <= log_start)
            .saturating_sub(1);
        self.0.drain(..gone);
        match self.0.first_mut() {
            Some((_, start)) if *start < log_start => {
                *start = log_start;
                true
            }
            _ => gone > 0,
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The largest epoch that is at most `epoch`, and its end offset. For an epoch older than all known ones, `epoch`
    /// itself and the start of the first one. `None` if the epoch is newer than all known ones, or if none is known.
    pub(crate) fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let (latest, _) = self.0.last()?;
        if epoch > *latest || epoch.get() < 0 {
            return None;
        }
        let next = self.0.partition_point(|(e, _)| *e <= epoch);
        let end = self.0.get(next).map_or(log_end, |(_, start)| *start);
        let floor = next
            .checked_sub(1)
            .and_then(|at| self.0.get(at))
            .map_or(epoch, |(e, _)| *e);
        Some((floor, end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::default();
        for (epoch, start) in entries {
            assert!(cache.assign(LeaderEpoch(*epoch), *start));
        }
        cache
    }

    #[test]
    fn end_offsets() {
        let cache = cache(&[(2, 10), (4, 20), (7, 20 + 5)]);
        for (asked, want) in [
            (7, Some((7, 99))),
            (8, None),
            (6, Some((4, 25))),
            (4, Some((4, 25))),
            (3, Some((2, 20))),
            (2, Some((2, 20))),
            (1, Some((1, 10))),
            (-1, None),
        ] {
            let want = want.map(|(epoch, end)| (LeaderEpoch(epoch), end));
            assert_eq!(
                cache.end_offset_for(LeaderEpoch(asked), 99),
                want,
                "epoch {asked}"
            );
        }
        assert_eq!(EpochCache::default().end_offset_for(LeaderEpoch(0), 5), None);
    }

    #[test]
    fn epochs_without_records_vanish() {
        let cache = cache(&[(1, 0), (2, 10), (3, 10)]);
        assert_eq!(cache.entries(), [(LeaderEpoch(1), 0), (LeaderEpoch(3), 10)]);
    }

    #[test]
    fn batches_correct_a_stale_file() {
        let mut cache = cache(&[(0, 0), (1, 1), (4, 9)]);
        assert!(!cache.observe(LeaderEpoch(0), 0));
        assert!(cache.observe(LeaderEpoch(1), 0));
        assert_eq!(cache.entries(), [(LeaderEpoch(1), 0), (LeaderEpoch(4), 9)]);
        assert!(cache.observe(LeaderEpoch(2), 5));
        assert_eq!(
            cache.entries(),
            [(LeaderEpoch(1), 0), (LeaderEpoch(2), 5), (LeaderEpoch(4), 9)]
        );
    }

    #[test]
    fn truncation() {
        let mut cache = cache(&[(1, 0), (2, 10), (3, 20)]);
        assert!(cache.truncate_from_start(15));
        assert_eq!(cache.entries(), [(LeaderEpoch(2), 15), (LeaderEpoch(3), 20)]);
        assert!(!cache.truncate_from_start(15));
        assert!(cache.truncate_from_end(20));
        assert_eq!(cache.entries(), [(LeaderEpoch(2), 15)]);
    }
}
