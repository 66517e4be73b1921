//! The parsed schemas with which records are validated.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_schema_registry::{ParsedSchema, SchemaCache, SchemaCacheKey};

/// The size of the texts in one generation. A parsed schema takes about ten times as much memory.
const GENERATION_BYTES_MAX: usize = 4 << 20;
/// Counted for each schema in addition to its text.
const ENTRY_BYTES: usize = 200;

/// A schema is dropped if it has not been used while a generation filled up.
#[derive(Default)]
pub(crate) struct ParsedSchemas(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    current: BTreeMap<SchemaCacheKey, (ParsedSchema, usize)>,
    current_bytes: usize,
    previous: BTreeMap<SchemaCacheKey, (ParsedSchema, usize)>,
}

impl Generations {
    fn insert(&mut self, key: SchemaCacheKey, schema: ParsedSchema, text_bytes: usize) {
        if self.current_bytes > GENERATION_BYTES_MAX {
            (self.previous, self.current_bytes) = (std::mem::take(&mut self.current), 0);
        }
        self.current_bytes += ENTRY_BYTES + text_bytes;
        self.current.insert(key, (schema, text_bytes));
    }
}

impl SchemaCache for ParsedSchemas {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema> {
        let mut generations = self.0.lock();
        if let Some((schema, _)) = generations.current.get(key) {
            return Some(schema.clone());
        }
        let (schema, text_bytes) = generations.previous.remove(key)?;
        generations.insert(key.clone(), schema.clone(), text_bytes);
        Some(schema)
    }

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, text_bytes: usize) {
        self.0.lock().insert(key, schema, text_bytes);
    }
}
