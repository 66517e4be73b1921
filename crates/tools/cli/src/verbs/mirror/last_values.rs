//! Compares the last committed value of each key of a compacted partition in both clusters.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::{Range, RangeInclusive};

use strom_records::Record;
use strom_types::Offset;

use super::committed_records::{committed_range, read_committed};
use crate::kafka::{Client, KafkaError, TopicPartition};

/// Number of keys that one pass over a partition compares. They take about 45 MiB.
const KEYS_MAX: usize = 400_000;
/// How often a pass reads the records that have arrived meanwhile. They may have replaced earlier ones.
const READS_MAX: usize = 3;

pub(super) struct CompactedPartition<'a> {
    pub(super) key: &'a TopicPartition,
    pub(super) source: &'a Client,
    pub(super) here: &'a Client,
    /// Retention may have deleted earlier records in one cluster, and later ones are not copies.
    pub(super) offsets: Range<Offset>,
    pub(super) is_promoted: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct DifferentKeys {
    pub(super) count: usize,
    /// The lowest offset at which one cluster has the last value of such a key.
    pub(super) first_offset: Option<Offset>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cluster {
    Source,
    Here,
}

#[derive(Clone, Copy)]
struct LastValue {
    offset: Offset,
    hash: u64,
}

#[derive(Default)]
struct KeyState {
    /// `None` if the key is deleted or missing.
    source: Option<LastValue>,
    here: Option<LastValue>,
    /// Whether it has a later record, for which compaction may have removed the compared one.
    is_replaced: bool,
}

/// The keys of one pass. Its range of hashes shrinks when there are too many keys, and the next pass takes the rest.
struct LastValues {
    hasher: RandomState,
    key_hashes: RangeInclusive<u64>,
    keys: BTreeMap<u64, KeyState>,
    keys_max: usize,
    /// The values before this offset are compared.
    end: Offset,
}

impl CompactedPartition<'_> {
    /// Without `has_all_keys`, a partition with many keys is read only once, and a sample of them is compared.
    pub(super) async fn different_keys(&self, has_all_keys: bool) -> Result<DifferentKeys, KafkaError> {
        let (of_source, of_here) = tokio::try_join!(
            committed_range(self.source, self.key),
            committed_range(self.here, self.key)
        )?;
        let end = self.offsets.end.min(of_source.end).min(of_here.end);
        // Clients may have deleted keys here since the promotion, and these tombstones may have expired.
        let may_lack_keys = self.is_promoted && of_here.end > end;
        let (mut values, mut different) = (LastValues::new(end, KEYS_MAX), DifferentKeys::default());
        loop {
            self.read(Cluster::Source, &mut values).await?;
            self.read(Cluster::Here, &mut values).await?;
            values.count(may_lack_keys, &mut different);
            if !(has_all_keys && values.begin_next_pass()) {
                return Ok(different);
            }
        }
    }

    async fn read(&self, cluster: Cluster, values: &mut LastValues) -> Result<(), KafkaError> {
        let client = match cluster {
            Cluster::Source => self.source,
            Cluster::Here => self.here,
        };
        let mut from = self.offsets.start;
        for _ in 0..READS_MAX {
            let stored = committed_range(client, self.key).await?;
            let unread = from.max(stored.start)..stored.end;
            if unread.is_empty() {
                break;
            }
            from = unread.end;
            read_committed(client, self.key, unread, &mut |record| {
                values.add(cluster, record);
            })
            .await?;
        }
        Ok(())
    }
}

impl LastValues {
    fn new(end: Offset, keys_max: usize) -> Self {
        LastValues {
            hasher: RandomState::new(),
            key_hashes: 0..=u64::MAX,
            keys: BTreeMap::new(),
            keys_max,
            end,
        }
    }

