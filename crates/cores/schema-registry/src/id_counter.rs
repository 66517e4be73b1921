//! Chooses schema ids, so that none is used twice: not after a deletion, and not in a copy of the topic.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::record::{Key, Record};
use crate::subject::Context;

/// The original of a copy may have given this many more ids to clients, which cache them.
const SKIPPED_IDS: i32 = 10_000;

/// Distinguishes a topic from its copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Differs in every restored or mirrored copy of the topic.
    pub id: String,
    /// The cluster comes from a backup. Its original may have had schemas, even if this topic is empty.
    pub is_restored: bool,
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
            LastWriter::None => !origin.is_restored,
            LastWriter::OtherRegistry => false,
            LastWriter::Strom { origin: last } => *last == origin.id,
        };
        let skip = |id: i32| id.saturating_add(if is_own { 0 } else { SKIPPED_IDS });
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
