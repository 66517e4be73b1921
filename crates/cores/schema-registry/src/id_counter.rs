//! Chooses schema ids, so that none is used twice: not after a deletion, and not in a copy of the topic.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::record::{Key, Record};
use crate::subject::Context;

/// The original of a copy may have given this many more ids to clients, which cache them.
const SKIPPED_IDS: i32 = 10_000;
/// The number of ranges of that size from which a recovered copy chooses one.
const RANGES: i32 = 1_000;

/// Distinguishes a topic from its copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Differs in every restored or mirrored copy of the topic, and changes with a failover.
    pub id: String,
    /// The topic comes from a backup or a failover. Its original may have more schemas, even if this copy is empty.
    pub is_recovered: bool,
}

impl Origin {
    /// The original of a recovered copy may have made a skip from the same state, and so may other copies. The first range
    /// is therefore left to a takeover, and each copy chooses another one by its id.
    fn skipped_ids(&self) -> i32 {
        let range = self
            .id
            .bytes()
            .fold(0, |hash, byte| (hash * 31 + i32::from(byte)) % RANGES);
        SKIPPED_IDS * if self.is_recovered { 2 + range } else { 1 }
    }
}

/// The value of the NOOP record that ends each batch. It outlasts the records of deleted schemas.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CounterValue {
    origin: String,
    highest_ids: BTreeMap<Context, i32>,
    /// The highest id of contexts that are not listed.
    floor: i32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct IdCounter {
    highest: OrdMap<Context, i32>,
    floor: i32,
    last_writer: LastWriter,
}

#[derive(Clone, Debug, Default)]
enum LastWriter {
    #[default]
    None,
    OtherRegistry,
    Strom {
        origin: String,
    },
}

impl IdCounter {
    /// Call this for every record, and then [`Self::replay`] if it is a counter.
    pub(crate) fn replay_any(&mut self) {
        self.last_writer = LastWriter::OtherRegistry;
    }

    pub(crate) fn replay(&mut self, value: CounterValue) {
        self.floor = self.floor.max(value.floor);
        for (context, id) in value.highest_ids {
            self.record(&context, id);
        }
        self.last_writer = LastWriter::Strom { origin: value.origin };
    }

    pub(crate) fn record(&mut self, context: &Context, id: i32) {
        if id > self.highest(context) {
            self.highest.insert(context.clone(), id);
        }
    }

    pub(crate) fn highest(&self, context: &Context) -> i32 {
        self.highest.get(context).copied().unwrap_or(0).max(self.floor)
    }

    /// The number of contexts that have ever had a schema.
    pub(crate) fn contexts(&self) -> usize {
        self.highest.len()
    }

    /// The counter for the next batch. It skips ids if the last record was written elsewhere.
    pub(crate) fn continued(&self, origin: &Origin) -> IdCounter {
        let is_own = match &self.last_writer {
            LastWriter::None => !origin.is_recovered,
            LastWriter::OtherRegistry => false,
            LastWriter::Strom { origin: last } => *last == origin.id,
        };
        let skipped = if is_own { 0 } else { origin.skipped_ids() };
        let skip = |id: i32| id.saturating_add(skipped);
        let contexts = self.highest.keys();
        IdCounter {
            highest: contexts
                .map(|context| (context.clone(), skip(self.highest(context))))
                .collect(),
            floor: skip(self.floor),
            last_writer: self.last_writer.clone(),
        }
    }

    pub(crate) fn to_record(&self, origin: &Origin) -> Record {
        Key::Noop.record(&CounterValue {
            origin: origin.id.clone(),
            highest_ids: self.highest.clone().into_iter().collect(),
            floor: self.floor,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_and_restores_of_the_same_state_continue_in_different_ranges() {
        let mut counter = IdCounter::default();
        counter.replay_any();
        let ranges =
            [("original", false), ("restored", true), ("restored again", true)].map(|(id, is_recovered)| {
                let origin = Origin {
                    id: id.to_owned(),
                    is_recovered,
                };
                counter.continued(&origin).highest(&Context::default()) / SKIPPED_IDS
            });
        let [takeover, first, second] = ranges;
        assert!(
            takeover == 1 && first > 1 && second > 1 && first != second,
            "{ranges:?}"
        );
    }
}
