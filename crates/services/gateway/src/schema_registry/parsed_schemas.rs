//! The parsed schemas with which records are validated.

use std::collections::BTreeMap;

use strom_locks::Mutex;
use strom_schema_registry::{ParsedSchema, SchemaCache, SchemaCacheKey};

use crate::net::{MemoryBudget, MemoryPermit};

/// Each of the two generations may use the memory budget divided by this number.
const SHARE_OF_GENERATION: usize = 8;
/// The memory of the smallest schema.
const ENTRY_BYTES: usize = 2000;

/// A schema is dropped if it has not been used while the current generation had room for it.
pub(crate) struct ParsedSchemas {
    memory: MemoryBudget,
    generations: Mutex<Generations>,
}

type Generation = BTreeMap<SchemaCacheKey, (ParsedSchema, MemoryPermit)>;

#[derive(Default)]
struct Generations {
    bytes_max: usize,
    current: Generation,
    current_bytes: usize,
    previous: Generation,
}

impl ParsedSchemas {
    pub(super) fn new(memory: &MemoryBudget) -> Self {
        ParsedSchemas {
            memory: memory.clone(),
            generations: Mutex::new(Generations {
                bytes_max: memory.bytes() / SHARE_OF_GENERATION,
                ..Generations::default()
            }),
        }
    }
}

impl Generations {
    fn has_room_for(&self, memory: &MemoryPermit) -> bool {
        self.current_bytes + memory.bytes() <= self.bytes_max
    }

    /// A schema that is larger than a generation is parsed again for each batch. Returns the evicted schemas. Freeing
    /// them takes long, and the tasks of connections wait for the lock.
    fn insert(&mut self, key: SchemaCacheKey, schema: ParsedSchema, memory: MemoryPermit) -> Generation {
        let mut evicted = Generation::new();
        if memory.bytes() > self.bytes_max {
            return evicted;
        }
        if !self.has_room_for(&memory) {
            evicted = std::mem::replace(&mut self.previous, std::mem::take(&mut self.current));
            self.current_bytes = 0;
        }
        self.current_bytes += memory.bytes();
        self.current.insert(key, (schema, memory));
        evicted
    }
}

impl SchemaCache for ParsedSchemas {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema> {
        let mut generations = self.generations.lock();
        if let Some((schema, _)) = generations.current.get(key) {
            return Some(schema.clone());
        }
        let (schema, memory) = generations.previous.get(key)?;
        let schema = schema.clone();
        // The task of a connection may be the caller, so this must not evict a generation.
        if generations.has_room_for(memory)
            && let Some((_, memory)) = generations.previous.remove(key)
        {
            generations.insert(key.clone(), schema.clone(), memory);
        }
        Some(schema)
    }

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, memory_bytes: usize) {
        let memory = self.memory.take(ENTRY_BYTES + memory_bytes);
        let _evicted = self.generations.lock().insert(key, schema, memory);
    }
}
