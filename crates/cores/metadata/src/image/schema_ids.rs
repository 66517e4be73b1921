//! What the cluster knows about the schema ids in its records, even if the topic of the schema registry is lost.

use std::sync::Arc;

use strom_proto::v1;
use strom_proto::v1::metadata_record::Record;

/// The metadata has the highest schema ids. Older processes cannot read their record, and older gateways would not report
/// new ids.
pub const SCHEMA_IDS_LEVEL: i32 = 10;

/// Limits of the contexts that are listed. Only another registry exceeds them, and the floor then covers its ids.
const CONTEXTS_MAX: usize = 1000;
const CONTEXT_BYTES_MAX: usize = 1000;

/// No gateway has served a higher id. Empty below [`SCHEMA_IDS_LEVEL`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SchemaIds(Arc<v1::SchemaIdsRecord>);

impl SchemaIds {
    pub fn record(&self) -> &v1::SchemaIdsRecord {
        &self.0
    }

    /// No id is ever lowered, so a repeated or late record does no harm.
    pub(crate) fn apply(&mut self, record: &v1::SchemaIdsRecord) {
        let ids = Arc::make_mut(&mut self.0);
        ids.has_foreign_records |= record.has_foreign_records;
        ids.floor = ids.floor.max(record.floor);
        for (context, &id) in &record.highest_ids {
            let has_room = ids.highest_ids.len() < CONTEXTS_MAX && context.len() <= CONTEXT_BYTES_MAX;
            let highest = match has_room || ids.highest_ids.contains_key(context) {
                true => ids.highest_ids.entry(context.clone()).or_default(),
                false => &mut ids.floor,
            };
            *highest = id.max(*highest);
        }
    }

    pub(super) fn to_record(&self) -> Option<Record> {
        (*self != Self::default()).then(|| Record::SchemaIds(self.record().clone()))
    }
}
