//! A partition's log: record batches, some of them hidden from consumers, and compaction.

use std::collections::BTreeMap;

use strom_datadriven::Random;
use strom_share_partitions::{BatchContent, FetchedBatch, LogOffsets, RecordKey};
use strom_types::Offset;

/// The records of a batch and their keys. `None` = the batch is hidden from consumers.
type Records = Option<BTreeMap<Offset, Option<u64>>>;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    /// The last offset and the records of each batch, by its first offset.
    batches: BTreeMap<Offset, (Offset, Records)>,
}

impl Log {
    pub(crate) fn append(&mut self, rng: &mut Random) {
        let records = 1 + i64::try_from(rng.below(8)).expect("small");
        let (first, last) = (self.end, self.end + records - 1);
        let key = |rng: &mut Random| rng.chance(80).then(|| rng.below(4));
        let content = (!rng.chance(15)).then(|| (first..=last).map(|offset| (offset, key(rng))).collect());
        self.batches.insert(first, (last, content));
        self.end = last + 1;
    }

    /// Removes single records, or a whole batch. The last batch stays, as in Kafka.
    pub(crate) fn compact(&mut self, rng: &mut Random) {
        let firsts: Vec<Offset> = self.batches.keys().copied().collect();
        if firsts.len() < 2 {
            return;
        }
        let first = firsts[rng.index(firsts.len() - 1)];
        if rng.chance(30) {
            self.batches.remove(&first);
        } else if let Some((_, Some(records))) = self.batches.get_mut(&first) {
            records.retain(|_, _| rng.chance(60));
        }
    }

    pub(crate) fn delete_below(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.batches.retain(|_, (last, _)| *last >= start);
    }

    pub(crate) fn offsets(&self) -> LogOffsets {
        LogOffsets {
            start: self.start,
            end: self.end,
        }
    }

    /// The key of a record, if there is one to deliver at this offset.
    pub(crate) fn record(&self, offset: Offset) -> Option<Option<u64>> {
        let (_, (_, records)) = self.batches.range(..=offset).next_back()?;
        records.as_ref()?.get(&offset).copied()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = (Offset, Option<u64>)> + '_ {
        let records = self
            .batches
            .values()
            .filter_map(|(_, records)| records.as_ref())
            .flatten();
        records
            .map(|(offset, key)| (*offset, *key))
            .filter(|(offset, _)| *offset >= self.start)
    }

    /// Reads up to `batches_max` complete batches.
    pub(crate) fn read(
        &self,
        offset: Offset,
        batches_max: usize,
        keys_from: Option<Offset>,
    ) -> Vec<FetchedBatch> {
        let batches = self.batches.iter().filter(|(_, (last, _))| *last >= offset);
        let batches = batches
            .take(batches_max)
            .map(|(first, (last, records))| FetchedBatch {
                base_offset: *first,
                last_offset: *last,
                content: match records {
                    None => BatchContent::Hidden,
                    Some(_) if keys_from.is_none_or(|from| *last < from) => BatchContent::Records,
                    Some(records) => {
                        let keys = records.iter().map(|(offset, key_hash)| RecordKey {
                            offset: *offset,
                            key_hash: *key_hash,
                        });
                        BatchContent::Keys(keys.collect())
                    }
                },
            });
        batches.collect()
    }
}
