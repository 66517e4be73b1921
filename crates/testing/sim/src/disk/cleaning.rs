//! The log cleaner. It keeps the last value of each key, and the batches that replication needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strom_types::{LeaderEpoch, Offset};

use super::{ModelLog, uncommitted};
use crate::clock::SECOND;

/// `delete.retention.ms`. It is longer than a change of the ISR takes to reach all brokers.
const TOMBSTONE_RETENTION: u64 = SECOND;

/// Settings of one pass over a log.
pub(crate) struct Cleaning {
    pub now: u64,
    /// The pass ends here. Everything before it is committed and synced, and belongs to no open transaction.
    pub end: Offset,
    pub may_drop_tombstones: bool,
    /// Tombstones stay for at least this time.
    pub tombstones_kept: Duration,
    /// Keeps the first batch of each leader epoch. New replicas learn from them where epochs begin.
    pub keep_epoch_starts: bool,
    /// Keeps the last batch, which new replicas need to reach the end of the log.
    pub keep_last_batch: bool,
}

impl ModelLog {
    pub(crate) fn clean(&mut self, pass: &Cleaning) {
        let mut last = BTreeMap::new();
        let backwards = (self.start..self.end()).rev();
        let uncommitted = uncommitted(backwards.filter_map(|offset| Some((offset, self.get(offset)?))));
        let counts = |offset: &Offset| !uncommitted.contains(offset);
        for offset in (self.start..pass.end).filter(counts) {
            let keys = self.get(offset).map(|entry| entry.content.keys());
            for (at, (key, _)) in keys.into_iter().flatten().enumerate() {
                last.insert(key, (offset, at));
            }
        }
        let last_of_producers = self.last_of_producers();
        // Producers whose current transaction still has a batch in the log.
        let mut open = BTreeSet::new();
        let mut epoch = LeaderEpoch::NONE;
        for offset in self.start..pass.end {
            let Some(entry) = self.get(offset) else { continue };
            let producer = entry.producer.map(|batch| batch.id);
            let is_in_transaction = entry.in_transaction;
            let begins_epoch = entry.epoch > epoch;
            epoch = entry.epoch;
            let is_marker = entry.is_marker();
            let keys = entry.content.keys();
            let newest = |at: usize, key| last.get(key) == Some(&(offset, at));
            let has_tombstone = keys
                .iter()
                .enumerate()
                .any(|(at, (key, tombstone))| *tombstone && newest(at, key));
            let drops_tombstones = has_tombstone && self.has_expired(offset, pass);
            let keeps = keys.iter().enumerate();
            let keeps =
                keeps.map(|(at, (key, tombstone))| newest(at, key) && !(*tombstone && drops_tombstones));
            let keeps: Vec<bool> = keeps.collect();
            let must_stay = (begins_epoch && pass.keep_epoch_starts)
                || (offset + 1 == pass.end && pass.keep_last_batch)
                || last_of_producers.contains(&offset);
            let stays = match producer {
                // A marker stays while the log has batches of its transaction. Then it expires like a tombstone.
                Some(id) if is_marker => open.remove(&id) || must_stay || !self.has_expired(offset, pass),
                _ => must_stay || keeps.contains(&true),
            };
            if stays && is_in_transaction && !is_marker {
                open.extend(producer);
            }
            if let Some(slot) = self.position(offset).and_then(|at| self.entries.get_mut(at)) {
                match slot {
                    Some(_) if is_marker && stays => {}
                    Some(entry) if stays => entry.content.retain(&keeps),
                    _ => *slot = None,
                }
            }
        }
    }

    /// The last batch of each producer, which restores the producer's state after a restart.
    fn last_of_producers(&self) -> BTreeSet<Offset> {
        let entries = (self.start..).zip(&self.entries);
        let of_producers = entries.filter_map(|(offset, entry)| Some((entry.as_ref()?.producer?.id, offset)));
        let last: BTreeMap<_, _> = of_producers.collect();
        last.into_values().collect()
    }

