//! The last entry that took a leadership from each broker. Grants contain it, so that a broker that has missed the entry
//! cannot go on as the leader.

use std::collections::BTreeMap;

use strom_types::{BrokerId, MetadataOffset};

/// What the sender of grants knows. It is not stored, because a node that starts again begins with a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Depositions {
    snapshot: MetadataOffset,
    since_snapshot: BTreeMap<BrokerId, MetadataOffset>,
}

impl Depositions {
    /// Any broker may have lost a leadership in the entries up to `index`.
    pub fn from_snapshot(index: MetadataOffset) -> Self {
        Depositions {
            snapshot: index,
            since_snapshot: BTreeMap::new(),
        }
    }

    pub fn record(&mut self, index: MetadataOffset, deposed: impl IntoIterator<Item = BrokerId>) {
        self.since_snapshot
            .extend(deposed.into_iter().map(|broker| (broker, index)));
    }

    pub fn deposed_at(&self, broker: BrokerId) -> MetadataOffset {
        self.since_snapshot.get(&broker).copied().unwrap_or(self.snapshot)
    }
}
