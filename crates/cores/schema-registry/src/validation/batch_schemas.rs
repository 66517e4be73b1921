//! Parses the schemas that the records of a batch use.

use std::collections::BTreeMap;
use std::sync::Arc;

use strom_schema_formats::{Strictness, ValidSchema};
use uuid::Uuid;

use crate::schema::SchemaVersion;
use crate::subject::Context;
use crate::versions::{ContextId, Versions};

/// The parsed schemas that one batch keeps in memory, whatever the cache drops.
const PARSED_MAX: usize = 8;
/// A batch drops its schemas when their patterns and names take more memory than this.
const EXPANSION_BYTES_MAX: usize = 16 << 20;
/// The memory of a parsed schema for each byte of its text, as an estimate.
const MEMORY_PER_TEXT_BYTE: usize = 10;

/// The error is the reason why the schema cannot be parsed.
pub type ParsedSchema = Arc<Result<ValidSchema, String>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaCacheKey(ContextId, Uuid);

/// Keeps parsed schemas from one batch to the next.
pub trait SchemaCache {
    fn get(&self, key: &SchemaCacheKey) -> Option<ParsedSchema>;

    fn insert(&self, key: SchemaCacheKey, schema: ParsedSchema, memory_bytes: usize);
}

/// Spares each record the lock of the cache.
pub(super) struct BatchSchemas<'a> {
    versions: &'a Versions,
    cache: &'a dyn SchemaCache,
    parsed: BTreeMap<(i32, &'a Context), ParsedSchema>,
}

impl<'a> BatchSchemas<'a> {
    pub(super) fn new(versions: &'a Versions, cache: &'a dyn SchemaCache) -> Self {
        BatchSchemas {
            versions,
            cache,
            parsed: BTreeMap::new(),
        }
    }

    pub(super) fn parsed(&mut self, version: &'a SchemaVersion) -> &Result<ValidSchema, String> {
        let key = (version.id, &version.subject.context);
        if !self.parsed.contains_key(&key) {
            if self.parsed.values().map(expansion_bytes).sum::<usize>() > EXPANSION_BYTES_MAX {
                self.parsed.clear();
            } else if self.parsed.len() == PARSED_MAX {
                self.parsed.pop_first();
            }
        }
        self.parsed
            .entry(key)
            .or_insert_with(|| load(self.versions, self.cache, version))
    }
}

fn load(versions: &Versions, cache: &dyn SchemaCache, version: &SchemaVersion) -> ParsedSchema {
    let key = SchemaCacheKey(version.context_id(), versions.guid(version));
    cache.get(&key).unwrap_or_else(|| {
        let definition = versions.stored_definition(version);
        let sources = definition.iter().flat_map(|definition| &definition.sources);
        let text_bytes: usize = sources.map(|source| source.text.len()).sum();
        let definition = definition.map_err(|error| error.to_string());
        let parse = |definition| ValidSchema::parse_with(&definition, Strictness::Lenient);
        let parsed = Arc::new(definition.and_then(parse));
        let memory_bytes = MEMORY_PER_TEXT_BYTE * text_bytes + expansion_bytes(&parsed);
        cache.insert(key, parsed.clone(), memory_bytes);
        parsed
    })
}

fn expansion_bytes(parsed: &ParsedSchema) -> usize {
    parsed.as_ref().as_ref().map_or(0, ValidSchema::expansion_bytes)
}