    /// The records of each cluster must come in order.
    fn add(&mut self, cluster: Cluster, record: &Record) {
        let hash = record.key.as_ref().map(|key| self.hasher.hash_one(key));
        let Some(hash) = hash.filter(|hash| self.key_hashes.contains(hash)) else {
            return;
        };
        let value = record.value.as_ref().map(|value| LastValue {
            offset: record.offset,
            hash: self.hasher.hash_one(value),
        });
        let state = self.keys.entry(hash).or_default();
        match cluster {
            _ if record.offset >= self.end => state.is_replaced = true,
            Cluster::Source => state.source = value,
            Cluster::Here => state.here = value,
        }
        if self.keys.len() > self.keys_max
            && let Some((highest, _)) = self.keys.pop_last()
        {
            self.key_hashes = *self.key_hashes.start()..=highest.saturating_sub(1);
        }
    }

    fn count(&self, may_lack_keys: bool, different: &mut DifferentKeys) {
        for state in self.keys.values() {
            let is_same = state.source.map(|last| last.hash) == state.here.map(|last| last.hash);
            if is_same || state.is_replaced || (may_lack_keys && state.here.is_none()) {
                continue;
            }
            let offsets = state.source.iter().chain(&state.here).map(|last| last.offset);
            different.first_offset = offsets.chain(different.first_offset).min();
            different.count += 1;
        }
    }

    /// False if all keys are compared.
    fn begin_next_pass(&mut self) -> bool {
        let Some(next) = self.key_hashes.end().checked_add(1) else {
            return false;
        };
        self.key_hashes = next..=u64::MAX;
        self.keys.clear();
        true
    }
}

#[cfg(test)]
mod tests {
    use strom_records::{Batch, BatchBuilder, MAX_DECOMPRESSED_BYTES, NewRecord};

    use super::*;

    /// An offset, a key and a value.
    type Entry<'a> = (Offset, &'a str, Option<&'a str>);

    fn record(&(offset, key, value): &Entry<'_>) -> Record {
        let mut batch = BatchBuilder::new().base_offset(offset);
        let record = NewRecord {
            key: Some(key.as_bytes()),
            value: value.map(str::as_bytes),
            ..Default::default()
        };
        batch.push(&record).unwrap();
        let batch = Batch::whole(batch.build().unwrap()).unwrap();
        let mut records = batch.records(MAX_DECOMPRESSED_BYTES).unwrap();
        records.next().unwrap().unwrap()
    }

    /// Compares the values before offset 10, with memory for two keys.
    fn compared(source: &[Entry<'_>], here: &[Entry<'_>], may_lack_keys: bool) -> (usize, Option<Offset>) {
        let (mut values, mut different) = (LastValues::new(10, 2), DifferentKeys::default());
        loop {
            for (cluster, entries) in [(Cluster::Source, source), (Cluster::Here, here)] {
                for entry in entries {
                    values.add(cluster, &record(entry));
                    assert!(values.keys.len() <= 2);
                }
            }
            values.count(may_lack_keys, &mut different);
            if !values.begin_next_pass() {
                return (different.count, different.first_offset);
            }
        }
    }

    #[test]
    fn compaction_in_one_cluster_is_no_difference() {
        let whole = [
            (0, "a", Some("old")),
            (1, "b", Some("deleted")),
            (2, "c", Some("replaced later")),
            (3, "a", Some("new")),
            (4, "b", None),
        ];
        let compacted = [(3, "a", Some("new")), (10, "c", Some("later"))];
        assert_eq!(compared(&whole, &compacted, false), (0, None));
        assert_eq!(compared(&compacted, &whole, false), (0, None));
    }

    #[test]
    fn each_different_key_is_counted_once_in_several_passes() {
        let source = [
            (0, "same", Some("1")),
            (3, "missing here", Some("1")),
            (5, "outdated here", Some("2")),
        ];
        let here = [
            (0, "same", Some("1")),
            (1, "deleted", Some("1")),
            (2, "aborted", Some("1")),
            (4, "outdated here", Some("1")),
        ];
        assert_eq!(compared(&source, &here, false), (4, Some(1)));
        assert_eq!(compared(&source, &here, true), (3, Some(1)));
    }
}
