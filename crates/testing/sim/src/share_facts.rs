//! What must hold for the records that share groups deliver.

use std::collections::BTreeMap;
use std::ops::Range;

use strom_types::{LeaderEpoch, Offset, TopicIdPartition};

/// The records that a share group has got, by the decisions of their leaders.
#[derive(Default)]
pub(crate) struct ShareFacts {
    records: BTreeMap<(TopicIdPartition, Offset), SharedRecord>,
    /// The highest start of a leader's log at which it has served the group.
    log_starts: BTreeMap<TopicIdPartition, Offset>,
    pub(crate) deliveries: u64,
}

#[derive(Default)]
struct SharedRecord {
    /// The leader epoch in which an acknowledgement that finishes the record was answered with success.
    finished: Option<LeaderEpoch>,
    /// The number of deliveries, and the leader epoch, when a release was last answered with success.
    released: Option<(LeaderEpoch, u16)>,
}

impl ShareFacts {
    /// FinishedStaysFinished: a finished record is not delivered again. A deposed leader may do so until its lease
    /// ends.
    ///
    /// DeliveriesAreLimited: `count` is the number of this delivery, and at most `limit`. The next leader may forget
    /// earlier deliveries, but not those before a release that was answered with success.
    pub(crate) fn deliver(
        &mut self,
        key: TopicIdPartition,
        offset: Offset,
        epoch: LeaderEpoch,
        count: u16,
        limit: u16,
    ) -> Result<(), String> {
        self.deliveries += 1;
        let record = self.records.entry((key, offset)).or_default();
        if let Some(finished) = record.finished.filter(|finished| *finished <= epoch) {
            return Err(format!(
                "FinishedStaysFinished: {offset} is delivered in epoch {epoch}, and was finished in {finished}"
            ));
        }
        let released = record.released.filter(|(released, _)| *released <= epoch);
        let counted = released.map_or(0, |(_, count)| count);
        match count > counted && count <= limit {
            true => Ok(()),
            false => Err(format!(
                "DeliveriesAreLimited: {offset} has delivery {count} in epoch {epoch}, after {counted} of {limit}"
            )),
        }
    }

    pub(crate) fn finish(&mut self, key: TopicIdPartition, offset: Offset, epoch: LeaderEpoch) {
        let record = self.records.entry((key, offset)).or_default();
        record.finished.get_or_insert(epoch);
    }

    /// The release after delivery `count` was answered with success.
    pub(crate) fn release(&mut self, key: TopicIdPartition, offset: Offset, epoch: LeaderEpoch, count: u16) {
        let record = self.records.entry((key, offset)).or_default();
        record.released = record.released.max(Some((epoch, count)));
    }

    /// A leader serves the group from a log that begins at `start`.
    pub(crate) fn serve_from(&mut self, key: TopicIdPartition, start: Offset) {
        let highest = self.log_starts.entry(key).or_default();
        *highest = start.max(*highest);
    }

    /// The first offset of `log` that the group has never got, and that no leader had deleted when it served the
    /// group. The next leader may still have deleted records, but the group does not return to them.
    pub(crate) fn first_skipped(&self, key: TopicIdPartition, log: Range<Offset>) -> Option<Offset> {
        let deleted_end = self.log_starts.get(&key).copied().unwrap_or(0);
        (log.start.max(deleted_end)..log.end).find(|offset| !self.records.contains_key(&(key, *offset)))
    }
}

#[cfg(test)]
mod tests {
    use strom_types::TopicId;

    use super::*;

    #[test]
    fn later_leaders_count_the_deliveries_before_a_stored_release() {
        let key = TopicIdPartition::new(TopicId::from_bytes([1; 16]), 0);
        let (first, next) = (LeaderEpoch(1), LeaderEpoch(2));
        let mut facts = ShareFacts::default();
        assert_eq!(facts.deliver(key, 7, first, 1, 2), Ok(()));
        assert_eq!(facts.deliver(key, 7, next, 1, 2), Ok(()), "nothing was stored");
        facts.release(key, 7, next, 1);
        assert!(facts.deliver(key, 7, next, 1, 2).is_err());
        assert_eq!(facts.deliver(key, 7, first, 1, 2), Ok(()), "a deposed leader");
        assert_eq!(facts.deliver(key, 7, next, 2, 2), Ok(()));
        assert!(facts.deliver(key, 7, next, 3, 2).is_err());
    }

    #[test]
    fn only_records_that_a_leader_has_deleted_may_be_skipped() {
        let topic = TopicId::from_bytes([1; 16]);
        let (key, other) = (TopicIdPartition::new(topic, 0), TopicIdPartition::new(topic, 1));
        let mut facts = ShareFacts::default();
        facts.serve_from(key, 5);
        assert_eq!(facts.deliver(key, 5, LeaderEpoch(1), 1, 2), Ok(()));
        assert_eq!(facts.first_skipped(key, 5..8), Some(6));
        facts.serve_from(key, 7);
        // The next leader has missed the deletion.
        facts.serve_from(key, 5);
        assert_eq!(facts.first_skipped(key, 5..8), Some(7));
        assert_eq!(facts.deliver(key, 7, LeaderEpoch(2), 1, 2), Ok(()));
        assert_eq!(facts.first_skipped(key, 5..8), None);
        assert_eq!(facts.first_skipped(other, 5..8), Some(5));
    }
}