    /// Whether a tombstone may be deleted. Its retention begins when the cleaner finds it first.
    fn has_expired(&mut self, tombstone: Offset, pass: &Cleaning) -> bool {
        let expiry = self.tombstones.entry(tombstone);
        let kept = u64::try_from(pass.tombstones_kept.as_nanos()).unwrap_or(u64::MAX);
        let kept = kept.max(TOMBSTONE_RETENTION);
        *expiry.or_insert(pass.now.saturating_add(kept)) <= pass.now && pass.may_drop_tombstones
    }
}

#[cfg(test)]
mod tests {
    use strom_types::{ProducerBatch, ProducerEpoch, ProducerId};

    use super::*;
    use crate::disk::{Content, Entry, NO_SEQUENCE};

    fn log(values: &[(i32, u64, bool)]) -> ModelLog {
        let mut log = ModelLog::default();
        for (id, (epoch, key, tombstone)) in (0..).zip(values) {
            let content = Content::Keyed {
                key: *key,
                tombstone: *tombstone,
            };
            log.append(Entry::new(LeaderEpoch(*epoch), id, content));
        }
        log
    }

    fn pass(now: u64, end: Offset) -> Cleaning {
        Cleaning {
            now,
            end,
            may_drop_tombstones: true,
            tombstones_kept: Duration::ZERO,
            keep_epoch_starts: true,
            keep_last_batch: true,
        }
    }

    /// Offsets of the remaining batches, and of those with records.
    fn left(log: &ModelLog) -> (Vec<Offset>, Vec<Offset>) {
        let batches = (log.start()..log.end()).filter(|offset| log.get(*offset).is_some());
        let batches: Vec<_> = batches.collect();
        let full = |offset: &&Offset| log.get(**offset).is_some_and(|entry| !entry.is_empty());
        let records = batches.iter().filter(full).copied().collect();
        (batches, records)
    }

    #[test]
    fn the_last_value_of_each_key_stays() {
        let values = [
            (1, 7, false),
            (1, 7, false),
            (1, 8, false),
            (2, 7, false),
            (2, 7, false),
        ];
        let mut log = log(&values);
        log.clean(&pass(0, 4));
        assert_eq!(
            left(&log),
            (vec![0, 2, 3, 4], vec![2, 3, 4]),
            "nothing is removed after the end of the pass"
        );
        assert_eq!(log.end(), 5);
    }

    #[test]
    fn a_tombstone_stays_for_a_while() {
        let mut log = log(&[(1, 8, false), (1, 7, false), (1, 7, true), (1, 8, false)]);
        log.clean(&pass(0, 4));
        assert_eq!(left(&log).1, [2, 3]);
        log.clean(&pass(TOMBSTONE_RETENTION - 1, 4));
        assert_eq!(left(&log).1, [2, 3]);
        log.clean(&Cleaning {
            may_drop_tombstones: false,
            ..pass(TOMBSTONE_RETENTION, 4)
        });
        assert_eq!(left(&log).1, [2, 3]);
        log.clean(&pass(TOMBSTONE_RETENTION, 4));
        assert_eq!(left(&log), (vec![0, 3], vec![3]));
    }

    #[test]
    fn aborted_records_replace_nothing() {
        let keyed = |id, in_transaction| Entry {
            producer: Some(ProducerBatch {
                id: ProducerId(5),
                epoch: ProducerEpoch(0),
                sequence: NO_SEQUENCE,
            }),
            in_transaction,
            ..Entry::new(
                LeaderEpoch(1),
                id,
                Content::Keyed {
                    key: 7,
                    tombstone: false,
                },
            )
        };
        for committed in [true, false] {
            let mut log = log(&[(1, 8, false), (1, 7, false)]);
            log.append(keyed(2, true));
            let content = Content::Marker {
                committed,
                coordinator_epoch: 0,
            };
            log.append(Entry {
                content,
                ..keyed(3, false)
            });
            log.clean(&pass(0, 4));
            let kept = if committed { 2 } else { 1 };
            assert_eq!(left(&log).1, [0, kept, 3], "committed: {committed}");
        }
    }
}
