//! A batch of a log. It has one record, or all records that a coordinator writes together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use strom_broker_core::coordinator::KeyValue;
use strom_types::{LeaderEpoch, Offset, ProducerBatch};

/// Number of keys of the compacted topic in use at a time. There are few, so that values are soon replaced.
const KEYS: u64 = 6;
/// New keys are used after this many records. The last values of the old ones then stay.
const KEYS_IN_USE_FOR: u64 = 400;

/// Batches with their offsets. Compaction may have left gaps between them.
pub(crate) type Entries = Vec<(Offset, Entry)>;

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub epoch: LeaderEpoch,
    /// Identifies the batch in the whole run.
    pub id: u64,
    pub producer: Option<ProducerBatch>,
    /// Part of a transaction of its producer.
    pub in_transaction: bool,
    pub content: Content,
}

impl Entry {
    /// A batch without a producer id.
    pub(crate) fn new(epoch: LeaderEpoch, id: u64, content: Content) -> Entry {
        Entry {
            epoch,
            id,
            producer: None,
            in_transaction: false,
            content,
        }
    }

    pub(crate) fn same_as(&self, other: &Entry) -> bool {
        self.epoch == other.epoch && self.id == other.id
    }

    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.content, Content::Empty)
    }

    pub(crate) fn is_marker(&self) -> bool {
        matches!(self.content, Content::Marker { .. })
    }
}

/// Offsets of the entries in aborted and open transactions. `backwards` starts with the last entry.
pub(crate) fn uncommitted<'a>(backwards: impl Iterator<Item = (Offset, &'a Entry)>) -> BTreeSet<Offset> {
    let mut outcomes = BTreeMap::new();
    let mut found = BTreeSet::new();
    for (offset, entry) in backwards {
        let Some(producer) = entry.producer.map(|batch| batch.id) else {
            continue;
        };
        if let Content::Marker { committed, .. } = entry.content {
            outcomes.insert(producer, committed);
        } else if entry.in_transaction && outcomes.get(&producer) != Some(&true) {
            found.insert(offset);
        }
    }
    found
}

#[derive(Clone, Debug)]
pub(crate) enum Content {
    /// A record without a key.
    Plain,
    Keyed {
        key: u64,
        tombstone: bool,
    },
    /// Records of a coordinator.
    Records(Arc<[KeyValue]>),
    /// A transaction marker.
    Marker {
        committed: bool,
        coordinator_epoch: i32,
    },
    /// Compaction has removed all records and kept the batch.
    Empty,
}

/// The key of a record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RecordKey {
    Keyed(u64),
    Coordinator(Bytes),
}

impl Content {
    /// A record of the compacted topic. The id of its entry determines the key.
    pub(crate) fn keyed(id: u64) -> Content {
        Content::Keyed {
            key: id / KEYS_IN_USE_FOR * KEYS + id % KEYS,
            tombstone: (id / KEYS).is_multiple_of(3),
        }
    }

    /// The key of each record, and whether it is a tombstone.
    pub(crate) fn keys(&self) -> Vec<(RecordKey, bool)> {
        let of = |record: &KeyValue| (RecordKey::Coordinator(record.key.clone()), record.value.is_none());
        match self {
            Content::Keyed { key, tombstone } => vec![(RecordKey::Keyed(*key), *tombstone)],
            Content::Records(records) => records.iter().map(of).collect(),
            Content::Plain | Content::Marker { .. } | Content::Empty => Vec::new(),
        }
    }

    /// Removes records. `keeps` has a value for each of [`keys`](Self::keys).
    pub(super) fn retain(&mut self, keeps: &[bool]) {
        if !keeps.contains(&true) {
            *self = Content::Empty;
        } else if let Content::Records(records) = self {
            let kept = records.iter().zip(keeps).filter(|(_, keep)| **keep);
            *records = kept.map(|(record, _)| record.clone()).collect();
        }
    }
}
