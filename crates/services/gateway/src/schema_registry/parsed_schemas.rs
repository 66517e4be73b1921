//! The parsed schemas with which records are validated.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_schema_registry::{ParsedSchema, SchemaCache, SchemaCacheKey};

/// A generation is full when its schemas take more memory than this.
const GENERATION_BYTES_MAX: usize = 40 << 20;
/// The memory of the smallest schema.
const ENTRY_BYTES: usize = 2000;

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
    fn insert(&mut self, key: SchemaCacheKey, schema: ParsedSchema, memory_bytes: usize) {
        if self.current_bytes > GENERATION_BYTES_MAX {
            (self.previous, self.current_bytes) = (std::mem::take(&mut self.current), 0);
        }
        self.current_bytes += ENTRY_BYTES + memory_bytes;
        self.current.insert(key, (schema, memory_bytes));
    }
}

impl SchemaCache for ParsedSchemas {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema> {
        let mut generations = self.0.lock();
        if let Some((schema, _)) = generations.current.get(key) {
            return Some(schema.clone());
        }
        let (schema, memory_bytes) = generations.previous.remove(key)?;
        generations.insert(key.clone(), schema.clone(), memory_bytes);
        Some(schema)
    }

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, memory_bytes: usize) {
        self.0.lock().insert(key, schema, memory_bytes);
    }
}
